//! Computes the desired kernel state from the network view and the containers on this host.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use cluster_types::{LocalNodeView, PeerView, Subnet, ViewItem, ViewItems};

use super::{Fabric, FabricEntry, PolicyRule, RouteTarget, VxlanDevice};
use crate::naming::{KernelNames, LOCAL_TABLE, MAIN_TABLE, VXLAN_OVERHEAD, node_mac};
use crate::rules::desired::{own_view, ranges};

/// A host's connection to the underlay network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Underlay {
    /// The address at which the other hosts reach it.
    pub address: IpAddr,
    /// The source address of its packets. Behind 1:1 NAT it differs from `address`.
    pub local: IpAddr,
    /// The interface that has the local address.
    pub interface: String,
    /// The MTU of that interface.
    pub mtu: u32,
}

/// Returns the desired kernel state. `containers` maps each container address to the name of its
/// veth interface.
#[must_use]
pub fn desired(places: &KernelNames, view: &ViewItems, underlay: Option<&Underlay>, containers: &BTreeMap<Ipv4Addr, String>) -> Fabric {
    let mut entries: BTreeSet<FabricEntry> = containers
        .iter()
        .map(|(address, link)| FabricEntry::Route {
            table: MAIN_TABLE,
            destination: host_prefix(*address),
            target: RouteTarget::Container(link.clone()),
        })
        .collect();
    let Some(own) = own_view(view) else { return Fabric { device: None, entries } };
    let ranges = ranges(own, view);
    entries.extend(ranges.iter().map(|range| FabricEntry::Route {
        table: MAIN_TABLE,
        destination: *range,
        target: RouteTarget::Unreachable,
    }));
    let device = underlay.map(|underlay| device(own, underlay));
    if device.is_some() {
        entries.extend([FabricEntry::Policy(PolicyRule::End), FabricEntry::Policy(PolicyRule::Skip)]);
        for item in view.values() {
            if let ViewItem::Peer(peer) = &**item {
                add_peer(&mut entries, places, own, &ranges, peer);
            }
        }
    }
    Fabric { device, entries }
}

pub(crate) fn device(own: &LocalNodeView, underlay: &Underlay) -> VxlanDevice {
    VxlanDevice {
        mac: node_mac(own.number),
        local: match underlay.local {
            IpAddr::V4(local) if own.sending_generation().is_none() => local,
            _ => Ipv4Addr::UNSPECIFIED,
        },
        port: own.vxlan_port(),
        mtu: underlay.mtu.saturating_sub(VXLAN_OVERHEAD),
        address: own.pool.node_address(own.number),
    }
}

/// Returns a local route for the first address of a host-local network, where Docker users expect
/// to reach the host. No interface has that address.
pub(crate) fn gateway_route(network: &ViewItem) -> Option<FabricEntry> {
    let ViewItem::Network(network) = network else { return None };
    Some(FabricEntry::Route { table: LOCAL_TABLE, destination: host_prefix(network.subnet.address(1)?), target: RouteTarget::Host })
}

fn add_peer(entries: &mut BTreeSet<FabricEntry>, places: &KernelNames, own: &LocalNodeView, ranges: &BTreeSet<Subnet>, peer: &PeerView) {
    let Some(address) = own.pool.node_address(peer.number).filter(|_| peer.number != own.number) else { return };
    let mac = node_mac(peer.number);
    let route = |table, destination, via| FabricEntry::Route { table, destination, target: RouteTarget::Overlay(via) };
    // In an encrypted overlay, this entry depends on the path that `tunnel` has chosen.
    entries.extend(peer.underlay.filter(|_| own.sending_generation().is_none()).map(|underlay| FabricEntry::Tunnel { mac, underlay }));
    entries.extend([
        FabricEntry::Neighbour { address, mac },
        route(MAIN_TABLE, host_prefix(address), None),
        route(places.table_of(peer.number), default_prefix(), Some(address)),
    ]);
    entries.extend(peer.blocks.iter().map(|block| route(MAIN_TABLE, *block, Some(address))));
    entries.extend(ranges.iter().map(|from| FabricEntry::Policy(PolicyRule::Return { from: *from, number: peer.number })));
}

/// Returns the /32 subnet of an address.
pub(crate) fn host_prefix(address: Ipv4Addr) -> Subnet {
    Subnet::containing(address, 32).unwrap_or_else(default_prefix)
}

/// Returns `0.0.0.0/0`.
pub(crate) fn default_prefix() -> Subnet {
    Subnet::containing(Ipv4Addr::UNSPECIFIED, 0).unwrap_or_else(|| unreachable!("0 is a valid prefix length"))
}
