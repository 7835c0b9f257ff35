//! Parses rtnetlink messages into the fabric model. Objects that this crate does not manage, or
//! that differ from the form it creates, are ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use cluster_types::Subnet;
use futures::TryStreamExt as _;
use netlink_packet_route::AddressFamily;
use netlink_packet_route::address::{AddressAttribute, AddressHeaderFlags, AddressMessage, AddressScope};
use netlink_packet_route::link::{InfoData, InfoVxlan, LinkAttribute, LinkFlags, LinkInfo, LinkMessage};
use netlink_packet_route::neighbour::{NeighbourAddress, NeighbourAttribute, NeighbourMessage, NeighbourState};
use netlink_packet_route::route::{RouteAddress, RouteAttribute, RouteMessage, RouteMetric, RouteType};
use netlink_packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use rtnetlink::{Handle, IpVersion};

use super::{HostAddress, InterfaceInfo, ROUTE_PROTOCOL, mac_of, translate};
use crate::NetworkError;
use crate::fabric::desired::default_prefix;
use crate::fabric::{FabricEntry, PolicyRule, RouteTarget, VxlanDevice};
use crate::naming::{KernelNames, NODE_MARK, VNI};

pub(super) fn name(link: &LinkMessage) -> Option<&String> {
    link.attributes.iter().find_map(|attribute| if let LinkAttribute::IfName(name) = attribute { Some(name) } else { None })
}

pub(super) fn link(link: &LinkMessage) -> InterfaceInfo {
    let mtu = link.attributes.iter().find_map(|attribute| if let LinkAttribute::Mtu(mtu) = attribute { Some(*mtu) } else { None });
    InterfaceInfo { index: link.header.index, mtu: mtu.unwrap_or_default(), up: link.header.flags.contains(LinkFlags::Up) }
}

/// Parses the VXLAN device. A device that is down is reported with an MTU of 0, and a device
/// without our VNI with port 0. Neither then matches the desired state, so reconciliation
/// repairs the device.
pub(super) fn device(message: &LinkMessage) -> VxlanDevice {
    let mut device = VxlanDevice { mac: [0; 6], local: Ipv4Addr::UNSPECIFIED, port: 0, mtu: 0, address: None };
    if link(message).up {
        device.mtu = link(message).mtu;
    }
    let mut ours = false;
    for attribute in &message.attributes {
        match attribute {
            LinkAttribute::Address(mac) => device.mac = mac_of(mac).unwrap_or_default(),
            LinkAttribute::LinkInfo(infos) => {
                for info in
                    infos.iter().filter_map(|info| if let LinkInfo::Data(InfoData::Vxlan(vxlan)) = info { Some(vxlan) } else { None })
                {
                    for value in info {
                        match value {
                            InfoVxlan::Id(id) => ours = *id == VNI,
                            InfoVxlan::Local(local) => device.local = *local,
                            InfoVxlan::Port(port) => device.port = *port,
                            _ => {}
                        }
                    }
                }
            }
            _ => {}
        }
    }
    if ours { device } else { VxlanDevice { port: 0, ..device } }
}

pub(super) fn address(message: &AddressMessage) -> Option<HostAddress> {
    let address = message.attributes.iter().find_map(|attribute| match attribute {
        AddressAttribute::Local(address) | AddressAttribute::Address(address @ IpAddr::V6(_)) => Some(*address),
        _ => None,
    })?;
    let header = &message.header;
    // For IPv6, the first of these flags marks a temporary address.
    let is_lasting =
        header.scope == AddressScope::Universe && !header.flags.intersects(AddressHeaderFlags::Secondary | AddressHeaderFlags::Deprecated);
    Some(HostAddress { address, prefix: header.prefix_len, index: header.index, is_lasting })
}

/// Parses a message of either family with the parser for IPv4.
fn either_family<M>(
    family: AddressFamily,
    message: M,
    translate: fn(M) -> Option<M>,
    parse: impl Fn(&M) -> Option<FabricEntry>,
) -> Option<FabricEntry> {
    if family == AddressFamily::Inet6 {
        parse(&translate(message)?).map(|entry| FabricEntry::Ipv6(Box::new(entry)))
    } else {
        parse(&message)
    }
}

pub(super) async fn routes(
    handle: &Handle,
    places: &KernelNames,
    device: Option<u32>,
    names: &BTreeMap<u32, &str>,
    entries: &mut BTreeSet<FabricEntry>,
) -> Result<(), NetworkError> {
    let mut routes = handle.route().get(RouteMessage::default()).execute();
    while let Some(found) = routes.try_next().await.map_err(NetworkError::kernel("listing routes"))? {
        if found.header.protocol == ROUTE_PROTOCOL {
            entries
                .extend(either_family(found.header.address_family, found, translate::route, |found| route(found, places, device, names)));
        }
    }
    Ok(())
}

