//! The addresses inside the tunnels, and the order in which a peer's host addresses are tried.
//!
//! WireGuard assigns each address to exactly one peer. A node therefore has one tunnel address for
//! each way of reaching it, or *lane*: one for the direct path, and one for each relay. All lanes are
//! always accepted, so a sender can change lanes without telling the receiver.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use cluster_types::Subnet;
use cluster_types::overlay::OverlayPorts;

use crate::fabric::desired::host_prefix;
use crate::fabric::kernel::HostAddress;

/// The number of a lane, which is below [`LANES`].
pub(super) type Lane = u8;
pub(super) const DIRECT: Lane = 0;
const LANES: u8 = 128;

/// Returns the range of all tunnel addresses, which is part of the reserved range 240.0.0.0/4. It
/// depends on the ports, so that two clusters on one host usually have different ranges.
pub(crate) fn range(ports: OverlayPorts) -> Subnet {
    subnet(Ipv4Addr::new(241 + (ports.wireguard % 13) as u8, 0, 0, 0), 8)
}

fn subnet(address: Ipv4Addr, prefix: u8) -> Subnet {
    Subnet::containing(address, prefix).unwrap_or_else(|| host_prefix(address))
}

/// The addresses of one WireGuard device. The second byte holds the device and the lane, and the last
/// two bytes hold the node's number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct AddressPlan([u8; 2]);

impl AddressPlan {
    pub(super) fn new(ports: OverlayPorts, generation: u32) -> Self {
        Self([range(ports).base().octets()[0], if generation.is_multiple_of(2) { 0 } else { LANES }])
    }

    pub(super) fn address(self, lane: Lane, node: u16) -> Ipv4Addr {
        let [high, low] = node.to_be_bytes();
        Ipv4Addr::new(self.0[0], self.0[1] + lane, high, low)
    }

    pub(super) fn lane(self, lane: Lane) -> Subnet {
        subnet(self.address(lane, 0), 16)
    }

    /// Returns the lane and the node of an address, if it belongs to this device.
    pub(super) fn parse(self, address: Ipv4Addr) -> Option<(Lane, u16)> {
        let [first, second, high, low] = address.octets();
        ([first, second & LANES] == self.0).then_some((second % LANES, u16::from_be_bytes([high, low])))
    }
}

/// Assigns lanes to the relays with these node numbers. A relay keeps its lane when others come and
/// go. If two need the same lane, only the one with the lower number relays.
pub(super) fn relay_lanes(relays: impl Iterator<Item = u16>) -> BTreeMap<Lane, u16> {
    let mut lanes = BTreeMap::new();
    for number in relays {
        let owner = lanes.entry(1 + (number % u16::from(LANES - 1)).to_be_bytes()[1]).or_insert(number);
        *owner = number.min(*owner);
    }
    lanes
}

/// Orders a peer's addresses, of which the first is its advertised one. Private addresses come first
/// if they are likely to be in this host's network, then public IPv6, then public IPv4.
pub(super) fn candidates(peer: &[IpAddr], advertised: Option<IpAddr>, own: &[HostAddress]) -> Vec<IpAddr> {
    let has_family = |address: IpAddr| own.iter().map(|has| has.address).chain(advertised).any(|has| has.is_ipv4() == address.is_ipv4());
    let is_usable = |address: &IpAddr| has_family(*address) && own.iter().all(|has| has.address != *address);
    let mut usable: Vec<IpAddr> = peer.iter().copied().filter(is_usable).collect();
    usable.sort_by_key(|address| match is_private(*address) {
        true if peer.first() == Some(address) && advertised.is_some_and(is_private) => 0,
        true if own.iter().any(|has| is_on_link(has, *address)) => 1,
        false if address.is_ipv6() => 2,
        false => 3,
        true => 4,
    });
    usable
}

fn is_private(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_private() || subnet(Ipv4Addr::new(100, 64, 0, 0), 10).contains(address),
        IpAddr::V6(address) => address.is_unique_local(),
    }
}

fn is_on_link(own: &HostAddress, other: IpAddr) -> bool {
    let common_bits = match (own.address, other) {
        (IpAddr::V4(own), IpAddr::V4(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
        (IpAddr::V6(own), IpAddr::V6(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
        _ => return false,
    };
    common_bits >= own.prefix.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ordered(peer: &str, own: &str) -> String {
        let parse = |list: &str| list.split(' ').map(|text| text.parse().unwrap()).collect::<Vec<IpAddr>>();
        let own: Vec<_> = parse(own).into_iter().map(|address| HostAddress { address, prefix: 24, index: 2, is_lasting: true }).collect();
        candidates(&parse(peer), Some(own[0].address), &own).iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_shared_private_network_comes_before_ipv6_and_public_ipv4() {
        let peer = "198.51.100.2 172.16.0.2 2001:db8::2 10.0.0.2";
        assert_eq!(ordered(peer, "203.0.113.1 10.0.0.1 2001:db8:1::1"), "10.0.0.2 2001:db8::2 198.51.100.2 172.16.0.2");
        assert_eq!(ordered(peer, "203.0.113.1 10.0.0.2"), "198.51.100.2 172.16.0.2");
    }

    #[test]
    fn all_nodes_agree_on_the_owner_of_a_lane() {
        for relays in [[1, 128, 5], [128, 5, 1]] {
            assert_eq!(relay_lanes(relays.into_iter()), [(2, 1), (6, 5)].into());
        }
    }
}
