//! The rules of the chains that change at run time, and their `nft` syntax. Only the features that
//! our table needs are modeled.
//!
//! `desired` creates the rules, and `batch` encodes the same rules for netlink.

use std::fmt::{self, Display, Formatter};
use std::net::Ipv4Addr;

use cluster_types::{EndpointAffinity, Protocol, Subnet};

use crate::naming::PUBLISHED_MARK;

/// An nftables rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    /// The condition that a packet must match, or `None` for all packets.
    pub when: Option<Condition>,
    /// The action for matching packets.
    pub then: RuleAction,
}

/// A condition on a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// The destination is this address.
    Destination(Ipv4Addr),
    /// The destination is in this subnet.
    DestinationSubnet(Subnet),
    /// The selector yields this number.
    Selected(Selector, u32),
    /// The input interface's name has this prefix.
    InputInterface(&'static str),
    /// The output interface's name has this prefix.
    OutputInterface(&'static str),
    /// The input interface is a bridge.
    Bridged,
    /// The connection's destination was translated (DNAT).
    Translated,
}

/// The action of a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RuleAction {
    /// Accept the packet.
    Accept,
    /// Drop the packet.
    Drop,
    /// Count the packet.
    Count,
    /// Run a chain and then continue.
    Jump(String),
    /// Mark the flow as having arrived through a published port.
    MarkPublished,
    /// Translate the destination to a container's address, and to another port if one is given.
    Dnat(DnatTarget, Option<(Protocol, u16)>),
}

/// The new destination address of a DNAT action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DnatTarget {
    /// This container.
    One(Ipv4Addr),
    /// The container that the selector chooses.
    Among(Selector, Vec<Ipv4Addr>),
}

/// Maps each connection to a number, by round robin or by hashing the client's address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Selector {
    /// Chooses between round robin and hashing.
    pub affinity: EndpointAffinity,
    /// The modulus. The results range from 0 to one less than this.
    pub among: u32,
}

impl RuleAction {
    /// Returns a rule that applies this action to every packet.
    pub(super) fn always(self) -> Rule {
        Rule { when: None, then: self }
    }

    /// Returns a rule that applies this action to the packets that match `condition`.
    pub(super) fn when(self, condition: Condition) -> Rule {
        Rule { when: Some(condition), then: self }
    }
}

impl Display for Rule {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.when {
            Some(condition) => write!(f, "{condition} {}", self.then),
            None => self.then.fmt(f),
        }
    }
}

impl Display for Condition {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Destination(address) => write!(f, "ip daddr {address}"),
            Self::DestinationSubnet(subnet) => write!(f, "ip daddr {subnet}"),
            Self::Selected(lot, number) => write!(f, "{lot} {number}"),
            Self::InputInterface(prefix) => write!(f, "iifname \"{prefix}*\""),
            Self::OutputInterface(prefix) => write!(f, "oifname \"{prefix}*\""),
            Self::Bridged => f.write_str("meta iifkind \"bridge\""),
            Self::Translated => f.write_str("ct status dnat"),
        }
    }
}

impl Display for RuleAction {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Accept => f.write_str("accept"),
            Self::Drop => f.write_str("drop"),
            Self::Count => f.write_str("counter"),
            Self::Jump(chain) => write!(f, "jump {chain}"),
            Self::MarkPublished => write!(f, "ct mark set ct mark | {PUBLISHED_MARK:#x}"),
            Self::Dnat(target, None) => write!(f, "dnat ip to {target}"),
            Self::Dnat(target, Some((protocol, port))) => write!(f, "meta l4proto {} dnat ip to {target}:{port}", protocol.as_str()),
        }
    }
}

impl Display for DnatTarget {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::One(address) => address.fmt(f),
            Self::Among(lot, addresses) => {
                let list: Vec<String> = addresses.iter().enumerate().map(|(at, address)| format!("{at} : {address}")).collect();
                write!(f, "{lot} map {{ {} }}", list.join(", "))
            }
        }
    }
}

impl Display for Selector {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.affinity {
            EndpointAffinity::None => write!(f, "numgen inc mod {}", self.among),
            EndpointAffinity::ClientIp => write!(f, "jhash ip saddr mod {} seed 0x0", self.among),
        }
    }
}