fn route(message: &RouteMessage, places: &KernelNames, device: Option<u32>, names: &BTreeMap<u32, &str>) -> Option<FabricEntry> {
    let (mut table, mut oif, mut gateway, mut metric, mut base) = (u32::from(message.header.table), None, None, 0, Ipv4Addr::UNSPECIFIED);
    let (mut source, mut mtu) = (None, None);
    for attribute in &message.attributes {
        match attribute {
            RouteAttribute::Table(number) => table = *number,
            RouteAttribute::Oif(index) => oif = Some(*index),
            RouteAttribute::Gateway(RouteAddress::Inet(address)) => gateway = Some(*address),
            RouteAttribute::Destination(RouteAddress::Inet(address)) => base = *address,
            RouteAttribute::Priority(priority) => metric = *priority,
            RouteAttribute::PrefSource(RouteAddress::Inet(address)) => source = Some(*address),
            RouteAttribute::Metrics(all) => {
                mtu = all.iter().find_map(|metric| if let RouteMetric::Mtu(mtu) = metric { Some(*mtu) } else { None })
            }
            _ => {}
        }
    }
    let destination = Subnet::containing(base, message.header.destination_prefix_length)?;
    let target = match message.header.kind {
        RouteType::Unreachable if metric == places.metric => RouteTarget::Unreachable,
        RouteType::Local if metric == places.metric => RouteTarget::Host,
        RouteType::Unicast if oif.is_some() && oif == device => RouteTarget::Overlay(gateway),
        RouteType::Unicast => match (*names.get(&oif?)?).to_owned() {
            link if link.starts_with(&places.links) => RouteTarget::Container(link),
            link if link.starts_with(&places.tunnels) => RouteTarget::Tunnel { link, source: source?, mtu },
            _ => return None,
        },
        _ => return None,
    };
    Some(FabricEntry::Route { table, destination, target })
}

pub(super) async fn policies(handle: &Handle, places: &KernelNames, entries: &mut BTreeSet<FabricEntry>) -> Result<(), NetworkError> {
    let mut request = handle.rule().get(IpVersion::V4);
    request.message_mut().header.family = AddressFamily::Unspec;
    let mut rules = request.execute();
    while let Some(rule) = rules.try_next().await.map_err(NetworkError::kernel("listing routing policy rules"))? {
        entries.extend(either_family(rule.header.family, rule, translate::rule, |rule| policy(rule, places).map(FabricEntry::Policy)));
    }
    Ok(())
}

fn policy(message: &RuleMessage, places: &KernelNames) -> Option<PolicyRule> {
    let (mut priority, mut mark, mut mask, mut table, mut goto, mut from) = (0, 0, 0, u32::from(message.header.table), 0, None);
    for attribute in &message.attributes {
        match attribute {
            RuleAttribute::Priority(value) => priority = *value,
            RuleAttribute::FwMark(value) => mark = *value,
            RuleAttribute::FwMask(value) => mask = *value,
            RuleAttribute::Table(value) => table = *value,
            RuleAttribute::Goto(value) => goto = *value,
            RuleAttribute::Source(IpAddr::V4(address)) => from = Subnet::containing(*address, message.header.src_len),
            _ => {}
        }
    }
    if !places.has_priority(priority) {
        return None;
    }
    match (message.header.action, priority - places.priority) {
        (RuleAction::Goto, 0) if (mark, mask, goto) == (0, NODE_MARK, places.priority + 2) => Some(PolicyRule::Skip),
        (RuleAction::ToTable, 1) if mask == NODE_MARK && table == places.first_table + mark => {
            Some(PolicyRule::Return { from: from.unwrap_or_else(default_prefix), number: u16::try_from(mark).ok()? })
        }
        (RuleAction::Nop, 2) => Some(PolicyRule::End),
        _ => None,
    }
}

pub(super) async fn neighbours(handle: &Handle, device: u32, entries: &mut BTreeSet<FabricEntry>) -> Result<(), NetworkError> {
    for family in [AddressFamily::Unspec, AddressFamily::Bridge] {
        let mut found = handle.neighbours().get().set_address_family(family).execute();
        while let Some(message) = found.try_next().await.map_err(NetworkError::kernel("listing neighbor entries"))? {
            if message.header.ifindex == device {
                entries.extend(either_family(message.header.family, message, translate::neighbour, neighbour));
            }
        }
    }
    Ok(())
}

fn neighbour(message: &NeighbourMessage) -> Option<FabricEntry> {
    let (mut address, mut mac) = (None, None);
    for attribute in &message.attributes {
        match attribute {
            NeighbourAttribute::Destination(NeighbourAddress::Inet(has)) => address = Some(*has),
            NeighbourAttribute::Destination(NeighbourAddress::Other(bytes)) => {
                address = <[u8; 4]>::try_from(bytes.as_slice()).ok().map(Ipv4Addr::from);
            }
            NeighbourAttribute::LinkLayerAddress(bytes) => mac = mac_of(bytes),
            _ => {}
        }
    }
    match message.header.family {
        AddressFamily::Bridge => Some(FabricEntry::Tunnel { mac: mac?, underlay: address? }),
        _ if message.header.state == NeighbourState::Permanent => Some(FabricEntry::Neighbour { address: address?, mac: mac? }),
        _ => None,
    }
}
