//! Pure functions that interpret the probe results and decide when to flag the node.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use super::{Check, Outcome};
use crate::dns::RESOLVER;
use crate::fabric::Underlay;
use crate::naming::KernelNames;

/// The number of consecutive failures after which a check flags the node. Until then, the daemon
/// may still repair the cause.
const FAILURE_THRESHOLD: u32 = 3;

/// The name of the overlay check.
pub(crate) const OVERLAY: &str = "overlay";

/// The addresses of another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) overlay: Ipv4Addr,
    pub(crate) underlay: Ipv4Addr,
}

/// The reachability of a peer through the overlay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reachability {
    Full,
    /// Packets of the full size are lost.
    SmallOnly,
    /// The peer's daemon responds at its underlay address, but nothing passes through the overlay.
    Blocked,
    /// The peer is down or ignores echo requests.
    Unknown,
}

/// Whether a container reaches addresses outside of the cluster's networks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outbound {
    Reached(Ipv4Addr),
    /// The host gets a reply, but the container does not.
    Blocked,
    /// Neither the host nor the container gets a reply.
    Unanswered,
    NoRoute,
}

pub(crate) fn firewall_fix(places: &KernelNames, chain: &str) -> String {
    format!(
        "find the rule that drops these packets in the {chain} chains (`nft list ruleset`, `iptables-save`), and remove it or exempt the \
         interfaces {}* and {} from it",
        places.links, places.device
    )
}

pub(crate) fn dns(places: &KernelNames, responds: bool) -> Check {
    if responds {
        return Check::new("dns", Outcome::Passed, format!("containers reach the cluster's DNS server at {RESOLVER}"));
    }
    Check::new("dns", Outcome::Failed, format!("containers get no response from the cluster's DNS server at {RESOLVER}"))
        .fix(firewall_fix(places, "input and output"))
}

/// Evaluates the check of the host's DNS servers. `responds` is `None` if they have never responded
/// to a container's query.
pub(crate) fn upstream_dns(responds: Option<bool>) -> Check {
    let check = |outcome, detail| Check::new("upstream dns", outcome, detail);
    match responds {
        None => check(Outcome::Skipped, "no container has resolved an external name yet"),
        Some(true) => check(Outcome::Passed, "the host's DNS servers responded to the last query"),
        Some(false) => check(Outcome::Failed, "the host's DNS servers have stopped responding")
            .fix("check the servers in /etc/resolv.conf, and allow outgoing UDP and TCP port 53 to them"),
    }
}

pub(crate) fn published_port(places: &KernelNames, connects: bool) -> Check {
    if connects {
        return Check::new("published port", Outcome::Passed, "connections to a published port reach a container");
    }
    Check::new("published port", Outcome::Failed, "connections to published ports are not forwarded to containers")
        .fix(firewall_fix(places, "forward"))
}

pub(crate) fn outbound(places: &KernelNames, outbound: Outbound) -> Check {
    let check = |outcome, detail: &str| Check::new("outbound", outcome, detail);
    match outbound {
        Outbound::Reached(address) => check(Outcome::Passed, &format!("containers reach {address}")),
        Outbound::NoRoute => check(Outcome::Skipped, "this host has no default route"),
        Outbound::Unanswered => check(Outcome::Skipped, "the default gateway does not answer pings, even from the host itself"),
        Outbound::Blocked => check(Outcome::Failed, "outbound traffic from containers is dropped")
            .fix(firewall_fix(places, "forward"))
            .fix(format!("if the block is intentional, allow ICMP from interface {}, which only this check uses", places.checker.name)),
    }
}

