//! Host-local networks, and the allocation of their subnets and addresses. This module performs no
//! I/O.
//!
//! Docker calls these bridge networks. Here they are routed by the same rules as cluster networks.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use cluster_types::{NetworkId, Subnet};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use cluster_runtime::standalone::hex_id;

/// The default network. Containers have no DNS names in it.
pub const BRIDGE: &str = "bridge";

/// The address pool from which subnets are allocated. It lies within Docker's default range, but
/// starts after the first seven subnets that Docker allocates.
const POOL: (Ipv4Addr, u8) = (Ipv4Addr::new(172, 24, 0, 0), 13);
/// The prefix length of allocated subnets. It divides the pool into 128 networks of 4,093
/// containers each.
const SUBNET_PREFIX_LENGTH: u8 = 20;

/// A host-local network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    /// The network's ID in the data path.
    pub key: NetworkId,
    /// The name, which is unique on the host.
    pub name: String,
    /// The creation time in nanoseconds since the epoch.
    pub created_ns: u64,
    /// The subnet. If none is given, one is allocated at creation.
    pub subnet: Option<Subnet>,
    /// The part of the subnet from which addresses are allocated dynamically.
    pub range: Option<Subnet>,
    /// Addresses that are never allocated, in addition to the gateway.
    pub reserved: Vec<Ipv4Addr>,
    /// Whether the network has no external connectivity.
    pub is_internal: bool,
    /// The network's labels.
    pub labels: BTreeMap<String, String>,
    /// The original API request, which is returned on inspection.
    pub given: Value,
}

impl Network {
    /// Creates a network with default settings.
    #[must_use]
    pub fn named(name: &str) -> Self {
        let (key, created_ns, labels) = (NetworkId::from_bits(rand::random()), crate::now_ns(), BTreeMap::new());
        Self {
            key,
            name: name.to_owned(),
            created_ns,
            subnet: None,
            range: None,
            reserved: Vec::new(),
            is_internal: false,
            labels,
            given: Value::Null,
        }
    }

    /// Returns the 64-digit ID that users see.
    #[must_use]
    pub fn id(&self) -> String {
        hex_id(self.key.bits())
    }

    /// Returns whether an address may be assigned to a container.
    pub(crate) fn allows(&self, address: Ipv4Addr) -> bool {
        let is_inside = |subnet: Subnet| subnet.index(address).is_some_and(|index| index > 1 && index + 1 < subnet.size());
        self.subnet.is_some_and(is_inside) && !self.reserved.contains(&address)
    }

    /// Returns the next free address after `last`. Addresses are allocated round-robin, because the
    /// kernel may still have state for one that was just freed.
    pub(crate) fn next_address(&self, taken: &BTreeSet<Ipv4Addr>, last: Option<Ipv4Addr>) -> Option<Ipv4Addr> {
        let range = self.range.or(self.subnet)?;
        let first = last.and_then(|last| range.index(last)).map_or(0, |index| index + 1);
        let addresses = (first..range.size()).chain(0..first).filter_map(|index| range.address(index));
        addresses.into_iter().find(|address| self.allows(*address) && !taken.contains(address))
    }
}

/// Returns the first subnet of the pool that overlaps none of `taken`.
pub(crate) fn free_subnet(taken: &[Subnet]) -> Option<Subnet> {
    let pool = Subnet::containing(POOL.0, POOL.1)?;
    (0..pool.parts(SUBNET_PREFIX_LENGTH))
        .filter_map(|index| pool.part(SUBNET_PREFIX_LENGTH, index))
        .find(|subnet| !taken.iter().any(|taken| taken.overlaps(*subnet)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_allocation_wraps_around_without_duplicates() {
        let network = Network { subnet: "10.1.0.0/29".parse().ok(), reserved: vec![[10, 1, 0, 4].into()], ..Network::named("a") };
        let (mut taken, mut last, mut given) = (BTreeSet::new(), Some([10, 1, 0, 2].into()), Vec::new());
        while let Some(address) = network.next_address(&taken, last) {
            taken.insert(address);
            given.push(address.octets()[3]);
            last = Some(address);
        }
        assert_eq!(given, [3, 5, 6, 2]);
    }

    #[test]
    fn a_new_subnet_does_not_overlap_host_subnets() {
        let free = |taken: &str| free_subnet(&[taken.parse().unwrap()]).map(|subnet| subnet.to_string());
        assert_eq!((free("172.24.3.0/24").as_deref(), free("172.16.0.0/12")), (Some("172.24.16.0/20"), None));
    }
}
