//! In a large cluster, the endpoints of a large service are divided into groups, and most nodes know only one group.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::num::NonZeroU16;

use serde::{Deserialize, Serialize};

use crate::ServiceId;

/// How a service is divided, and which part of it a node has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EndpointGroups {
    /// The number of groups.
    pub count: NonZeroU16,
    /// The node's group, or `None` if it has all endpoints. Besides its group, a node has one spare endpoint on each
    /// host that the group leaves out, so it keeps an endpoint for as long as any host with a replica is up.
    pub own: Option<u16>,
}

impl EndpointGroups {
    /// Returns the group of an endpoint. Managers and nodes of all versions must agree on this function.
    #[must_use]
    pub fn group_of(count: NonZeroU16, address: Ipv4Addr) -> u16 {
        u16::try_from(address.to_bits() % u32::from(count.get())).unwrap_or_default()
    }

    /// Returns whether an endpoint is only a spare for this node.
    #[must_use]
    pub fn is_spare(self, address: Ipv4Addr) -> bool {
        self.own.is_some_and(|own| Self::group_of(self.count, address) != own)
    }
}

/// How a node uses a divided service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Demand {
    /// The new connections and routed requests per minute.
    pub rate: u32,
    /// Whether the node needs all endpoints, for a DNS query or because its router has open streams.
    pub needs_all: bool,
    /// Whether the node has all endpoints. A new leader lets it keep them.
    pub has_all: bool,
}

/// A node's demand for each divided service that it uses.
pub type Demands = BTreeMap<ServiceId, Demand>;
