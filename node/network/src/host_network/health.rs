//! Runs the data path checks, periodically and on demand.
//!
//! A round costs about twenty packets regardless of the cluster's size, because it probes one peer
//! that has worked before. Other peers are tried only if that one fails.

use std::time::Duration;

use cluster_async::compile_once;
use cluster_types::{LocalNodeView, Protocol};
use rand::seq::SliceRandom as _;

use super::*;
use crate::firewall::{PortCommands, port_commands};
use crate::health::sandbox::{self, Sandbox};
use crate::health::verdict::{self, FailureStreaks, Outbound, Peer, Reachability};
use crate::health::{Check, Outcome, probes};
use crate::namespace;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The delay before a failed check is repeated.
const RECHECK_DELAY: Duration = Duration::from_secs(1);
/// The number of peers that are probed at once.
const PEER_BATCH_SIZE: usize = 8;
/// The maximum number of peers that a diagnosis probes.
const MAX_DIAGNOSED_PEERS: usize = 32;
/// The address whose route we look up to find the default route. It is reserved for documentation,
/// and no packet is sent to it.
const DEFAULT_ROUTE_LOOKUP_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);

/// The state that the checks keep between rounds.
#[derive(Default)]
pub(super) struct Checker {
    sandboxes: Option<Sandboxes>,
    /// A peer that the last round reached.
    good_peer: Option<Peer>,
}

#[derive(Clone)]
struct Sandboxes {
    host: Sandbox,
    container: Sandbox,
    client: Sandbox,
    mtu: u32,
}

impl HostNetwork {
    /// Checks the data path forever, and publishes the failures that persist.
    #[compile_once]
    pub async fn watch_health(self, failures: watch::Sender<Option<String>>) {
        let mut streaks = FailureStreaks::default();
        loop {
            cluster_async::tick(if streaks.is_unconfirmed() { RECHECK_DELAY } else { CHECK_INTERVAL }).await;
            let found = streaks.record(&self.check(false).await);
            if failures.send_if_modified(|before| std::mem::replace(before, found.clone()) != found) {
                match found {
                    Some(failures) => tracing::error!(failures, "network checks are failing; run `cluster doctor` for suggested fixes"),
                    None => tracing::info!("network checks are passing again"),
                }
            }
        }
    }

    /// Checks the configuration, the firewalls and the data path now. `tcp_ports` are the TCP ports
    /// that the cluster needs on this host.
    #[compile_once]
    pub async fn diagnose(&self, tcp_ports: &[u16]) -> Vec<Check> {
        let Some(own) = self.membership() else { return Vec::new() };
        let overlay_port = (own.overlay_port(), Protocol::Udp);
        let ports: Vec<_> = tcp_ports
            .iter()
            .map(|port| (*port, Protocol::Tcp))
            .chain(cluster_types::overlay::OverlayPorts::around(own.pool.data_port).map(|port| (port, Protocol::Udp)))
            .collect();
        let mut checks = vec![self.check_configuration().await, self.check_firewalls(&ports).await];
        checks.extend(self.check(true).await);
        let is_overlay = |check: &&mut Check| check.name == verdict::OVERLAY && check.outcome == Outcome::Failed;
        if let Some(check) = checks.iter_mut().find(is_overlay) {
            check.fixes.extend(port_commands(&[overlay_port]).await.into_iter().flatten().flat_map(|found| found.commands));
        }
        checks
    }

    /// Returns the host's DNS servers, to which the cluster's DNS server forwards queries.
    #[must_use]
    pub fn upstreams(&self) -> Upstreams {
        self.shared.upstreams.clone()
    }

    /// Removes the namespaces of the checks and their interfaces.
    pub(super) async fn remove_sandboxes(&self, checker: &mut Checker) {
        for place in [&self.shared.places.checker, &self.shared.places.check_client] {
            veth::delete(&self.shared.handle, &place.name).await;
        }
        *checker = Checker::default();
    }

