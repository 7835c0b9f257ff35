//! The base chains, which are attached to the netfilter hooks. They refer to the other sets, maps
//! and chains only by name, so they change only when the node's identity does.

use std::net::Ipv4Addr;

use cluster_types::LocalNodeView;
use cluster_types::route::ROUTER_USER;

use super::{Condition, Rule, RuleAction};
use crate::dns::{DOCKER_RESOLVER, PORT};
use crate::naming::{CHECK_PORT, KernelNames, LINK_PREFIX, NODE_MARK, OVERLAY_PREFIX, PROBE_MAGIC, PUBLISHED_MARK, RESOLVER};

/// Returns the text of the base chains.
///
/// - `martian` drops packets to 127.0.0.0/8 that do not arrive on loopback, because our interfaces
///   would otherwise route them. The exception is DNS queries for Docker's address, which
///   `prerouting` sends to our DNS server. It also drops container packets with a spoofed source.
/// - `zoning` puts external flows in a separate conntrack zone for each forwarding node. A client
///   may connect to two nodes from one source port and reach the same container through both. The
///   zones keep the two flows apart, and the second flow gets another port.
/// - `origin` marks an external flow with the node that forwarded it, so that replies return
///   through that node. It also resets a peer's TCP connection to a container that no longer exists,
///   such as after a reboot. TCP ignores the ICMP error of the missing route, and would wait for minutes.
/// - `underlay` accepts VXLAN packets only from cluster nodes, and never from inside the overlay.
///   Connectivity probes may also come from hosts that are not nodes.
/// - `sealed` prevents a container in an internal network from reaching anything on its host except
///   the DNS server.
/// - `prerouting` and `output` translate service VIPs, the former addresses of single replicas,
///   and published ports. Containers in internal
///   networks cannot use published ports. Within 127.0.0.0/8, only 127.0.0.1 has published ports,
///   because systemd-resolved uses port 53 on another address there.
/// - `confined` lets the HTTP router connect only to containers. If it could connect over loopback,
///   the registry would trust it as a local client. The kernel attributes the VXLAN packets that
///   carry the router's traffic to the router, so UDP to the VXLAN port is allowed. This is safe
///   because the router cannot send UDP itself.
/// - `forward` lets the members of a network reach only each other, and external clients reach only
///   published ports. It drops container packets to a host's VXLAN port, even replies, because they
///   would arrive with this host's address and be accepted as overlay traffic.
/// - `postrouting` applies SNAT where replies could not otherwise return to the sender. This covers
///   traffic from containers, traffic from this host itself, and a peer's packets that are
///   forwarded back to that same peer. In the last case, the reply would otherwise be delivered
///   directly to the peer's own programs.
///
/// The namespaces of the data path checks (`health`) have their own published port and may send
/// anywhere. Nothing else can reach them.
pub(super) fn chains(places: &KernelNames, own: &LocalNodeView, address: Ipv4Addr) -> String {
    let (device, nodes, port) = (&places.device, own.pool.nodes(), own.vxlan_port());
    let super::tunnel::Exceptions { underlay, confined, forward } = super::tunnel::exceptions(places, own);
    let (checker, checker_address, client) = (&places.checker.name, places.checker.address, &places.check_client.name);
    let probe = u64::from_be_bytes(PROBE_MAGIC);
    let published = format!("ct mark & {PUBLISHED_MARK:#x} == {PUBLISHED_MARK:#x}");
    format!(
        "\x20 chain martian {{\n    type filter hook prerouting priority raw;\n    \
         iifname \"{LINK_PREFIX}*\" fib saddr . iif oif missing drop\n    \
         iifname \"{LINK_PREFIX}*\" ip daddr {DOCKER_RESOLVER} meta l4proto {{ tcp, udp }} th dport {PORT} accept\n    \
         iifname != \"lo\" ip daddr 127.0.0.0/8 drop\n  }}\n\
         \x20 chain zoning {{\n    type filter hook prerouting priority raw;\n    \
         iifname \"{device}\" ip saddr != @overlay ct original zone set ether saddr map @zones\n  }}\n\
         \x20 chain origin {{\n    type filter hook prerouting priority mangle;\n    \
         iifname \"{device}\" ct state new ip saddr != @overlay ct mark set ether saddr map @origins\n    \
         iifname \"{device}\" ct state invalid,new ip saddr @overlay tcp flags & (syn | ack) == ack \
         fib daddr type != local fib daddr oif missing reject with tcp reset\n    \
         iifname \"{LINK_PREFIX}*\" ct direction reply ct mark & {NODE_MARK:#x} != 0 meta mark set ct mark & {NODE_MARK:#x}\n  }}\n\
         \x20 chain underlay {{\n    type filter hook input priority filter - 10;\n    \
         {underlay}udp dport {port} ip saddr != @peers @th,64,64 != {probe:#018x} drop\n    \
         udp dport {port} goto smuggled\n  }}\n\
         \x20 chain smuggled {{\n    \
         iifname \"{LINK_PREFIX}*\" drop\n    \
         iifname \"{device}\" drop\n  }}\n\
         \x20 chain sealed {{\n    type filter hook input priority filter - 10;\n    \
         iifname \"{LINK_PREFIX}*\" ct direction original ip saddr @internal goto asking\n  }}\n\
         \x20 chain asking {{\n    \
         ip daddr {RESOLVER} meta l4proto {{ tcp, udp }} th dport {PORT} accept\n    \
         drop\n  }}\n\
         \x20 chain translate {{\n    tcp dport vmap @ports_tcp\n    udp dport vmap @ports_udp\n  }}\n\
         \x20 chain prerouting {{\n    type nat hook prerouting priority dstnat;\n    \
         ip daddr {RESOLVER} accept\n    \
         iifname \"{client}\" tcp dport {CHECK_PORT} ct mark set ct mark | {PUBLISHED_MARK:#x} dnat ip to {checker_address}\n    \
         iifname \"{LINK_PREFIX}*\" ip daddr vmap @vips\n    \
         iifname \"{LINK_PREFIX}*\" ip saddr . ip daddr vmap @redirects\n    \
         iifname \"{LINK_PREFIX}*\" ip daddr {DOCKER_RESOLVER} dnat ip to {RESOLVER}\n    \
         iifname \"{LINK_PREFIX}*\" ip saddr @internal accept\n    \
         iifname != \"{device}\" fib daddr type local goto translate\n  }}\n\
         \x20 chain output {{\n    type nat hook output priority -100;\n    \
         meta skuid {ROUTER_USER} oifname != \"{LINK_PREFIX}*\" oifname != \"{device}\" goto confined\n    \
         ip daddr {RESOLVER} accept\n    \
         ip daddr 127.0.0.0/8 ip daddr != 127.0.0.1 accept\n    \
         fib daddr type local goto translate\n  }}\n\
         \x20 chain confined {{\n    {confined}tcp flags & ack == ack accept\n    udp dport {port} accept\n    drop\n  }}\n\
         \x20 chain forward {{\n    type filter hook forward priority filter;\n    \
         {forward}udp dport {port} ip daddr != @overlay jump smuggled\n    \
         ct state established,related accept\n    \
         {published} accept\n    \
         iifname \"{checker}\" accept\n    \
         ip daddr {checker_address}/31 drop\n    \
         ip daddr @overlay goto inward\n    \
         iifname \"{device}\" drop\n    \
         ip saddr @internal drop\n    \
         goto passing\n  }}\n\
         \x20 chain inward {{\n    \
         iifname \"{device}\" ip saddr {nodes} accept\n    \
         iifname \"{device}\" ip saddr vmap @networks\n    \
         iifname \"{LINK_PREFIX}*\" ip saddr vmap @networks\n    \
         drop\n  }}\n\
         \x20 chain postrouting {{\n    type nat hook postrouting priority srcnat;\n    \
         iifname \"{checker}\" masquerade\n    \
         ip saddr . ip daddr @hairpin snat ip to {address}\n    \
         {published} ip saddr . ip daddr @homeward snat ip to {address}\n    \
         {published} iifname \"{LINK_PREFIX}*\" snat ip to {address}\n    \
         {published} fib saddr type local snat ip to {address}\n    \
         ip saddr @overlay ip daddr != @overlay oifname != \"{LINK_PREFIX}*\" oifname != \"{device}\" \
         ct mark & {mark:#x} == 0 masquerade\n  }}\n",
        mark = PUBLISHED_MARK | NODE_MARK,
    )
}

/// Returns the chain that stops other hosts from connecting into a host-local network. A
/// compromised host could otherwise route to it through the overlay.
pub(super) fn local_isolation_chain(places: &KernelNames) -> String {
    let device = &places.device;
    format!(
        "  chain apart {{\n    type filter hook forward priority filter - 10;\n    iifname \"{device}\" ct direction original goto local\n  }}\n"
    )
}

/// Returns the rules for forwarded traffic that is neither from nor to a container. A host that was
/// already a router forwards everything. Any other host forwards only traffic from other programs'
/// bridges and connections that those programs translate with DNAT.
pub(super) fn forwarding_rules(is_router: bool) -> Vec<Rule> {
    if is_router {
        return Vec::new();
    }
    let ours =
        [LINK_PREFIX, OVERLAY_PREFIX].into_iter().flat_map(|links| [Condition::InputInterface(links), Condition::OutputInterface(links)]);
    let passed = ours.chain([Condition::Bridged, Condition::Translated]).map(|condition| RuleAction::Accept.when(condition));
    passed.chain([RuleAction::Drop.always()]).collect()
}
