//! The container network of one host. It attaches and detaches containers and applies the network
//! view to the kernel.
//!
//! There is one instance per daemon. Everything that it creates is named after the daemon's tag or
//! stored in its directory, so several daemons can share a host.
//!
//! The runtime attaches and detaches containers, the agent applies views and reads the status
//! report, and the DNS server looks up its clients. `reconcile` makes the kernel match the view,
//! and `drift_check` verifies every two seconds that it still does.

mod attach;
mod builds;
mod disconnected;
mod divided;
mod dns_clients;
mod drift_check;
mod firewall;
mod health;
mod ipv6;
mod local;
mod open;
mod pool;
mod ports;
mod reconcile;
mod rule_drift;
mod tunnels;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, Mutex as StdMutex, PoisonError, RwLock};

use cluster_async::compile_once;
use cluster_types::{NetworkId, NodeNetwork, PublishedPort, ServiceNetworkView, TaskAddress, TaskId, Version, ViewItem, ViewItems};
use tokio::sync::{Mutex, Notify, watch};

use crate::attachment::{AttachOptions, Attachment, AttachmentRecord, AttachmentStore, ResolvedReplicas};
use crate::conntrack::{self, FlushScope};
use crate::dns::Upstreams;
use crate::fabric::{Fabric, Underlay, kernel};
use crate::forwarding::Forwarding;
use crate::host_ports::HostPorts;
use crate::ingress::{Ingress, PortKey};
use crate::naming::{KernelNames, MAIN_TABLE, RESOLVER};
use crate::netfilter::Netfilter;
use crate::port::ReservedPort;
use crate::route_socket::RouteSocket;
use crate::rules::{Ruleset, RulesetDraft};
use crate::saved_view::SavedView;
use crate::unreachable_peers::PeerReachability;
use crate::{NetworkError, nft, veth};
use firewall::FirewallState;
use health::Checker;
use pool::PreparedNamespace;
use rule_drift::TableFingerprint;

/// The configuration of a host's network.
#[derive(Debug, Clone)]
pub struct NetworkConfig {
    /// Up to 7 letters and digits that identify this daemon on the host.
    pub tag: String,
    /// The directory for the network's state.
    pub dir: PathBuf,
}

/// A container as a client of the cluster's DNS server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DnsClient {
    /// The task.
    pub task: TaskId,
    /// The networks that the container is attached to.
    pub networks: Vec<NetworkId>,
    /// The container's attachment.
    pub attachment: Arc<Attachment>,
}

/// The container network of one host. Clones share the same state.
#[derive(Clone)]
pub struct HostNetwork {
    shared: Arc<HostNetworkInner>,
}

struct HostNetworkInner {
    config: NetworkConfig,
    places: KernelNames,
    task_store: AttachmentStore,
    saved: SavedView,
    saved_local: SavedView,
    /// The host's own network namespace.
    host: File,
    handle: rtnetlink::Handle,
    /// The netlink socket for the containers' veth interfaces.
    links: RouteSocket,
    /// The netlink socket for nftables. It stays locked for a whole transaction, which continues
    /// even if its caller is cancelled, so that the next transaction cannot overtake it.
    rules: Arc<Mutex<Netfilter>>,
    /// The number of transactions on our own table. It changes only while `rules` is locked.
    transactions: AtomicU32,
    /// The state of the host's other firewalls. If both locks are needed, take this one before
    /// `state`.
    firewall: Mutex<FirewallState>,
    /// The state of the data path checks. This lock is held for a whole round of checks, and must
    /// be taken before `state`.
    checker: Mutex<Checker>,
    upstreams: Upstreams,
    /// The netlink socket for conntrack operations, which can be slow.
    connections: Arc<Netfilter>,
    underlay: StdMutex<Option<IpAddr>>,
    /// The node numbers of the peers with a long round trip.
    distant: watch::Sender<BTreeSet<u16>>,
    /// The effective view: the latest view from the managers plus the local networks, without the
    /// endpoints of unreachable peers.
    view: watch::Sender<Arc<ViewItems>>,
    /// Whether the node is disconnected from the managers. If so, it must detect failed peers
    /// itself.
    is_alone: AtomicBool,
    /// The divided services of which a DNS query needs all endpoints.
    queried: watch::Sender<BTreeSet<cluster_types::ServiceId>>,
    doubts: watch::Sender<crate::spares::GroupDoubts>,
    askers: RwLock<BTreeMap<Ipv4Addr, DnsClient>>,
    /// The replicas that each container has looked up. The attachment records hold a copy.
    resolved: StdMutex<BTreeMap<TaskId, ResolvedReplicas>>,
    /// The addresses of detached tasks whose conntrack entries have not been deleted yet.
    leaving: StdMutex<BTreeMap<Ipv4Addr, TaskId>>,
    /// Held while the conntrack entries of the addresses in `leaving` are being deleted.
    forgetting: Mutex<()>,
    /// Notified when a task is waiting for an address to be released.
    wanted_back: Notify,
    report: watch::Sender<NodeNetwork>,
    /// Notified when an address is released or a new view is applied.
    moved: Notify,
    state: Mutex<State>,
}

