//! Converts an operation into an rtnetlink request and sends it.

use std::net::{IpAddr, Ipv4Addr};

use netlink_packet_route::AddressFamily;
use netlink_packet_route::neighbour::{NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState};
use netlink_packet_route::route::{RouteAttribute, RouteMessage, RouteMetric, RouteProtocol, RouteScope, RouteType};
use netlink_packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use rtnetlink::{Error, Handle, RouteMessageBuilder};

use super::{ROUTE_PROTOCOL, link_index, translate};
use crate::NetworkError;
use crate::fabric::{FabricEntry, Operation, PolicyRule, RouteTarget};
use crate::naming::{KernelNames, LOOPBACK_INDEX, Mac, NODE_MARK};
use cluster_types::Subnet;

/// Adds and removes entries in the kernel.
pub(crate) struct EntryWriter<'a> {
    pub(crate) handle: &'a Handle,
    pub(crate) places: &'a KernelNames,
    /// The interface index of the VXLAN device.
    pub(crate) device: Option<u32>,
}

/// The rtnetlink message that describes an entry.
enum Message {
    Neighbour(NeighbourMessage),
    Route(RouteMessage),
    Rule(RuleMessage),
}

impl EntryWriter<'_> {
    /// Applies one operation. A failed removal is ignored, because the entry is either already gone
    /// or will be found by the drift check.
    pub(crate) async fn run(&self, operation: &Operation) -> Result<(), NetworkError> {
        match operation {
            Operation::Put(entry) => self.put(entry).await,
            Operation::Remove(entry) => {
                if let Err(error) = self.remove(entry).await {
                    tracing::debug!(%error, ?entry, "failed to remove an entry; assuming it is already gone");
                }
                Ok(())
            }
        }
    }

    async fn put(&self, entry: &FabricEntry) -> Result<(), NetworkError> {
        let result = match self.message(entry).await? {
            Message::Neighbour(message) => {
                let mut request = self.handle.neighbours().add(message.header.ifindex, Ipv4Addr::UNSPECIFIED.into()).replace();
                *request.message_mut() = message;
                request.execute().await
            }
            Message::Route(message) => self.handle.route().add(message).replace().execute().await,
            Message::Rule(mut message) => {
                // systemd-networkd deletes all other rules whenever it configures a link. Earlier versions
                // used another protocol, so a removal names none.
                message.attributes.push(RuleAttribute::Protocol(RouteProtocol::Kernel));
                let mut request = self.handle.rule().add();
                *request.message_mut() = message;
                request.execute().await
            }
        };
        match result {
            Err(Error::NetlinkError(error)) if error.raw_code() == -(nix::errno::Errno::EEXIST as i32) => Ok(()),
            result => result.map_err(NetworkError::kernel(step(entry))),
        }
    }

    async fn remove(&self, entry: &FabricEntry) -> Result<(), NetworkError> {
        let result = match self.message(entry).await? {
            Message::Neighbour(message) => self.handle.neighbours().del(message).execute().await,
            Message::Route(message) => self.handle.route().del(message).execute().await,
            Message::Rule(message) => self.handle.rule().del(message).execute().await,
        };
        result.map_err(NetworkError::kernel(step(entry)))
    }

    async fn message(&self, entry: &FabricEntry) -> Result<Message, NetworkError> {
        let (entry, is_ipv6) = if let FabricEntry::Ipv6(inner) = entry { (&**inner, true) } else { (entry, false) };
        let untranslatable = || NetworkError::kernel(step(entry))("the entry has no IPv6 counterpart");
        let message = match entry {
            FabricEntry::Tunnel { mac, underlay } => {
                Message::Neighbour(neighbour(self.device()?, AddressFamily::Bridge, (*underlay).into(), *mac))
            }
            FabricEntry::Neighbour { address, mac } => {
                Message::Neighbour(neighbour(self.device()?, AddressFamily::Inet, (*address).into(), *mac))
            }
            FabricEntry::Route { table, destination, target } => Message::Route(self.route(*table, *destination, target).await?),
            FabricEntry::Policy(policy) => Message::Rule(self.policy(*policy)),
            FabricEntry::Ipv6(_) => return Err(untranslatable()),
        };
        let translated = match message {
            message if !is_ipv6 => Some(message),
            Message::Neighbour(message) => translate::neighbour(message).map(Message::Neighbour),
            Message::Route(message) => translate::route(message).map(Message::Route),
            Message::Rule(message) => translate::rule(message).map(Message::Rule),
        };
        translated.ok_or_else(untranslatable)
    }

    fn device(&self) -> Result<u32, NetworkError> {
        self.device.ok_or_else(|| NetworkError::kernel("looking up the VXLAN device")("the device does not exist"))
    }

    async fn route(&self, table: u32, destination: Subnet, target: &RouteTarget) -> Result<RouteMessage, NetworkError> {
        let route = RouteMessageBuilder::<Ipv4Addr>::new()
            .destination_prefix(destination.base(), destination.prefix())
            .table_id(table)
            .protocol(ROUTE_PROTOCOL);
        Ok(match target {
            RouteTarget::Overlay(None) => route.output_interface(self.device()?).scope(RouteScope::Link).build(),
            RouteTarget::Overlay(Some(via)) => route.output_interface(self.device()?).gateway(*via).onlink().build(),
            RouteTarget::Host => {
                route.kind(RouteType::Local).scope(RouteScope::Host).output_interface(LOOPBACK_INDEX).priority(self.places.metric).build()
            }
            RouteTarget::Tunnel { link, source, mtu } => {
                let mut route =
                    route.output_interface(link_index(self.handle, link).await?).scope(RouteScope::Link).pref_source(*source).build();
                route.attributes.extend(mtu.map(|mtu| RouteAttribute::Metrics(vec![RouteMetric::Mtu(mtu)])));
                route
            }
            RouteTarget::Unreachable => route.kind(RouteType::Unreachable).priority(self.places.metric).build(),
            RouteTarget::Container(name) => route.output_interface(link_index(self.handle, name).await?).scope(RouteScope::Link).build(),
        })
    }

    fn policy(&self, policy: PolicyRule) -> RuleMessage {
        let mut message = RuleMessage::default();
        message.header.family = AddressFamily::Inet;
        let first = self.places.priority;
        let (action, more) = match policy {
            PolicyRule::Skip => (
                RuleAction::Goto,
                vec![
                    RuleAttribute::Priority(first),
                    RuleAttribute::FwMark(0),
                    RuleAttribute::FwMask(NODE_MARK),
                    RuleAttribute::Goto(first + 2),
                ],
            ),
            PolicyRule::Return { from, number } => {
                message.header.src_len = from.prefix();
                let table = self.places.table_of(number);
                let source = RuleAttribute::Source(IpAddr::V4(from.base()));
                let mark = [RuleAttribute::FwMark(u32::from(number)), RuleAttribute::FwMask(NODE_MARK)];
                let mut more = vec![RuleAttribute::Priority(first + 1), source, RuleAttribute::Table(table)];
                more.extend(mark);
                (RuleAction::ToTable, more)
            }
            PolicyRule::End => (RuleAction::Nop, vec![RuleAttribute::Priority(first + 2)]),
        };
        message.header.action = action;
        message.attributes.extend(more);
        message
    }
}

