//! The way from one table to another: the smallest transaction, so that a change of one service costs that service alone, and the turns
//! of the others (round robin) go on.

use super::{Key, Rule, Ruleset, Set, Value};

/// One transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// The table is replaced by its whole document.
    Whole,
    /// These steps, in their order. None when nothing changes.
    Steps(Vec<Step>),
}

/// One step of a transaction. Each begins with the name of its chain or set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Makes an empty chain.
    AddChain(String),
    /// Takes all rules out of a chain.
    FlushChain(String),
    /// Removes a chain with its rules.
    DeleteChain(String),
    /// Puts rules at the end of a chain.
    AddRules(String, Vec<Rule>),
    /// Puts elements into a set.
    AddElements(String, Vec<(Key, Option<Value>)>),
    /// Takes elements out of a set.
    DeleteElements(String, Vec<Key>),
}

impl Change {
    /// Whether there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        matches!(self, Self::Steps(steps) if steps.is_empty())
    }
}

/// What makes `new` of `old`. The whole document when what the hooks call differs.
#[must_use]
pub fn change(old: &Ruleset, new: &Ruleset) -> Change {
    let kinds = |rules: &Ruleset| rules.sets.iter().map(|(name, set)| (name.clone(), set.kind)).collect::<Vec<_>>();
    if old.table != new.table || old.base != new.base || kinds(old) != kinds(new) {
        return Change::Whole;
    }
    // What names a chain comes after the chain; what named a chain goes before it.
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
    /// Its elements that another one does not have, or has with another value.
    fn beyond<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (&'a Key, &'a Option<Value>)> {
        self.elements.iter().filter(|(key, value)| other.elements.get(key) != Some(value))
    }
}