/// The size limit, in items and in endpoints, up to which a view is saved on every change. Saving a
/// larger view takes longer than applying a change, so the drift check saves it instead.
const MAX_EAGERLY_SAVED_ITEMS: usize = 500;

/// The attachments, the prepared namespaces and the state last written to the kernel. The lock is
/// held during kernel operations, because they are short and two containers must not get the same
/// interface.
#[derive(Default)]
struct State {
    /// The view as received from the managers.
    told: Arc<ViewItems>,
    /// The host-local networks and their DNS names.
    local: ViewItems,
    /// The version of `told`, if it has not been saved yet.
    unsaved: Option<Version>,
    silence: PeerReachability,
    /// The published UDP ports that the written rules forward to a container.
    served_udp_ports: BTreeSet<u16>,
    attached: BTreeMap<TaskId, AttachmentRecord>,
    held: BTreeMap<TaskId, Vec<ReservedPort>>,
    prepared: Vec<PreparedNamespace>,
    /// The number of requests to refill the namespace pool. Only the latest request is carried out.
    refills: u64,
    used: BTreeSet<u32>,
    last: u32,
    /// The number of addresses that were allocated in the build network.
    build_addresses: u32,
    ingress: Ingress,
    host_ports: HostPorts,
    forwarding: Forwarding,
    underlay: Option<Underlay>,
    /// The addresses at which other hosts may be able to reach this one.
    addresses: Vec<kernel::HostAddress>,
    tunnels: crate::tunnel::Tunnels,
    ipv6: ipv6::Ipv6State,
    /// Whether the advertised address used to be assigned to an interface of this host but no
    /// longer is.
    is_address_lost: bool,
    rules: RulesetDraft,
    guard: TableFingerprint,
    fabric: Fabric,
    /// Whether `fabric` matches what was last written to the kernel.
    known: bool,
    /// Whether the kernel matches the view.
    settled: bool,
    closed: bool,
}

impl HostNetwork {
    /// Applies a complete view. When this returns, the kernel matches the view. All rules change
    /// atomically. The call is cheap if nothing changed.
    ///
    /// # Errors
    /// Fails if a kernel operation fails. The remaining operations are still applied, and the drift
    /// check retries.
    #[compile_once]
    pub async fn apply(&self, items: &Arc<ViewItems>, version: Version) -> Result<(), NetworkError> {
        let mut state = self.shared.state.lock().await;
        if state.closed {
            return Err(NetworkError::Closed);
        }
        let old = self.view();
        let same = state.told == *items;
        if same && state.settled && state.underlay.as_ref().map(|underlay| underlay.address) == self.underlay() {
            return Ok(());
        }
        if !same {
            let stage = |view: &ViewItems| crate::rules::desired::own_view(view)?.overlay;
            // Even if the disk is full, a restart must not return to a view without encryption.
            let is_new_stage = stage(&state.told) != stage(items);
            if is_new_stage {
                self.shared.saved.remove();
            }
            state.told = Arc::clone(items);
            state.unsaved = Some(version);
            self.shared.view.send_replace(state.view());
            if is_new_stage
                || items.len() <= MAX_EAGERLY_SAVED_ITEMS
                    && items
                        .values()
                        .flat_map(|item| service_networks(item))
                        .flat_map(|network| network.endpoints.addresses())
                        .nth(MAX_EAGERLY_SAVED_ITEMS)
                        .is_none()
            {
                self.shared.save(&mut state);
            }
        }
        let result = self.reconcile(&mut state).await;
        drop(state);
        self.shared.moved.notify_waiters();
        self.follow_membership(crate::rules::desired::own_view(&old).is_some()).await;
        let new = self.view();
        self.flush_conntrack(removed_addresses(&old, &new, ServiceNetworkView::targets), FlushScope::DnatUdp).await;
        self.flush_redirected_flows(&old, &new).await;
        result
    }

    /// Sets the address at which other hosts reach this one. The daemon calls this before applying
    /// views.
    pub fn set_underlay(&self, address: impl Into<IpAddr>) {
        *self.shared.underlay.lock().unwrap_or_else(PoisonError::into_inner) = Some(address.into());
    }

    /// Returns a receiver for the status of the data path.
    #[must_use]
    pub fn report(&self) -> watch::Receiver<NodeNetwork> {
        self.shared.report.subscribe()
    }

    /// Returns the task that has an address, with its networks and upstream DNS servers.
    #[must_use]
    pub fn dns_client(&self, address: Ipv4Addr) -> Option<DnsClient> {
        self.shared.askers.read().unwrap_or_else(PoisonError::into_inner).get(&address).cloned()
    }

    /// Returns an address at which containers can reach this host, or `None` if it has no network.
    #[must_use]
    pub fn host_address(&self) -> Option<Ipv4Addr> {
        let view = self.view();
        let own = crate::rules::desired::own_view(&view)?;
        // Outside a cluster, the node address is not assigned to any interface, so we return the
        // DNS server's address, which is also on this host.
        if local::is_local_only(&view) { Some(RESOLVER) } else { own.pool.node_address(own.number) }
    }

