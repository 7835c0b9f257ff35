//! Converts an operation into an rtnetlink request and sends it.

use std::net::{IpAddr, Ipv4Addr};

use netlink_packet_route::AddressFamily;
use netlink_packet_route::neighbour::{NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState};
use netlink_packet_route::route::{RouteMessage, RouteScope, RouteType};
use netlink_packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use rtnetlink::{Error, Handle, RouteMessageBuilder};

use super::{ROUTE_PROTOCOL, link_index};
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
        let neighbours = self.handle.neighbours();
        let result = match entry {
            FabricEntry::Tunnel { mac, underlay } => {
                let tunnel = neighbours.add_bridge(self.device()?, mac).destination(IpAddr::V4(*underlay));
                tunnel.flags(NeighbourFlags::Own).replace().execute().await
            }
            FabricEntry::Neighbour { address, mac } => {
                let neighbour = neighbours.add(self.device()?, IpAddr::V4(*address)).link_layer_address(mac);
                neighbour.state(NeighbourState::Permanent).replace().execute().await
            }
            FabricEntry::Route { table, destination, target } => {
                self.handle.route().add(self.route(*table, *destination, target).await?).replace().execute().await
            }
            FabricEntry::Policy(policy) => {
                let mut request = self.handle.rule().add();
                *request.message_mut() = self.policy(*policy);
                request.execute().await
            }
        };
        match result {
            Err(Error::NetlinkError(error)) if error.raw_code() == -(nix::errno::Errno::EEXIST as i32) => Ok(()),
            result => result.map_err(NetworkError::kernel(step(entry))),
        }
    }

    async fn remove(&self, entry: &FabricEntry) -> Result<(), NetworkError> {
        let result = match entry {
            FabricEntry::Tunnel { mac, underlay } => {
                self.handle.neighbours().del(neighbour(self.device()?, AddressFamily::Bridge, *underlay, *mac)).execute().await
            }
            FabricEntry::Neighbour { address, mac } => {
                self.handle.neighbours().del(neighbour(self.device()?, AddressFamily::Inet, *address, *mac)).execute().await
            }
            FabricEntry::Route { table, destination, target } => {
                self.handle.route().del(self.route(*table, *destination, target).await?).execute().await
            }
            FabricEntry::Policy(policy) => self.handle.rule().del(self.policy(*policy)).execute().await,
        };
        result.map_err(NetworkError::kernel(step(entry)))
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
            RouteTarget::Unreachable => route.kind(RouteType::Unreachable).priority(self.places.metric).build(),
            RouteTarget::Container(name) => route.output_interface(link_index(self.handle, name).await?).scope(RouteScope::Link).build(),
        })
    }

    fn policy(&self, policy: PolicyRule) -> RuleMessage {
        let mut message = RuleMessage::default();
        message.header.family = AddressFamily::Inet;
        message.attributes.push(RuleAttribute::Protocol(ROUTE_PROTOCOL));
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

/// Builds the message that identifies a neighbor entry, or an FDB entry if `family` is `Bridge`.
pub(crate) fn neighbour(device: u32, family: AddressFamily, address: Ipv4Addr, mac: Mac) -> NeighbourMessage {
    let mut message = NeighbourMessage::default();
    message.header.family = family;
    message.header.ifindex = device;
    if family == AddressFamily::Bridge {
        message.header.flags = NeighbourFlags::Own;
        message.attributes.push(NeighbourAttribute::LinkLayerAddress(mac.to_vec()));
    }
    message.attributes.push(NeighbourAttribute::Destination(NeighbourAddress::Inet(address)));
    message
}

fn step(entry: &FabricEntry) -> &'static str {
    match entry {
        FabricEntry::Tunnel { .. } => "configuring the VXLAN tunnel to a node",
        FabricEntry::Neighbour { .. } => "configuring the neighbor entry of a node",
        FabricEntry::Route { target: RouteTarget::Container(_), .. } => "configuring the route to a container",
        FabricEntry::Route { .. } => "configuring an overlay route",
        FabricEntry::Policy(_) => "configuring a routing policy rule",
    }
}
