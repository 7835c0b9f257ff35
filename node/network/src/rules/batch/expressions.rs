//! Pure encoding of a rule as nftables expressions, each of which loads, compares or acts on a
//! register.
//!
//! The attribute numbers of each expression are defined in the one function that encodes it.

use cluster_types::{EndpointAffinity, Protocol, Subnet};

use super::ANONYMOUS_MAP_NAME;
use super::elements::{ITEM, bytes, verdict};
use crate::naming::PUBLISHED_MARK;
use crate::netfilter::message::{nested, put_number, put_text};
use crate::rules::{Condition, DnatTarget, Rule, RuleAction, Selector};

type Expression = Vec<u8>;

/// `NFT_REG_*`. Only the first register is used, unless two values are needed at once.
const VERDICT: u32 = 0;
const FIRST: u32 = 1;
const SECOND: u32 = 2;
/// `NF_*`.
const DROP: u32 = 0;
const ACCEPT: u32 = 1;
/// `NFT_JUMP`.
const JUMP: u32 = (-3_i32).cast_unsigned();
/// `NFT_CMP_*`.
const EQUAL: u32 = 0;
const UNEQUAL: u32 = 1;
/// `NFT_META_*`.
const IN_NAME: u32 = 6;
const OUT_NAME: u32 = 7;
const PROTOCOL: u32 = 16;
const IN_KIND: u32 = 26;
/// `NFT_CT_*`.
const STATUS: u32 = 2;
const MARK: u32 = 3;
/// `IPS_DST_NAT`.
const STATUS_DST_NAT: u32 = 0x20;
/// The offsets of the addresses in an IPv4 header.
const SOURCE: u32 = 12;
const DESTINATION: u32 = 16;

/// Encodes the expressions of a rule. `map` is the ID of its anonymous map, if it has one.
pub(super) fn encode_rule(rule: &Rule, map: u32) -> Vec<Expression> {
    let mut list = rule.when.map(condition).unwrap_or_default();
    list.extend(action(&rule.then, map));
    list
}

fn condition(condition: Condition) -> Vec<Expression> {
    match condition {
        Condition::Destination(address) => vec![address_at(DESTINATION, FIRST), compare(EQUAL, &address.octets())],
        Condition::DestinationSubnet(subnet) => {
            vec![address_at(DESTINATION, FIRST), bitwise(mask(subnet), [0; 4]), compare(EQUAL, &subnet.base().octets())]
        }
        Condition::Selected(lot, number) => [select_backend(lot), vec![compare(EQUAL, &number.to_ne_bytes())]].concat(),
        // The kernel compares only the bytes that we pass, which gives a prefix match. To match a
        // name exactly, as for `bridge` below, it must be padded with zeros.
        Condition::InputInterface(prefix) => vec![load("meta", IN_NAME), compare(EQUAL, prefix.as_bytes())],
        Condition::OutputInterface(prefix) => vec![load("meta", OUT_NAME), compare(EQUAL, prefix.as_bytes())],
        Condition::Bridged => vec![load("meta", IN_KIND), compare(EQUAL, b"bridge\0\0\0\0\0\0\0\0\0\0")],
        Condition::Translated => vec![load("ct", STATUS), bitwise(STATUS_DST_NAT.to_ne_bytes(), [0; 4]), compare(UNEQUAL, &[0; 4])],
    }
}

fn action(action: &RuleAction, map: u32) -> Vec<Expression> {
    match action {
        RuleAction::Accept => vec![immediate_verdict(ACCEPT, None)],
        RuleAction::Drop => vec![immediate_verdict(DROP, None)],
        RuleAction::Count => vec![expression("counter", &[])],
        RuleAction::Jump(chain) => vec![immediate_verdict(JUMP, Some(chain))],
        RuleAction::MarkPublished => {
            vec![load("ct", MARK), bitwise((!PUBLISHED_MARK).to_ne_bytes(), PUBLISHED_MARK.to_ne_bytes()), store_mark()]
        }
        RuleAction::Dnat(to, None) => [target(to, map), vec![dnat(None)]].concat(),
        RuleAction::Dnat(to, Some((protocol, port))) => {
            [match_protocol(*protocol), target(to, map), vec![constant(SECOND, &port.to_be_bytes()), dnat(Some(SECOND))]].concat()
        }
    }
}