    /// Returns the effective view, which excludes the endpoints of unreachable peers.
    #[must_use]
    pub fn view(&self) -> Arc<ViewItems> {
        Arc::clone(&self.shared.view.borrow())
    }

    /// Returns a receiver for the effective view.
    #[must_use]
    pub fn views(&self) -> watch::Receiver<Arc<ViewItems>> {
        self.shared.view.subscribe()
    }

    /// Removes all interfaces, rules, routes and namespaces of this daemon.
    #[compile_once]
    pub async fn close(&self) {
        let mut state = self.shared.state.lock().await;
        state.closed = true;
        let used: Vec<String> = state.used.iter().map(|index| self.veth_name(*index)).collect();
        for task in state.attached.keys().copied().collect::<Vec<_>>() {
            self.remove_attachment(&mut state, task).await;
        }
        for prepared in std::mem::take(&mut state.prepared) {
            self.destroy(&mut state, prepared.index).await;
        }
        for link in used {
            veth::delete(&self.shared.handle, &link).await;
        }
        state.ingress.clear();
        state.unsaved = None;
        self.shared.saved.remove();
        self.shared.saved_local.remove();
        let empty = Ruleset { table: self.shared.places.table.clone(), ..Ruleset::default() };
        if let Err(error) = nft::apply(&empty.document()).await {
            tracing::warn!(%error, "failed to remove the nftables rules");
        }
        if let Err(error) = self.tear_down().await {
            tracing::warn!(%error, "failed to remove the overlay network");
        }
        self.sync_tunnels(&mut state).await;
        if let Err(error) = self.sync_ipv6(&mut state).await {
            tracing::warn!(%error, "failed to remove the IPv6 rules");
        }
        state.forwarding.restore().await;
        drop(state);
        self.sync_firewalls().await;
        self.remove_sandboxes(&mut *self.shared.checker.lock().await).await;
    }

    /// Removes the managed kernel state other than rules and containers.
    async fn tear_down(&self) -> Result<(), NetworkError> {
        let (handle, places) = (&self.shared.handle, &self.shared.places);
        let seen = kernel::read_state(handle, places).await?;
        let all = crate::fabric::difference(&seen.fabric.entries, &BTreeSet::new());
        kernel::apply_operations(handle, places, &all).await?;
        kernel::reconcile_device(handle, places, &seen, None).await?;
        let loopback = kernel::link_index(handle, "lo").await?;
        kernel::remove_address(handle, loopback, RESOLVER).await;
        Ok(())
    }

    /// Returns the address at which other hosts reach this one.
    #[must_use]
    pub fn underlay(&self) -> Option<IpAddr> {
        self.shared.underlay()
    }

    /// Deletes conntrack entries on a blocking thread. A failure is only logged.
    async fn flush_conntrack(&self, addresses: BTreeSet<Ipv4Addr>, which: FlushScope) {
        if addresses.is_empty() {
            return;
        }
        let connections = Arc::clone(&self.shared.connections);
        match cluster_async::spawn_blocking(move || conntrack::flush(&connections, &addresses, which)).await {
            Ok(Ok(count)) => tracing::debug!(count, "deleted conntrack entries of stopped containers"),
            Ok(Err(error)) => tracing::debug!(%error, "failed to delete conntrack entries of stopped containers"),
            Err(error) => tracing::debug!(%error, "failed to delete conntrack entries of stopped containers"),
        }
    }
}

impl HostNetworkInner {
    fn underlay(&self) -> Option<IpAddr> {
        *self.underlay.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Saves the view if it has unsaved changes.
    fn save(&self, state: &mut State) {
        let Some(version) = state.unsaved.take() else { return };
        if let Err(error) = self.saved.save(version, self.underlay(), &state.told) {
            // The error is only logged, because a full disk must not block traffic.
            tracing::warn!(%error, "failed to save the cluster's network state");
        }
    }
}

impl Drop for HostNetworkInner {
    /// Saves the view, so that a daemon that shuts down cleanly restarts with it.
    fn drop(&mut self) {
        let mut state = std::mem::take(self.state.get_mut());
        self.save(&mut state);
    }
}

/// Returns the addresses that a service has in `old` but not in `new`.
fn removed_addresses<'v, I: Iterator<Item = Ipv4Addr>>(
    old: &'v ViewItems,
    new: &'v ViewItems,
    of_network: impl Fn(&'v ServiceNetworkView) -> I,
) -> BTreeSet<Ipv4Addr> {
    let mut gone = BTreeSet::new();
    for (key, item) in old {
        let now = new.get(key);
        if now != Some(item) {
            let kept: BTreeSet<Ipv4Addr> = now.into_iter().flat_map(|item| service_networks(item)).flat_map(&of_network).collect();
            gone.extend(service_networks(item).iter().flat_map(&of_network).filter(|address| !kept.contains(address)));
        }
    }
    gone
}

fn service_networks(item: &ViewItem) -> &[ServiceNetworkView] {
    if let ViewItem::Service(service) = item { &service.networks } else { &[] }
}

#[cfg(test)]
mod tests;
