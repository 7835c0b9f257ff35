//! The elements of the table's sets and maps, and their text for `nft`.
//!
//! `desired` makes them, and puts each into a set of its type; `batch` says the same to the kernel without `nft`.

use std::fmt::{self, Display, Formatter};
use std::net::Ipv4Addr;

use cluster_types::Subnet;

/// What is looked up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    /// An address.
    Address(Ipv4Addr),
    /// All addresses of a subnet. Those of one set do not overlap.
    Subnet(Subnet),
    /// From an address to another.
    Pair(Ipv4Addr, Ipv4Addr),
    /// From an address into a subnet.
    Way(Ipv4Addr, Subnet),
    /// A link's address.
    Mac([u8; 6]),
    /// A port.
    Port(u16),
}

/// What a map gives for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// The chain that goes on.
    Goto(String),
    /// A flow's mark.
    Mark(u32),
    /// A zone of the table of connections.
    Zone(u16),
}

impl Display for Key {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Subnet(subnet) => subnet.fmt(f),
            Self::Pair(from, to) => write!(f, "{from} . {to}"),
            Self::Way(from, into) => write!(f, "{from} . {into}"),
            Self::Mac(bytes) => f.write_str(&bytes.map(|byte| format!("{byte:02x}")).join(":")),
            Self::Port(port) => port.fmt(f),
        }
    }
}

impl Display for Value {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Goto(chain) => write!(f, "goto {chain}"),
            Self::Mark(mark) => write!(f, "{mark:#x}"),
            Self::Zone(zone) => zone.fmt(f),
        }
    }
}