fn match_protocol(protocol: Protocol) -> Vec<Expression> {
    let number = match protocol {
        Protocol::Tcp => 6,
        Protocol::Udp => 17,
    };
    vec![load("meta", PROTOCOL), compare(EQUAL, &[number])]
}

fn target(target: &DnatTarget, map: u32) -> Vec<Expression> {
    match target {
        DnatTarget::One(address) => vec![constant(FIRST, &address.octets())],
        DnatTarget::Among(lot, _) => [select_backend(*lot), vec![look_up(map)]].concat(),
    }
}

fn select_backend(lot: Selector) -> Vec<Expression> {
    match lot.affinity {
        EndpointAffinity::None => vec![round_robin(lot.among)],
        EndpointAffinity::ClientIp => vec![address_at(SOURCE, SECOND), hash(lot.among)],
    }
}

fn mask(subnet: Subnet) -> [u8; 4] {
    (subnet.base() | !*subnet.range().end()).octets()
}

fn round_robin(among: u32) -> Expression {
    let (to, modulus, kind, in_turn) = (1, 2, 3, 0);
    expression("numgen", &[put_number(to, FIRST), put_number(modulus, among), put_number(kind, in_turn)])
}

/// Hashes the client's address with a fixed seed. Otherwise the kernel would choose a seed per
/// rule, and different rules and hosts would map a client to different backends.
fn hash(among: u32) -> Expression {
    let (from, to, length, modulus, seed) = (1, 2, 3, 4, 5);
    let registers = [put_number(from, SECOND), put_number(to, FIRST)].concat();
    expression("hash", &[registers, put_number(length, 4), put_number(modulus, among), put_number(seed, 0)])
}

fn address_at(place: u32, register: u32) -> Expression {
    let (to, base, offset, length, network_header) = (1, 2, 3, 4, 1);
    expression("payload", &[put_number(to, register), put_number(base, network_header), put_number(offset, place), put_number(length, 4)])
}

/// Loads packet metadata (`meta`) or connection state (`ct`) into the first register.
fn load(name: &str, what: u32) -> Expression {
    let (to, key) = (1, 2);
    expression(name, &[put_number(to, FIRST), put_number(key, what)])
}

fn store_mark() -> Expression {
    let (key, from) = (2, 4);
    expression("ct", &[put_number(key, MARK), put_number(from, FIRST)])
}

fn compare(how: u32, value: &[u8]) -> Expression {
    let (from, operator, data) = (1, 2, 3);
    expression("cmp", &[put_number(from, FIRST), put_number(operator, how), bytes(data, value)])
}

/// Applies an AND mask and then an XOR mask to the first register.
fn bitwise(kept: [u8; 4], turned: [u8; 4]) -> Expression {
    let (from, to, length, and, xor) = (1, 2, 3, 4, 5);
    expression("bitwise", &[put_number(from, FIRST), put_number(to, FIRST), put_number(length, 4), bytes(and, &kept), bytes(xor, &turned)])
}

fn constant(register: u32, value: &[u8]) -> Expression {
    let (to, data) = (1, 2);
    expression("immediate", &[put_number(to, register), bytes(data, value)])
}

fn immediate_verdict(code: u32, chain: Option<&str>) -> Expression {
    let (to, data) = (1, 2);
    expression("immediate", &[put_number(to, VERDICT), verdict(data, code, chain)])
}

fn look_up(map: u32) -> Expression {
    let (set, from, to, set_id) = (1, 2, 3, 4);
    expression("lookup", &[put_text(set, ANONYMOUS_MAP_NAME), put_number(from, FIRST), put_number(to, FIRST), put_number(set_id, map)])
}

/// Translates the destination to the address in the first register and optionally to the port in
/// another.
fn dnat(port_register: Option<u32>) -> Expression {
    let (kind, family, address, port) = (1, 2, 3, 5);
    let (destination, ipv4) = (1, 2);
    let port = port_register.map(|register| put_number(port, register)).unwrap_or_default();
    expression("nat", &[put_number(kind, destination), put_number(family, ipv4), put_number(address, FIRST), port])
}

fn expression(called: &str, attributes: &[Vec<u8>]) -> Expression {
    let (name, data) = (1, 2);
    nested(ITEM, &[put_text(name, called), nested(data, attributes)])
}
