//! A pure model of the host's kernel network state apart from nftables: the VXLAN device, FDB
//! entries (tunnels), neighbors, routes and policy rules, and the difference between two such
//! states. The `kernel` module reads the state from the kernel and applies differences.

pub mod desired;
pub mod difference;
pub(crate) mod kernel;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use cluster_types::Subnet;

use crate::naming::Mac;

pub use desired::{Underlay, desired};
pub use difference::{Operation, difference};

/// The actual or desired kernel state that this crate manages.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Fabric {
    /// The VXLAN device, or `None` if the node has not been assigned a node number or has no
    /// underlay address.
    pub device: Option<VxlanDevice>,
    /// The FDB entries, neighbors, routes and policy rules.
    pub entries: BTreeSet<FabricEntry>,
}

/// The VXLAN device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VxlanDevice {
    /// The MAC address by which peers address the device.
    pub mac: Mac,
    /// The source address of encapsulated packets. If it is unspecified, their route selects one.
    pub local: Ipv4Addr,
    /// The UDP port.
    pub port: u16,
    /// The MTU.
    pub mtu: u32,
    /// The node's own overlay address. It is `None` only if it was removed externally.
    pub address: Option<Ipv4Addr>,
}

/// An entry in one of the kernel's tables. The variants are in creation order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum FabricEntry {
    /// An FDB entry that sends frames for a MAC address to a host.
    Tunnel {
        /// The MAC address of the peer's VXLAN device.
        mac: Mac,
        /// The peer's underlay address, or one of its tunnel addresses.
        underlay: Ipv4Addr,
    },
    /// A neighbor entry that maps a peer's overlay address to its MAC address.
    Neighbour {
        /// The peer's overlay address.
        address: Ipv4Addr,
        /// The MAC address of the peer's VXLAN device.
        mac: Mac,
    },
    /// A route.
    Route {
        /// The routing table ID.
        table: u32,
        /// The destination prefix.
        destination: Subnet,
        /// The next hop.
        target: RouteTarget,
    },
    /// A policy rule.
    Policy(PolicyRule),
    /// The IPv6 counterpart of a neighbor entry, a route or a policy rule.
    Ipv6(Box<FabricEntry>),
}

/// The next hop of a route.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum RouteTarget {
    /// The VXLAN device, via the peer with this overlay address. `None` means that the destination
    /// is the peer itself.
    Overlay(Option<Ipv4Addr>),
    /// The veth interface with this name, which leads to a container.
    Container(String),
    /// A WireGuard device.
    Tunnel {
        /// The name of the device.
        link: String,
        /// The source address.
        source: Ipv4Addr,
        /// The size above which packets are fragmented, if it is below the device's MTU.
        mtu: Option<u32>,
    },
    /// This host, as a local route.
    Host,
    /// An unreachable route, which returns an ICMP error to the sender.
    Unreachable,
}

/// A routing policy rule. The variants are in creation order, because a goto rule needs its target
/// to exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PolicyRule {
    /// A no-op rule that is the target of `Skip`.
    End,
    /// Packets without a node mark jump to `End`.
    Skip,
    /// Container packets with a node's mark are routed back to that node.
    Return {
        /// The container address range. Without this match, the encapsulated VXLAN packets, which
        /// carry the same mark, would loop.
        from: Subnet,
        /// The node's number.
        number: u16,
    },
}

#[cfg(test)]
mod tests;