    /// Returns this node's own entry in the view, or `None` if it is not in a cluster.
    fn membership(&self) -> Option<LocalNodeView> {
        let view = self.view();
        crate::rules::desired::own_view(&view).copied().filter(|_| !local::is_local_only(&view))
    }

    async fn check_configuration(&self) -> Check {
        let state = self.shared.state.lock().await;
        let check = |outcome, detail: String| Check::new("network", outcome, detail);
        match (self.underlay_error(&state), self.shared.report.borrow().last_error.clone(), &state.underlay) {
            (Some(missing), ..) => check(Outcome::Failed, missing).fix(
                "restore the host's IPv4 address, or run `cluster leave` and join again \
                 with `--advertise-addr` set to its current address",
            ),
            (None, Some(error), _) => check(Outcome::Failed, error).fix("the daemon keeps retrying; see its log: journalctl -u cluster"),
            (None, None, Some(Underlay { address, local, interface, mtu })) => {
                let nat = if address == local { String::new() } else { format!(", behind NAT as {address}") };
                check(Outcome::Passed, format!("the overlay uses {local} on {interface} with MTU {mtu}{nat}"))
            }
            (None, None, None) => check(Outcome::Skipped, "the overlay is not set up yet".to_owned()),
        }
    }

    async fn check_firewalls(&self, ports: &[(u16, Protocol)]) -> Check {
        let (mut errors, found) = (self.sync_firewalls().await, port_commands(ports).await);
        errors.extend(found.as_ref().err().map(ToString::to_string));
        let found = found.unwrap_or_default();
        if !errors.is_empty() {
            let detail = format!("the cluster's rules could not be updated: {}", errors.join("; "));
            return Check::new("firewall", Outcome::Warning, detail).fix(verdict::firewall_fix(&self.shared.places, "input and forward"));
        }
        if found.is_empty() {
            return Check::new("firewall", Outcome::Passed, "no firewall on this host rejects incoming connections by default");
        }
        let name =
            |found: &PortCommands| format!("{}{}", found.firewall, if found.persistent { "" } else { " (save the rules afterwards)" });
        let names: Vec<String> = found.iter().map(name).collect();
        let detail = format!("if you have not done so yet, open the cluster's ports in {}", names.join(" and "));
        Check { fixes: found.into_iter().flat_map(|found| found.commands).collect(), ..Check::new("firewall", Outcome::Passed, detail) }
    }

    /// Runs one round of checks. A thorough round probes more peers than are needed to assess this
    /// node.
    async fn check(&self, is_thorough: bool) -> Vec<Check> {
        let mut checker = self.shared.checker.lock().await;
        let state = self.shared.state.lock().await;
        let (underlay, mtu, is_closed) = (state.underlay.clone(), pool::mtu(&state), state.closed);
        drop(state);
        let Some(own) = self.membership().filter(|_| !is_closed) else {
            if checker.sandboxes.is_some() {
                self.remove_sandboxes(&mut checker).await;
            }
            return Vec::new();
        };
        let checks = self.probe(&mut checker, (&own, underlay.as_ref()), mtu, is_thorough).await.unwrap_or_else(|error| {
            let check = Check::new("checks", Outcome::Failed, format!("the network checks cannot run: {error}"));
            vec![check.fix("see the daemon's log: journalctl -u cluster")]
        });
        if checks.iter().any(|check| check.outcome == Outcome::Failed) && self.reconnect_sandboxes(mtu).await.is_err() {
            checker.sandboxes = None;
        }
        checks
    }

