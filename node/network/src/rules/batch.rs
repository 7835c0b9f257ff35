//! Encodes the steps of a change as netlink messages, which avoids starting `nft`. The code is
//! pure, and `Netfilter::commit` sends the messages.
//!
//! The messages match those that `nft` would send for the same text, because the drift check
//! compares listings and a table must list identically however it was created. Names and numbers
//! come from the kernel's `linux/netfilter/nf_tables.h`, and `nft --debug=netlink` shows what `nft`
//! sends.

mod elements;
mod expressions;

use std::net::Ipv4Addr;

use super::{DnatTarget, Rule, RuleAction, RulesetStep};
use crate::netfilter::message::{APPEND, CREATE, NFTABLES, REQUEST, attribute, batch_of, nested, put_number, put_text, request};

/// `NFT_MSG_*`.
const NEW_CHAIN: u16 = 3;
const DELETE_CHAIN: u16 = 5;
const NEW_RULE: u16 = 6;
const DELETE_RULE: u16 = 8;
const NEW_SET: u16 = 9;
const NEW_ELEMENTS: u16 = 12;
const DELETE_ELEMENTS: u16 = 14;

/// The table attribute, which is the first in each of these messages.
const TABLE: u16 = 1;
/// `NFTA_CHAIN_*`.
const CHAIN_NAME: u16 = 3;
/// `NFTA_RULE_*`.
const RULE_CHAIN: u16 = 2;
const RULE_EXPRESSIONS: u16 = 4;
/// `NFTA_SET_ELEM_LIST_*`.
const LIST_SET: u16 = 2;
const LIST_ELEMENTS: u16 = 3;
const LIST_SET_ID: u16 = 4;

/// The name template of anonymous maps. The kernel fills in a number, and within a batch the maps
/// are identified by IDs that we assign.
const ANONYMOUS_MAP_NAME: &str = "__map%d";
/// The maximum number of elements per message. The attribute that contains the elements is limited
/// to 64 KB, and an element with the longest chain name takes less than 400 bytes.
const MAX_ELEMENTS_PER_MESSAGE: usize = 128;

/// Encodes a complete transaction on a table.
pub(crate) fn batch(table: &str, steps: &[RulesetStep]) -> Vec<u8> {
    let mut batch = Batch { table, messages: Vec::new(), maps: 0 };
    steps.iter().for_each(|step| batch.step(step));
    batch_of(&batch.messages)
}

struct Batch<'a> {
    table: &'a str,
    messages: Vec<u8>,
    /// The number of anonymous maps created so far, which is also the ID of the last one.
    maps: u32,
}

impl Batch<'_> {
    fn step(&mut self, step: &RulesetStep) {
        match step {
            RulesetStep::AddChain(chain) => self.message(NEW_CHAIN, CREATE, &[put_text(CHAIN_NAME, chain)]),
            RulesetStep::FlushChain(chain) => self.message(DELETE_RULE, 0, &[put_text(RULE_CHAIN, chain)]),
            RulesetStep::DeleteChain(chain) => self.message(DELETE_CHAIN, 0, &[put_text(CHAIN_NAME, chain)]),
            RulesetStep::AddRules(chain, rules) => rules.iter().for_each(|rule| self.rule(chain, rule)),
            RulesetStep::AddElements(set, come) => {
                let list = come.iter().map(|(key, value)| elements::element(*key, value.as_ref()));
                self.elements(NEW_ELEMENTS, CREATE, &put_text(LIST_SET, set), list);
            }
            RulesetStep::DeleteElements(set, gone) => {
                self.elements(DELETE_ELEMENTS, 0, &put_text(LIST_SET, set), gone.iter().map(|key| elements::element(*key, None)));
            }
        }
    }

    fn rule(&mut self, chain: &str, rule: &Rule) {
        if let RuleAction::Dnat(DnatTarget::Among(lot, addresses), _) = &rule.then {
            self.map(lot.among, addresses);
        }
        let expressions = nested(RULE_EXPRESSIONS, &expressions::encode_rule(rule, self.maps));
        self.message(NEW_RULE, CREATE | APPEND, &[put_text(RULE_CHAIN, chain), expressions]);
    }

    /// Creates the anonymous map that the next rule uses to map selector values to addresses. The
    /// kernel deletes the map together with that rule.
    fn map(&mut self, size: u32, addresses: &[Ipv4Addr]) {
        self.maps += 1;
        self.message(NEW_SET, CREATE, &declaration(self.maps, size));
        let set = [put_text(LIST_SET, ANONYMOUS_MAP_NAME), put_number(LIST_SET_ID, self.maps)].concat();
        self.elements(NEW_ELEMENTS, CREATE, &set, (0..).zip(addresses).map(|(at, address)| elements::map_element(at, *address)));
    }

    fn elements(&mut self, kind: u16, flags: u16, set: &[u8], list: impl Iterator<Item = Vec<u8>>) {
        for some in list.collect::<Vec<_>>().chunks(MAX_ELEMENTS_PER_MESSAGE) {
            self.message(kind, flags, &[set.to_vec(), nested(LIST_ELEMENTS, some)]);
        }
    }

    /// Appends a message. It requests no acknowledgment, because thousands would overflow the
    /// socket buffer and errors are reported anyway.
    fn message(&mut self, kind: u16, flags: u16, attributes: &[Vec<u8>]) {
        let body = [put_text(TABLE, self.table), attributes.concat()].concat();
        self.messages.extend(request(NFTABLES << 8 | kind, REQUEST | flags, 0, &body));
    }
}

/// Returns the attributes that declare an anonymous map.
fn declaration(id: u32, size: u32) -> [Vec<u8>; 9] {
    // `NFTA_SET_*`.
    let (name, flags, key_type, key_length, data_type, data_length, description, set_id, notes) = (2, 3, 4, 5, 6, 7, 9, 10, 13);
    let (anonymous, constant, map, description_size) = (1, 2, 8, 1);
    // The types and user data are used only by `nft` for listing. The user data declares keys in
    // host byte order and values in network byte order.
    let (integer, address) = (4, 7);
    let orders = [[0, 4].as_slice(), &1_u32.to_ne_bytes(), &[1, 4], &2_u32.to_ne_bytes()].concat();
    [
        put_text(name, ANONYMOUS_MAP_NAME),
        put_number(flags, anonymous | constant | map),
        put_number(key_type, integer),
        put_number(key_length, 4),
        put_number(data_type, address),
        put_number(data_length, 4),
        nested(description, &[put_number(description_size, size)]),
        put_number(set_id, id),
        attribute(notes, &orders),
    ]
}

#[cfg(test)]
mod tests;