/// Evaluates the overlay probes. One reachable peer is enough to show that the overlay works on
/// this node. Peers that are down are ignored.
pub(crate) fn overlay(results: &[(Peer, Reachability)], underlay: &Underlay, port: u16) -> Check {
    let with = |wanted: Reachability| -> Vec<String> {
        results.iter().filter(|(_, reach)| *reach == wanted).map(|(peer, _)| peer.underlay.to_string()).collect()
    };
    let (full, small, blocked) = (with(Reachability::Full).len(), with(Reachability::SmallOnly), with(Reachability::Blocked));
    let Underlay { address, local, interface, mtu } = underlay;
    let check = |outcome, detail: String| Check::new(OVERLAY, outcome, detail);
    match (full, small.len(), blocked.len()) {
        (0, 0, 0) if results.is_empty() => check(Outcome::Skipped, "there is no other node".to_owned()),
        (0, 0, 0) => check(Outcome::Skipped, "the other nodes are down or do not reply to echo requests".to_owned()),
        (0, 0, _) => {
            let check = check(Outcome::Failed, format!("containers cannot reach any other node through the overlay (UDP port {port})"))
                .fix(format!("open UDP port {port} between all nodes, in both the host firewalls and any network or cloud firewall"));
            if address == local { check } else { check.fix(format!("make sure that the NAT translates {local} to {address} and back")) }
        }
        (0, ..) => check(Outcome::Failed, format!("full-size packets are lost in the overlay (the MTU of {interface} is {mtu})")).fix(
            format!("set the same MTU on all nodes, no larger than that of the network between them: ip link set {interface} mtu BYTES"),
        ),
        (_, 0, 0) => check(Outcome::Passed, format!("full-size packets reach {full} of {} nodes checked", results.len())),
        _ => {
            let lost = [("no packets", blocked), ("only small packets", small)].into_iter().filter(|(_, peers)| !peers.is_empty());
            let lost: Vec<String> = lost.map(|(what, peers)| format!("{what} reach {}", peers.join(", "))).collect();
            check(Outcome::Warning, format!("the overlay works here, but {}", lost.join(", and ")))
                .fix("run `cluster doctor` on those nodes")
        }
    }
}

/// Counts the consecutive failures of each check.
#[derive(Debug, Default)]
pub(crate) struct FailureStreaks(BTreeMap<&'static str, u32>);

impl FailureStreaks {
    /// Records the results of a round, and returns the failures that have lasted long enough to
    /// flag the node.
    pub(crate) fn record(&mut self, checks: &[Check]) -> Option<String> {
        let failed = || checks.iter().filter(|check| check.outcome == Outcome::Failed);
        self.0 = failed().map(|check| (check.name, self.0.get(check.name).map_or(1, |count| count.saturating_add(1)))).collect();
        let lasting = failed().filter(|check| self.0.get(check.name).is_some_and(|count| *count >= FAILURE_THRESHOLD));
        Some(lasting.map(|check| check.detail.as_str()).collect::<Vec<_>>().join("; ")).filter(|text| !text.is_empty())
    }

    /// Returns whether a check has failed but has not reached the threshold yet.
    pub(crate) fn is_unconfirmed(&self) -> bool {
        self.0.values().any(|count| *count < FAILURE_THRESHOLD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(reaches: &[Reachability]) -> Outcome {
        let address = Ipv4Addr::new(192, 0, 2, 1);
        let results: Vec<_> = reaches.iter().map(|reach| (Peer { overlay: address, underlay: address }, *reach)).collect();
        overlay(&results, &Underlay { address: address.into(), local: address.into(), interface: "eth0".to_owned(), mtu: 1500 }, 4789)
            .outcome
    }

    #[test]
    fn only_a_node_that_reaches_none_of_its_live_peers_fails() {
        assert_eq!(outcome(&[]), Outcome::Skipped);
        assert_eq!(outcome(&[Reachability::Unknown, Reachability::Unknown]), Outcome::Skipped);
        assert_eq!(outcome(&[Reachability::Unknown, Reachability::Full]), Outcome::Passed);
        assert_eq!(outcome(&[Reachability::Blocked, Reachability::SmallOnly, Reachability::Full]), Outcome::Warning);
        assert_eq!(outcome(&[Reachability::Blocked, Reachability::Unknown]), Outcome::Failed);
        assert_eq!(outcome(&[Reachability::SmallOnly]), Outcome::Failed);
    }

    #[test]
    fn three_failures_in_a_row_flag_a_node_and_one_success_clears_it() {
        let (places, mut streaks) = (KernelNames::of("x"), FailureStreaks::default());
        let flags =
            [false, false, true, false, false, false, false, true].map(|responds| streaks.record(&[dns(&places, responds)]).is_some());
        assert_eq!(flags, [false, false, false, false, false, true, true, false]);
    }
}
