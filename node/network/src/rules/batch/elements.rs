//! Pure netlink encoding of set elements, and of the values and verdicts that rules also use.

use std::net::Ipv4Addr;

use cluster_types::Subnet;

use crate::netfilter::message::{attribute, nested, put_number, put_text};
use crate::rules::{ElementKey, ElementValue};

/// `NFTA_LIST_ELEM`, one item of a list.
pub(super) const ITEM: u16 = 1;
/// `NFTA_SET_ELEM_*`.
const KEY: u16 = 1;
const DATA: u16 = 2;
const FLAGS: u16 = 3;
const KEY_END: u16 = 10;
/// `NFT_SET_ELEM_INTERVAL_END`.
const INTERVAL_END: u32 = 1;
/// `NFTA_DATA_*`.
const VALUE: u16 = 1;
const VERDICT: u16 = 2;
/// `NFTA_VERDICT_*`.
const CODE: u16 = 1;
const CHAIN: u16 = 2;
/// `NFT_GOTO`.
const GOTO: u32 = (-4_i32).cast_unsigned();

/// Encodes an element of a named set. The value is omitted for a deletion.
pub(super) fn element(key: ElementKey, value: Option<&ElementValue>) -> Vec<u8> {
    let item = |key: Vec<u8>| nested(ITEM, &[key, value.map(data).unwrap_or_default()]);
    let pair = |kind, from: Ipv4Addr, to: Ipv4Addr| bytes(kind, &[from.octets(), to.octets()].concat());
    match key {
        ElementKey::Address(address) => item(bytes(KEY, &address.octets())),
        ElementKey::Subnet(subnet) => [item(bytes(KEY, &subnet.base().octets())), interval_end(subnet).unwrap_or_default()].concat(),
        ElementKey::Pair(from, to) => item(pair(KEY, from, to)),
        ElementKey::AddressToSubnet(from, into) => item([pair(KEY, from, into.base()), pair(KEY_END, from, *into.range().end())].concat()),
        ElementKey::Mac(mac) => item(bytes(KEY, &mac)),
        ElementKey::Port(port) => item(bytes(KEY, &port.to_be_bytes())),
    }
}

/// Encodes the second element of an interval, which is the first address after it. An interval that
/// ends at the last address has no such element.
fn interval_end(subnet: Subnet) -> Option<Vec<u8>> {
    let behind = subnet.range().end().to_bits().checked_add(1)?;
    Some(nested(ITEM, &[bytes(KEY, &behind.to_be_bytes()), put_number(FLAGS, INTERVAL_END)]))
}

/// Encodes an element of an anonymous map.
pub(super) fn map_element(at: u32, address: Ipv4Addr) -> Vec<u8> {
    nested(ITEM, &[bytes(KEY, &at.to_ne_bytes()), bytes(DATA, &address.octets())])
}

fn data(value: &ElementValue) -> Vec<u8> {
    match value {
        ElementValue::Goto(chain) => verdict(DATA, GOTO, Some(chain)),
        ElementValue::Mark(mark) => bytes(DATA, &mark.to_ne_bytes()),
        ElementValue::Zone(zone) => bytes(DATA, &zone.to_ne_bytes()),
    }
}

/// Encodes a register value. Packet data is in network byte order, and kernel metadata is in host
/// byte order.
pub(super) fn bytes(kind: u16, value: &[u8]) -> Vec<u8> {
    nested(kind, &[attribute(VALUE, value)])
}

/// Encodes a verdict.
pub(super) fn verdict(kind: u16, code: u32, chain: Option<&str>) -> Vec<u8> {
    let chain = chain.map(|chain| put_text(CHAIN, chain)).unwrap_or_default();
    nested(kind, &[nested(VERDICT, &[put_number(CODE, code), chain])])
}
