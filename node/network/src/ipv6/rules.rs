//! Generates the nftables table for IPv6. The code is pure.
//!
//! Its chains are the counterparts of those in `rules/base.rs`. It needs none for service VIPs or for
//! networks, because it drops all traffic between containers, and containers in internal networks have
//! no IPv6.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::{Ipv4Addr, Ipv6Addr};

use cluster_types::route::ROUTER_USER;
use cluster_types::{EndpointAffinity, ViewItem, ViewItems};

use super::{PREFIX, PREFIX_LENGTH, derive};
use crate::naming::{KernelNames, LINK_PREFIX, NODE_MARK, PUBLISHED_MARK, node_mac};
use crate::rules::{ElementKey, RuleInputs};
use crate::unreachable_peers::peers;

/// The size of the IPv6 and TCP headers.
const TCP_HEADER_BYTES: u16 = 60;

/// Returns the document that deletes the table, if it exists.
pub(crate) fn removal(names: &KernelNames) -> String {
    format!("table ip6 {0}\ndelete table ip6 {0}\n", names.table)
}

/// Returns the document that replaces the table. `own` is the node's overlay address.
pub(crate) fn document(names: &KernelNames, inputs: &RuleInputs, own: Ipv6Addr, is_router: bool) -> String {
    let parts = [origin_maps(&inputs.view), filters(names, inputs, is_router), translation(names, inputs, own)];
    format!("{}table ip6 {} {{\n{}}}\n", removal(names), names.table, parts.concat())
}

fn origin_maps(view: &ViewItems) -> String {
    let elements = |bits: u32| {
        let all: Vec<String> = peers(view)
            .map(|(_, peer)| format!("{} : {}", ElementKey::Mac(node_mac(peer.number)), bits | u32::from(peer.number)))
            .collect();
        if all.is_empty() { String::new() } else { format!("elements = {{ {} }};", all.join(", ")) }
    };
    let (origins, zones) = (elements(PUBLISHED_MARK), elements(0));
    format!("  map origins {{ type ether_addr : mark; {origins} }}\n  map zones {{ typeof ether saddr : ct zone; {zones} }}\n")
}

fn filters(names: &KernelNames, inputs: &RuleInputs, is_router: bool) -> String {
    let (device, overlay) = (&names.device, format!("{PREFIX}/{PREFIX_LENGTH}"));
    let clamps = inputs.limits.clamps(device, TCP_HEADER_BYTES, |peer| format!("rt ip6 nexthop {}", derive(peer)));
    let others = if is_router { "accept" } else { "drop" };
    format!(
        r#"  chain martian {{
    type filter hook prerouting priority raw;
    iifname "{LINK_PREFIX}*" ip6 saddr != {overlay} drop
    iifname "{LINK_PREFIX}*" icmpv6 type nd-neighbor-advert ip6 daddr fe80::/10 accept
    iifname "{LINK_PREFIX}*" fib saddr . iif oif missing drop
    iifname "{device}" ip6 saddr != {overlay} ct original zone set ether saddr map @zones
    iifname != "{LINK_PREFIX}*" iifname != "{device}" iifname != "lo" ip6 saddr {overlay} drop
  }}
  chain origin {{
    type filter hook prerouting priority mangle;
    iifname "{device}" ct state new ct mark set ether saddr map @origins
    iifname "{LINK_PREFIX}*" ct direction reply ct mark & {NODE_MARK:#x} != 0 meta mark set ct mark & {NODE_MARK:#x}
  }}
  chain forward {{
    type filter hook forward priority filter;
    ct state established,related accept
    ct mark & {PUBLISHED_MARK:#x} != 0 ip6 daddr {overlay} accept
    ip6 daddr {overlay} drop
    iifname "{device}" drop
    iifname "{LINK_PREFIX}*" accept
    meta iifkind "bridge" accept
    ct status dnat accept
    {others}
  }}
  chain clamp {{
    type filter hook postrouting priority mangle;
{clamps}  }}
"#
    )
}

fn translation(names: &KernelNames, inputs: &RuleInputs, own: Ipv6Addr) -> String {
    let (device, overlay) = (&names.device, format!("{PREFIX}/{PREFIX_LENGTH}"));
    let (ports, homeward) = (published_ports(inputs), homeward(&inputs.view, own));
    format!(
        r#"  chain translate {{
{ports}  }}
  chain prerouting {{
    type nat hook prerouting priority dstnat;
    iifname != "{device}" fib daddr type local goto translate
  }}
  chain output {{
    type nat hook output priority -100;
    meta skuid {ROUTER_USER} tcp flags & ack == 0 drop
    ip6 daddr != ::1 fib daddr type local goto translate
  }}
  chain published {{
    iifname "{LINK_PREFIX}*" snat to {own}
    fib saddr type local snat to {own}
{homeward}  }}
  chain postrouting {{
    type nat hook postrouting priority srcnat;
    ct mark & {PUBLISHED_MARK:#x} != 0 goto published
    ip6 saddr {overlay} ip6 daddr != {overlay} masquerade
  }}
"#
    )
}

/// Returns one rule for each published port. A port on a specific IPv4 address has none.
fn published_ports(inputs: &RuleInputs) -> String {
    let mut ports = BTreeMap::new();
    for forward in inputs.forwards.iter().filter(|forward| forward.at.is_none()) {
        ports.insert((forward.published, forward.protocol), format!("[{}]:{}", derive(forward.address), forward.target));
    }
    for item in inputs.view.values() {
        let ViewItem::Service(service) = &**item else { continue };
        let targets: BTreeSet<Ipv4Addr> = service.networks.iter().take(1).flat_map(|first| first.targets()).collect();
        for port in service.ports.iter().filter(|port| !targets.is_empty() && !inputs.closed.contains(&(port.published, port.protocol))) {
            ports
                .entry((port.published, port.protocol))
                .or_insert_with(|| format!("{}:{}", selection(service.affinity, &targets), port.target));
        }
    }
    let mut rules = String::new();
    for ((port, protocol), target) in ports {
        let _ = writeln!(rules, "    {} dport {port} ct mark set ct mark | {PUBLISHED_MARK:#x} dnat to {target}", protocol.as_str());
    }
    rules
}

fn selection(affinity: EndpointAffinity, targets: &BTreeSet<Ipv4Addr>) -> String {
    let choices: Vec<String> = targets.iter().enumerate().map(|(index, address)| format!("{index} : {}", derive(*address))).collect();
    let selector = match affinity {
        EndpointAffinity::None => format!("numgen inc mod {}", choices.len()),
        EndpointAffinity::ClientIp => format!("jhash ip6 saddr mod {} seed 0x0", choices.len()),
    };
    format!("{selector} map {{ {} }}", choices.join(", "))
}

/// Returns the rules for connections from a peer's host that are forwarded back to that same host.
fn homeward(view: &ViewItems, own: Ipv6Addr) -> String {
    let mut rules = String::new();
    for (overlay, peer) in peers(view) {
        for address in peer.tunnel.iter().flat_map(|tunnel| &tunnel.addresses).filter(|address| address.is_ipv6()) {
            let _ = writeln!(rules, "    ip6 saddr {address} rt ip6 nexthop {} snat to {own}", derive(overlay));
        }
    }
    rules
}
