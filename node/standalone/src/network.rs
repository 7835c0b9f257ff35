//! A network of one host, and which addresses it and its containers get. Pure.
//!
//! Docker calls it a bridge. Here it is routed like the cluster's own, by the same rules.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use cluster_types::{NetworkId, Subnet};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::container::digits;

/// The network of containers that name none. They have no names there.
pub const BRIDGE: &str = "bridge";

/// Subnets come from here: where docker's are, but behind the first seven that it takes.
const POOL: (Ipv4Addr, u8) = (Ipv4Addr::new(172, 24, 0, 0), 13);
/// 128 networks of 4,093 containers.
const PREFIX: u8 = 20;

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    /// What the data path knows it by.
    pub key: NetworkId,
    /// Unique on its host.
    pub name: String,
    /// When it was made, in nanoseconds since the epoch.
    pub created_ns: u64,
    /// Its addresses; chosen when it is made without.
    pub subnet: Option<Subnet>,
    /// Those of them that are given to who asks for none.
    pub range: Option<Subnet>,
    /// Addresses that are given to nobody, beside the first one.
    pub reserved: Vec<Ipv4Addr>,
    /// Whether it has no way out.
    pub is_internal: bool,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// The request in the front end's own words, to be given back.
    pub given: Value,
}

impl Network {
    /// A new one that asks for nothing but a name.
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

    /// The 64 digits that people know it by.
    #[must_use]
    pub fn id(&self) -> String {
        digits(self.key.bits())
    }

    /// Whether a container may have an address.
    pub(crate) fn allows(&self, address: Ipv4Addr) -> bool {
        let is_inside = |subnet: Subnet| subnet.index(address).is_some_and(|index| index > 1 && index + 1 < subnet.size());
        self.subnet.is_some_and(is_inside) && !self.reserved.contains(&address)
    }

    /// The next free address behind the one that was given last. One that has just come free has to be forgotten by the kernel first.
    pub(crate) fn next_address(&self, taken: &BTreeSet<Ipv4Addr>, last: Option<Ipv4Addr>) -> Option<Ipv4Addr> {
        let range = self.range.or(self.subnet)?;
        let first = last.and_then(|last| range.index(last)).map_or(0, |index| index + 1);
        let addresses = (first..range.size()).chain(0..first).filter_map(|index| range.address(index));
        addresses.into_iter().find(|address| self.allows(*address) && !taken.contains(address))
    }
}

/// The first subnet of the pool that meets none of these.
pub(crate) fn free_subnet(taken: &[Subnet]) -> Option<Subnet> {
    let pool = Subnet::around(POOL.0, POOL.1)?;
    (0..pool.parts(PREFIX)).filter_map(|index| pool.part(PREFIX, index)).find(|subnet| !taken.iter().any(|taken| taken.overlaps(*subnet)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_go_round_and_none_is_given_twice() {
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
    fn a_subnet_keeps_clear_of_the_hosts_own() {
        let free = |taken: &str| free_subnet(&[taken.parse().unwrap()]).map(|subnet| subnet.to_string());
        assert_eq!((free("172.24.3.0/24").as_deref(), free("172.16.0.0/12")), (Some("172.24.16.0/20"), None));
    }
}
