//! The elements of the table's sets and maps, and their `nft` syntax.
//!
//! `desired` creates the elements and adds each to a set of the matching type. `batch` encodes the
//! same elements for netlink.

use std::fmt::{self, Display, Formatter};
use std::net::Ipv4Addr;

use cluster_types::Subnet;

/// The key of a set or map element.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ElementKey {
    /// An address.
    Address(Ipv4Addr),
    /// All addresses of a subnet. The subnets in one set do not overlap.
    Subnet(Subnet),
    /// A source address and a destination address.
    Pair(Ipv4Addr, Ipv4Addr),
    /// A source address and a destination subnet.
    AddressToSubnet(Ipv4Addr, Subnet),
    /// A MAC address.
    Mac([u8; 6]),
    /// A port.
    Port(u16),
}

/// The value of a map element.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ElementValue {
    /// A `goto` verdict to this chain.
    Goto(String),
    /// A conntrack mark.
    Mark(u32),
    /// A conntrack zone.
    Zone(u16),
}

impl Display for ElementKey {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Subnet(subnet) => subnet.fmt(f),
            Self::Pair(from, to) => write!(f, "{from} . {to}"),
            Self::AddressToSubnet(from, into) => write!(f, "{from} . {into}"),
            Self::Mac(bytes) => f.write_str(&bytes.map(|byte| format!("{byte:02x}")).join(":")),
            Self::Port(port) => port.fmt(f),
        }
    }
}

impl Display for ElementValue {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Goto(chain) => write!(f, "goto {chain}"),
            Self::Mark(mark) => write!(f, "{mark:#x}"),
            Self::Zone(zone) => zone.fmt(f),
        }
    }
}