/// Builds the message for a permanent neighbor entry, or an FDB entry if `family` is `Bridge`.
pub(crate) fn neighbour(device: u32, family: AddressFamily, address: IpAddr, mac: Mac) -> NeighbourMessage {
    let mut message = NeighbourMessage::default();
    message.header.family = family;
    message.header.ifindex = device;
    if family == AddressFamily::Bridge {
        message.header.flags = NeighbourFlags::Own;
    }
    message.header.state = NeighbourState::Permanent;
    message.attributes.push(NeighbourAttribute::LinkLayerAddress(mac.to_vec()));
    message.attributes.push(NeighbourAttribute::Destination(match address {
        IpAddr::V4(address) => NeighbourAddress::Inet(address),
        IpAddr::V6(address) => NeighbourAddress::Inet6(address),
    }));
    message
}

fn step(entry: &FabricEntry) -> &'static str {
    match entry {
        FabricEntry::Tunnel { .. } => "configuring the VXLAN tunnel to a node",
        FabricEntry::Neighbour { .. } => "configuring the neighbor entry of a node",
        FabricEntry::Route { target: RouteTarget::Container(_), .. } => "configuring the route to a container",
        FabricEntry::Route { .. } => "configuring an overlay route",
        FabricEntry::Policy(_) => "configuring a routing policy rule",
        FabricEntry::Ipv6(_) => "configuring IPv6 routing",
    }
}
