//! A pure model of a host's nftables table: the desired table, its text, and the changes from one
//! table to another.
//!
//! The daemon owns a single table and touches no other rules. `desired` builds the table from the
//! view, `change` computes the smallest transaction, and `draft` regenerates only the parts that
//! changed. A whole table is passed to `nft` as text, and an incremental change is sent to the
//! kernel as a netlink `batch`.

mod base;
pub(crate) mod batch;
pub mod change;
pub mod desired;
pub mod draft;
mod element;
mod rule;
mod tunnel;

use std::collections::BTreeMap;
use std::fmt::Write as _;

pub use crate::naming::{LINK_PREFIX, OVERLAY_PREFIX, PROBE_MAGIC};
pub use change::{RulesetChange, RulesetStep, change};
pub use desired::{PortForward, Redirects, RuleInputsRef, desired};
pub use draft::{RuleInputs, RulesetDraft};
pub use element::{ElementKey, ElementValue};
pub use rule::{Condition, DnatTarget, Rule, RuleAction, Selector};
pub use tunnel::PacketLimits;

/// An nftables table. The same inputs produce the same table, regardless of their order.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Ruleset {
    /// The table name.
    pub table: String,
    /// The text of the base chains, which depend only on the node's identity.
    pub base: String,
    /// The sets and maps, by name.
    pub sets: BTreeMap<String, Set>,
    /// The rules of the regular chains, by name.
    pub chains: BTreeMap<String, Vec<Rule>>,
}

/// A set or a map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Set {
    /// The declaration of the set or map.
    pub kind: SetKind,
    /// The elements. In a map, each has a value.
    pub elements: BTreeMap<ElementKey, Option<ElementValue>>,
}

/// The declaration of a set or a map.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SetKind {
    /// `set` or `map`.
    pub word: &'static str,
    /// The type declaration, starting with `type` or `typeof`.
    pub of: &'static str,
    /// Whether the keys are subnets.
    pub intervals: bool,
}

impl Ruleset {
    /// Returns the document for `nft -f` that replaces the table in one transaction.
    #[must_use]
    pub fn document(&self) -> String {
        let table = &self.table;
        let mut text = format!("table ip {table}\ndelete table ip {table}\n");
        if self.base.is_empty() && self.chains.is_empty() && self.sets.is_empty() {
            return text;
        }
        let _ = writeln!(text, "table ip {table} {{");
        for (name, set) in &self.sets {
            let _ = write!(text, "  {} {name} {{\n    {}\n", set.kind.word, set.kind.of);
            if set.kind.intervals {
                text.push_str("    flags interval\n");
            }
            if !set.elements.is_empty() {
                let _ = writeln!(text, "    elements = {{ {} }}", elements(&set.elements));
            }
            text.push_str("  }\n");
        }
        for (name, rules) in &self.chains {
            let _ = writeln!(text, "  chain {name} {{");
            for rule in rules {
                let _ = writeln!(text, "    {rule}");
            }
            text.push_str("  }\n");
        }
        text.push_str(&self.base);
        text.push_str("}\n");
        text
    }
}

/// Formats elements for `nft`, sorted by their text.
fn elements(elements: &BTreeMap<ElementKey, Option<ElementValue>>) -> String {
    let one = |(key, value): (&ElementKey, &Option<ElementValue>)| {
        value.as_ref().map_or_else(|| key.to_string(), |value| format!("{key} : {value}"))
    };
    let mut texts: Vec<String> = elements.iter().map(one).collect();
    texts.sort_unstable();
    texts.join(", ")
}

#[cfg(test)]
mod tests;