    async fn probe(
        &self,
        checker: &mut Checker,
        (own, underlay): (&LocalNodeView, Option<&Underlay>),
        mtu: u32,
        is_thorough: bool,
    ) -> Result<Vec<Check>, NetworkError> {
        let boxes = self.sandboxes(checker, mtu).await?;
        let outbound = async {
            let Some(route) = kernel::route_to(&self.shared.handle, DEFAULT_ROUTE_LOOKUP_ADDRESS).await else {
                return Ok(Outbound::NoRoute);
            };
            let targets = route.gateway.into_iter().chain(checker.good_peer.map(|peer| peer.underlay)).collect();
            probes::outbound(&boxes.container, &boxes.host, targets).await
        };
        let (dns, upstream, port, outbound, peers) = tokio::join!(
            probes::dns(&boxes.container),
            self.shared.upstreams.check_responding(),
            probes::published_port(&boxes.client, &boxes.container),
            outbound,
            self.probe_peers(&boxes, own, checker.good_peer, is_thorough),
        );
        let (places, peers) = (&self.shared.places, peers?);
        checker.good_peer = peers.iter().find(|(_, reach)| *reach == Reachability::Full).map(|(peer, _)| *peer);
        let local = [
            verdict::dns(places, dns?),
            verdict::upstream_dns(upstream),
            verdict::published_port(places, port?),
            verdict::outbound(places, outbound?),
        ];
        Ok(local.into_iter().chain(underlay.map(|underlay| verdict::overlay(&peers, underlay, own.overlay_port()))).collect())
    }

    async fn probe_peers(
        &self,
        boxes: &Sandboxes,
        own: &LocalNodeView,
        good_peer: Option<Peer>,
        is_thorough: bool,
    ) -> Result<Vec<(Peer, Reachability)>, NetworkError> {
        let mtu = u16::try_from(boxes.mtu).unwrap_or(u16::MAX);
        if let Some(peer) = good_peer.filter(|_| !is_thorough) {
            let results = probes::overlay(&boxes.container, &boxes.host, &[peer], mtu).await?;
            if results == [(peer, Reachability::Full)] {
                return Ok(results);
            }
        }
        let mut results = Vec::new();
        for batch in sample(&self.view(), own, if is_thorough { MAX_DIAGNOSED_PEERS } else { PEER_BATCH_SIZE }).chunks(PEER_BATCH_SIZE) {
            results.extend(probes::overlay(&boxes.container, &boxes.host, batch, mtu).await?);
        }
        Ok(results)
    }

    async fn sandboxes(&self, checker: &mut Checker, mtu: u32) -> Result<Sandboxes, NetworkError> {
        if let Some(boxes) = checker.sandboxes.as_ref().filter(|boxes| boxes.mtu == mtu) {
            return Ok(boxes.clone());
        }
        self.remove_sandboxes(checker).await;
        let (host, places) = (Sandbox::of(&self.shared.host)?, &self.shared.places);
        let container = Sandbox::create(&host, places.checker.clone(), mtu).await?;
        let client = Sandbox::create(&host, places.check_client.clone(), mtu).await?;
        Ok(checker.sandboxes.insert(Sandboxes { host, container, client, mtu }).clone())
    }

    /// Restores the interfaces and routes of the sandboxes. Another program may have removed them,
    /// which must not count as a fault of the node.
    async fn reconnect_sandboxes(&self, mtu: u32) -> Result<(), NetworkError> {
        let places = [self.shared.places.checker.clone(), self.shared.places.check_client.clone()];
        namespace::run_on_thread(move || places.iter().try_for_each(|place| sandbox::connect(&place.name, place.address, mtu))).await
    }
}

/// Returns up to `count` peers in random order, so that the nodes of a cluster do not all probe the
/// same one.
fn sample(view: &ViewItems, own: &LocalNodeView, count: usize) -> Vec<Peer> {
    let peers = view.values().filter_map(|item| match &**item {
        ViewItem::Peer(peer) if peer.number != own.number => {
            own.pool.node_address(peer.number).map(|overlay| Peer { overlay, underlay: peer.underlay.unwrap_or(overlay) })
        }
        _ => None,
    });
    let mut peers: Vec<Peer> = peers.collect();
    peers.shuffle(&mut rand::rng());
    peers.truncate(count);
    peers
}
