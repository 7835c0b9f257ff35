//! Computes the smallest transaction that turns one table into another. A change to one service
//! then touches only that service's rules, and the round-robin counters of the others are
//! preserved.

use super::{ElementKey, ElementValue, Rule, Ruleset, Set};

/// One nftables transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RulesetChange {
    /// Replace the table with its whole document.
    Whole,
    /// Apply these steps in order. The list is empty if nothing changes.
    Steps(Vec<RulesetStep>),
}

/// One step of a transaction. The first field is the name of the chain or set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RulesetStep {
    /// Creates an empty chain.
    AddChain(String),
    /// Removes all rules from a chain.
    FlushChain(String),
    /// Removes a chain and its rules.
    DeleteChain(String),
    /// Appends rules to a chain.
    AddRules(String, Vec<Rule>),
    /// Adds elements to a set.
    AddElements(String, Vec<(ElementKey, Option<ElementValue>)>),
    /// Removes elements from a set.
    DeleteElements(String, Vec<ElementKey>),
}

impl RulesetChange {
    /// Returns whether there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        matches!(self, Self::Steps(steps) if steps.is_empty())
    }
}

/// Returns the change from `old` to `new`. The whole table is replaced if the base chains or the
/// set declarations differ.
#[must_use]
pub fn change(old: &Ruleset, new: &Ruleset) -> RulesetChange {
    let kinds = |rules: &Ruleset| rules.sets.iter().map(|(name, set)| (name.clone(), set.kind)).collect::<Vec<_>>();
    if old.table != new.table || old.base != new.base || kinds(old) != kinds(new) {
        return RulesetChange::Whole;
    }
    // A chain must be created before the elements that refer to it, and deleted after them. The name of a
    // chain sorts before the names of the chains that jump to it.
    let mut steps = chains(old, new);
    for ((name, set), had) in new.sets.iter().zip(old.sets.values()) {
        steps.extend(elements(name, had, set));
    }
    steps.extend(old.chains.keys().rev().filter(|name| !new.chains.contains_key(*name)).cloned().map(RulesetStep::DeleteChain));
    RulesetChange::Steps(steps)
}

fn chains(old: &Ruleset, new: &Ruleset) -> Vec<RulesetStep> {
    let mut steps = Vec::new();
    for (name, rules) in &new.chains {
        let emptied = match old.chains.get(name) {
            Some(had) if had == rules => continue,
            Some(_) => RulesetStep::FlushChain(name.clone()),
            None => RulesetStep::AddChain(name.clone()),
        };
        steps.extend([emptied, RulesetStep::AddRules(name.clone(), rules.clone())]);
    }
    steps
}

fn elements(name: &str, old: &Set, new: &Set) -> impl Iterator<Item = RulesetStep> {
    let gone: Vec<_> = old.difference(new).map(|(key, _)| *key).collect();
    let come: Vec<_> = new.difference(old).map(|(key, value)| (*key, value.clone())).collect();
    let delete = (!gone.is_empty()).then(|| RulesetStep::DeleteElements(name.to_owned(), gone));
    let add = (!come.is_empty()).then(|| RulesetStep::AddElements(name.to_owned(), come));
    delete.into_iter().chain(add)
}

impl Set {
    /// Returns the elements that `other` lacks or has with a different value.
    fn difference<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (&'a ElementKey, &'a Option<ElementValue>)> {
        self.elements.iter().filter(|(key, value)| other.elements.get(key) != Some(value))
    }
}
