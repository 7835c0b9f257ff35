//! Computes the smallest transaction that turns one table into another. A change to one service
//! then touches only that service's rules, and the round-robin counters of the others are
//! preserved.

use super::{Key, Rule, Ruleset, Set, Value};

/// One nftables transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Replace the table with its whole document.
    Whole,
    /// Apply these steps in order. The list is empty if nothing changes.
    Steps(Vec<Step>),
}

/// One step of a transaction. The first field is the name of the chain or set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Creates an empty chain.
    AddChain(String),
    /// Removes all rules from a chain.
    FlushChain(String),
    /// Removes a chain and its rules.
    DeleteChain(String),
    /// Appends rules to a chain.
    AddRules(String, Vec<Rule>),
    /// Adds elements to a set.
    AddElements(String, Vec<(Key, Option<Value>)>),
    /// Removes elements from a set.
    DeleteElements(String, Vec<Key>),
}

impl Change {
    /// Returns whether there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        matches!(self, Self::Steps(steps) if steps.is_empty())
    }
}

/// Returns the change from `old` to `new`. The whole table is replaced if the base chains or the
/// set declarations differ.
#[must_use]
pub fn change(old: &Ruleset, new: &Ruleset) -> Change {
    let kinds = |rules: &Ruleset| rules.sets.iter().map(|(name, set)| (name.clone(), set.kind)).collect::<Vec<_>>();
    if old.table != new.table || old.base != new.base || kinds(old) != kinds(new) {
        return Change::Whole;
    }
    // A chain must be created before the elements that refer to it, and deleted after them.
    let mut steps = chains(old, new);
    for ((name, set), had) in new.sets.iter().zip(old.sets.values()) {
        steps.extend(elements(name, had, set));
    }
    steps.extend(old.chains.keys().filter(|name| !new.chains.contains_key(*name)).cloned().map(Step::DeleteChain));
    Change::Steps(steps)
}

fn chains(old: &Ruleset, new: &Ruleset) -> Vec<Step> {
    let mut steps = Vec::new();
    for (name, rules) in &new.chains {
        let emptied = match old.chains.get(name) {
            Some(had) if had == rules => continue,
            Some(_) => Step::FlushChain(name.clone()),
            None => Step::AddChain(name.clone()),
        };
        steps.extend([emptied, Step::AddRules(name.clone(), rules.clone())]);
    }
    steps
}

fn elements(name: &str, old: &Set, new: &Set) -> impl Iterator<Item = Step> {
    let gone: Vec<_> = old.beyond(new).map(|(key, _)| *key).collect();
    let come: Vec<_> = new.beyond(old).map(|(key, value)| (*key, value.clone())).collect();
    let delete = (!gone.is_empty()).then(|| Step::DeleteElements(name.to_owned(), gone));
    let add = (!come.is_empty()).then(|| Step::AddElements(name.to_owned(), come));
    delete.into_iter().chain(add)
}

impl Set {
    /// Returns the elements that `other` lacks or has with a different value.
    fn beyond<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (&'a Key, &'a Option<Value>)> {
        self.elements.iter().filter(|(key, value)| other.elements.get(key) != Some(value))
    }
}
