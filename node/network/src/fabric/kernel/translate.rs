//! Translates rtnetlink messages between IPv4 and their IPv6 counterparts, so that one model and one
//! parser serve both families. Each function converts a message to the family that it does not have,
//! and returns `None` for an IPv6 message with an address that is not derived from an IPv4 address.

use std::net::{IpAddr, Ipv6Addr};

use netlink_packet_route::AddressFamily;
use netlink_packet_route::neighbour::{NeighbourAddress, NeighbourAttribute, NeighbourMessage};
use netlink_packet_route::route::{RouteAddress, RouteAttribute, RouteMessage};
use netlink_packet_route::rule::{RuleAttribute, RuleMessage};

use crate::ipv6::{PREFIX_LENGTH, derive, original};

pub(super) fn route(mut message: RouteMessage) -> Option<RouteMessage> {
    let header = &mut message.header;
    (header.address_family, header.destination_prefix_length) = other_family(header.address_family, header.destination_prefix_length)?;
    for attribute in &mut message.attributes {
        if let RouteAttribute::Destination(address) | RouteAttribute::Gateway(address) = attribute {
            *address = match *address {
                RouteAddress::Inet(address) if address.is_unspecified() => RouteAddress::Inet6(Ipv6Addr::UNSPECIFIED),
                RouteAddress::Inet(address) => RouteAddress::Inet6(derive(address)),
                RouteAddress::Inet6(address) => RouteAddress::Inet(original(address)?),
                _ => return None,
            };
        }
    }
    Some(message)
}

pub(super) fn rule(mut message: RuleMessage) -> Option<RuleMessage> {
    (message.header.family, message.header.src_len) = other_family(message.header.family, message.header.src_len)?;
    for attribute in &mut message.attributes {
        if let RuleAttribute::Source(address) = attribute {
            *address = match *address {
                IpAddr::V4(address) => derive(address).into(),
                IpAddr::V6(address) => original(address)?.into(),
            };
        }
    }
    Some(message)
}

pub(super) fn neighbour(mut message: NeighbourMessage) -> Option<NeighbourMessage> {
    (message.header.family, _) = other_family(message.header.family, 0)?;
    for attribute in &mut message.attributes {
        if let NeighbourAttribute::Destination(address) = attribute {
            *address = match *address {
                NeighbourAddress::Inet(address) => NeighbourAddress::Inet6(derive(address)),
                NeighbourAddress::Inet6(address) => NeighbourAddress::Inet(original(address)?),
                _ => return None,
            };
        }
    }
    Some(message)
}

/// Returns the other family and the corresponding prefix length. A default route remains one.
fn other_family(family: AddressFamily, prefix: u8) -> Option<(AddressFamily, u8)> {
    let offset = if prefix == 0 { 0 } else { PREFIX_LENGTH };
    match family {
        AddressFamily::Inet => Some((AddressFamily::Inet6, prefix + offset)),
        AddressFamily::Inet6 => Some((AddressFamily::Inet, prefix.checked_sub(offset)?)),
        _ => None,
    }
}
