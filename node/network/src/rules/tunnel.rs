//! The rules for an overlay that runs inside WireGuard.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::Ipv4Addr;

use cluster_types::LocalNodeView;

use crate::naming::KernelNames;
use crate::tunnel::addresses::range;

/// The size of the IPv4 and TCP headers.
const TCP_HEADER_BYTES: u16 = 40;

/// The largest container packets that pass through the tunnels without being fragmented.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PacketLimits {
    /// The limit for all peers, or `None` if there are no tunnels.
    pub all: Option<u16>,
    /// The lower limits of single peers, by overlay address.
    pub peers: BTreeMap<Ipv4Addr, u16>,
}

/// The rules that come first in three of the base chains.
#[derive(Default)]
pub(super) struct Exceptions {
    /// Accepts VXLAN from the tunnels and, once the overlay is encrypted, from nowhere else.
    pub(super) underlay: String,
    /// Accepts the encrypted packets, which the kernel may attribute to the router.
    pub(super) confined: String,
    /// Lets a manager relay packets between its peers, and keeps containers from WireGuard's port.
    pub(super) forward: String,
}

pub(super) fn exceptions(places: &KernelNames, own: &LocalNodeView) -> Exceptions {
    let Some(stage) = own.overlay else { return Exceptions::default() };
    let (tunnels, ports) = (format!("\"{}*\"", places.tunnels), stage.ports);
    let plain = if stage.accepts_plain() { String::new() } else { format!("udp dport {} drop\n    ", ports.vxlan) };
    Exceptions {
        underlay: format!("iifname {tunnels} accept\n    {plain}"),
        confined: format!("udp sport {{ {}, {} }} accept\n    ", ports.wireguard, ports.rotation),
        forward: format!(
            "iifname {tunnels} oifname {tunnels} accept\n    udp dport {} ip daddr != @overlay jump smuggled\n    ",
            ports.wireguard
        ),
    }
}

/// Returns the text of the base chains for the tunnels.
///
/// - `tunnel_in` lets only VXLAN and ICMP out of the tunnels, and makes the tunnel addresses
///   unreachable for containers and other hosts.
/// - `tunnel_out` drops packets for a tunnel that would leave unencrypted because its device is
///   missing. It also lowers the TCP segment size to what the path to each peer carries.
pub(super) fn chains(places: &KernelNames, own: &LocalNodeView, limits: &PacketLimits) -> String {
    let Some(stage) = own.overlay else { return String::new() };
    let (tunnels, range, port) = (format!("\"{}*\"", places.tunnels), range(stage.ports), stage.ports.vxlan);
    let clamps = limits.clamps(&places.device, TCP_HEADER_BYTES, |peer| format!("rt ip nexthop {peer}"));
    format!(
        "  chain tunnel_in {{
    type filter hook prerouting priority raw;
    iifname {tunnels} ip daddr {range} udp dport {port} accept
    iifname {tunnels} ip daddr {range} icmp type {{ echo-request, echo-reply }} accept
    iifname {tunnels} drop
    iifname != \"lo\" ip daddr {range} drop
    iifname != \"lo\" ip saddr {range} drop
  }}
  chain tunnel_out {{
    type filter hook postrouting priority mangle;
    ip daddr {range} oifname != {tunnels} oifname != \"lo\" drop
{clamps}  }}
"
    )
}

impl PacketLimits {
    /// Returns the rules that lower the segment size in TCP handshakes that leave through `device`.
    pub(crate) fn clamps(&self, device: &str, header_bytes: u16, matches_peer: impl Fn(Ipv4Addr) -> String) -> String {
        let peers = self.peers.iter().map(|(peer, limit)| (matches_peer(*peer), *limit));
        let mut rules = String::new();
        for (condition, limit) in self.all.map(|limit| (String::new(), limit)).into_iter().chain(peers) {
            let size = limit.saturating_sub(header_bytes);
            let _ = writeln!(rules, "    tcp flags & syn == syn oifname \"{device}\" {condition} tcp option maxseg size set {size}");
        }
        rules
    }
}
