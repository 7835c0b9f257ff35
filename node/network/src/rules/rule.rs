//! The rules of the chains that change while a host runs, and their text for `nft`. Only what our table needs can be said.
//!
//! `desired` makes them; `batch` says the same to the kernel without `nft`.

use std::fmt::{self, Display, Formatter};
use std::net::Ipv4Addr;

use cluster_types::{EndpointAffinity, Protocol, Subnet};

use crate::places::PUBLISHED_MARK;

/// A rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    /// Which packets it is for; none is all.
    pub when: Option<Condition>,
    /// What is done with them.
    pub then: Action,
}

/// What a packet has to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// For this address.
    To(Ipv4Addr),
    /// For an address of this subnet.
    Into(Subnet),
    /// One for which the lot gives this number.
    Drawn(Lot, u32),
    /// From a link whose name begins so.
    InBy(&'static str),
    /// On its way to a link whose name begins so.
    OutBy(&'static str),
    /// From a bridge.
    Bridged,
    /// Of a connection that was led to another address.
    Led,
}

/// What is done with a packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// It passes.
    Accept,
    /// It does not.
    Drop,
    /// Its flow is marked as one that came by a published port.
    Flag,
    /// Its connection is led to a container, and to another port if one is given.
    Lead(Target, Option<(Protocol, u16)>),
}

/// Where a connection is led.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// To this container.
    One(Ipv4Addr),
    /// To the one whose place in the list the lot gives.
    Among(Lot, Vec<Ipv4Addr>),
}

/// Gives each connection a number: in turn, or by its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lot {
    /// Which of both.
    pub affinity: EndpointAffinity,
    /// How many numbers there are, from 0.
    pub among: u32,
}

impl Action {
    /// The rule that does it with every packet.
    pub(super) fn always(self) -> Rule {
        Rule { when: None, then: self }
    }

    /// The rule that does it with some.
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
            Self::To(address) => write!(f, "ip daddr {address}"),
            Self::Into(subnet) => write!(f, "ip daddr {subnet}"),
            Self::Drawn(lot, number) => write!(f, "{lot} {number}"),
            Self::InBy(prefix) => write!(f, "iifname \"{prefix}*\""),
            Self::OutBy(prefix) => write!(f, "oifname \"{prefix}*\""),
            Self::Bridged => f.write_str("meta iifkind \"bridge\""),
            Self::Led => f.write_str("ct status dnat"),
        }
    }
}

impl Display for Action {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Accept => f.write_str("accept"),
            Self::Drop => f.write_str("drop"),
            Self::Flag => write!(f, "ct mark set ct mark | {PUBLISHED_MARK:#x}"),
            Self::Lead(target, None) => write!(f, "dnat ip to {target}"),
            Self::Lead(target, Some((protocol, port))) => write!(f, "meta l4proto {} dnat ip to {target}:{port}", protocol.word()),
        }
    }
}

impl Display for Target {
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

impl Display for Lot {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.affinity {
            EndpointAffinity::None => write!(f, "numgen inc mod {}", self.among),
            EndpointAffinity::ClientIp => write!(f, "jhash ip saddr mod {} seed 0x0", self.among),
        }
    }
}
