//! The ports, resources and volumes that a node's standalone containers use. Each node reports them
//! in its description, so that the scheduler can take them into account.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::{Protocol, PublishedPort, Reservation};

/// The maximum length of a container or volume name.
const MAX_NAME_BYTES: usize = 200;

/// What the standalone containers of one node use.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct StandaloneUsage {
    /// The host ports of the running containers.
    pub ports: BTreeSet<StandalonePort>,
    /// The CPU and memory that are set aside for the running containers.
    pub reserved: Reservation,
    /// The named volumes that were created through the Docker API, whether or not they are in use.
    pub volumes: BTreeSet<String>,
}

/// A host port that a standalone container publishes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StandalonePort {
    /// The port number on the host.
    pub port: u16,
    /// The protocol.
    pub protocol: Protocol,
    /// The host address, or `None` for all addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<Ipv4Addr>,
    /// The container's name.
    pub container: String,
}

impl StandaloneUsage {
    /// The maximum number of ports, and of volumes, that are stored for one node.
    pub const MAX_ITEMS: usize = 512;

    /// Returns whether the node has nothing to report.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the part that may be stored: the first ports and volumes whose names are valid.
    #[must_use]
    pub fn bounded(self) -> Self {
        Self {
            ports: self.ports.into_iter().filter(|port| is_name(&port.container)).take(Self::MAX_ITEMS).collect(),
            reserved: self.reserved,
            volumes: self.volumes.into_iter().filter(|name| is_name(name)).take(Self::MAX_ITEMS).collect(),
        }
    }

    /// Returns the port that prevents `wanted` from being published on the node.
    #[must_use]
    pub fn conflict(&self, wanted: &PublishedPort) -> Option<&StandalonePort> {
        let specific = |address: Option<Ipv4Addr>| address.filter(|address| !address.is_unspecified());
        let overlaps = |held: &StandalonePort| specific(held.address).zip(specific(wanted.address)).is_none_or(|(one, other)| one == other);
        self.ports.iter().find(|held| (held.port, held.protocol) == (wanted.published, wanted.protocol) && overlaps(held))
    }
}

fn is_name(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PublishMode;

    fn held(port: u16, address: Option<Ipv4Addr>) -> StandalonePort {
        StandalonePort { port, protocol: Protocol::Tcp, address, container: "web".to_owned() }
    }

    #[test]
    fn a_port_conflicts_unless_the_protocols_or_the_addresses_differ() {
        let (local, public) = (Some(Ipv4Addr::LOCALHOST), Some(Ipv4Addr::new(192, 0, 2, 1)));
        let usage = StandaloneUsage { ports: [held(80, None), held(81, local)].into(), ..StandaloneUsage::default() };
        let conflicts = |(published, protocol, address)| {
            usage.conflict(&PublishedPort { target: 1, published, protocol, mode: PublishMode::Host, address }).is_some()
        };
        let tcp = Protocol::Tcp;
        assert!([(80, tcp, None), (80, tcp, public), (81, tcp, None), (81, tcp, local)].into_iter().all(conflicts));
        assert!(![(80, Protocol::Udp, None), (81, tcp, public), (82, tcp, None)].into_iter().any(conflicts));
    }

    #[test]
    fn only_a_limited_number_of_valid_names_is_kept() {
        let invalid = [String::new(), "\u{1b}[2J".to_owned(), "a".repeat(MAX_NAME_BYTES + 1)];
        let volumes = (0..1000).map(|number| format!("v{number}")).chain(invalid).collect();
        let usage =
            StandaloneUsage { ports: (1..1000).map(|port| held(port, None)).collect(), volumes, ..StandaloneUsage::default() }.bounded();
        assert_eq!([usage.ports.len(), usage.volumes.len()], [StandaloneUsage::MAX_ITEMS; 2]);
        assert!(usage.volumes.iter().all(|name| name.starts_with('v')));
    }
}
