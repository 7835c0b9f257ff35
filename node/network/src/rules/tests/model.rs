//! A model of the kernel's chains, sets and elements that rejects the same operations as the real
//! kernel.

use crate::rules::{Change, Key, Ruleset, Step, Value};

/// Returns the table after a transaction.
pub(in crate::rules) fn apply(old: &Ruleset, change: &Change) -> Result<Ruleset, String> {
    let Change::Steps(steps) = change else { return Err("the whole document".to_owned()) };
    let mut rules = old.clone();
    for one in steps {
        step(&mut rules, one).map_err(|error| format!("{error}: {one:?}"))?;
    }
    Ok(rules)
}

fn step(rules: &mut Ruleset, step: &Step) -> Result<(), &'static str> {
    match step {
        Step::AddChain(name) => rules.chains.insert(name.clone(), Vec::new()).map_or(Ok(()), |_| Err("chain already exists")),
        Step::FlushChain(name) => rules.chains.get_mut(name).map(Vec::clear).ok_or("no such chain"),
        Step::AddRules(name, more) => rules.chains.get_mut(name).map(|chain| chain.extend(more.clone())).ok_or("no such chain"),
        Step::DeleteChain(name) if is_named(rules, name) => Err("in use"),
        Step::DeleteChain(name) => rules.chains.remove(name).map(drop).ok_or("no such chain"),
        Step::AddElements(name, come) => come.iter().try_for_each(|(key, value)| add(rules, name, *key, value.clone())),
        Step::DeleteElements(name, gone) => {
            let set = rules.sets.get_mut(name).ok_or("no such set")?;
            gone.iter().try_for_each(|key| set.elements.remove(key).map(drop).ok_or("no such element"))
        }
    }
}

fn is_named(rules: &Ruleset, chain: &str) -> bool {
    rules.sets.values().flat_map(|set| set.elements.values().flatten()).any(|value| *value == Value::Goto(chain.to_owned()))
}

fn add(rules: &mut Ruleset, set: &str, key: Key, value: Option<Value>) -> Result<(), &'static str> {
    if matches!(&value, Some(Value::Goto(chain)) if !rules.chains.contains_key(chain)) {
        return Err("no such chain");
    }
    rules.sets.get_mut(set).ok_or("no such set")?.elements.insert(key, value).map_or(Ok(()), |_| Err("element already exists"))
}
