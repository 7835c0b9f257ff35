//! IPv6 for published ports and for outbound connections of containers.
//!
//! A container's IPv6 address is a fixed private prefix followed by its IPv4 address, so it needs no
//! allocation, and every IPv6 route is the counterpart of an IPv4 route. Containers reach each other
//! only over IPv4.

pub(crate) mod forwarding;
pub(crate) mod rules;

use std::net::{Ipv4Addr, Ipv6Addr};

const PREFIX: Ipv6Addr = Ipv6Addr::new(0xfd43, 0x4c55, 0x5354, 0, 0, 0, 0, 0);
pub(crate) const PREFIX_LENGTH: u8 = 96;
/// The default gateway of every container. A permanent neighbor entry resolves it.
pub(crate) const GATEWAY: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1);
/// The smallest MTU with which an interface can have IPv6.
pub(crate) const MIN_MTU: u32 = 1280;

/// Returns the IPv6 counterpart of an overlay address.
pub(crate) fn derive(address: Ipv4Addr) -> Ipv6Addr {
    Ipv6Addr::from_bits(PREFIX.to_bits() | u128::from(address.to_bits()))
}

/// Returns the overlay address from which an address was derived.
pub(crate) fn original(address: Ipv6Addr) -> Option<Ipv4Addr> {
    u32::try_from(address.to_bits() ^ PREFIX.to_bits()).ok().map(Ipv4Addr::from_bits)
}
