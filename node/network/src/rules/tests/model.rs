//! A model of the kernel's chains, sets and elements that rejects the same operations as the real
//! kernel.

use crate::rules::{ElementKey, ElementValue, RuleAction, Ruleset, RulesetChange, RulesetStep};

/// Returns the table after a transaction.
pub(in crate::rules) fn apply(old: &Ruleset, change: &RulesetChange) -> Result<Ruleset, String> {
    let RulesetChange::Steps(steps) = change else { return Err("the whole document".to_owned()) };
    let mut rules = old.clone();
    for one in steps {
        step(&mut rules, one).map_err(|error| format!("{error}: {one:?}"))?;
    }
    Ok(rules)
}

fn step(rules: &mut Ruleset, step: &RulesetStep) -> Result<(), &'static str> {
    match step {
        RulesetStep::AddChain(name) => rules.chains.insert(name.clone(), Vec::new()).map_or(Ok(()), |_| Err("chain already exists")),
        RulesetStep::FlushChain(name) => rules.chains.get_mut(name).map(Vec::clear).ok_or("no such chain"),
        RulesetStep::AddRules(name, more) => rules.chains.get_mut(name).map(|chain| chain.extend(more.clone())).ok_or("no such chain"),
        RulesetStep::DeleteChain(name) if is_named(rules, name) => Err("in use"),
        RulesetStep::DeleteChain(name) => rules.chains.remove(name).map(drop).ok_or("no such chain"),
        RulesetStep::AddElements(name, come) => come.iter().try_for_each(|(key, value)| add(rules, name, *key, value.clone())),
        RulesetStep::DeleteElements(name, gone) => {
            let set = rules.sets.get_mut(name).ok_or("no such set")?;
            gone.iter().try_for_each(|key| set.elements.remove(key).map(drop).ok_or("no such element"))
        }
    }
}

fn is_named(rules: &Ruleset, chain: &str) -> bool {
    rules.chains.values().flatten().any(|rule| rule.then == RuleAction::Jump(chain.to_owned()))
        || rules.sets.values().flat_map(|set| set.elements.values().flatten()).any(|value| *value == ElementValue::Goto(chain.to_owned()))
}

fn add(rules: &mut Ruleset, set: &str, key: ElementKey, value: Option<ElementValue>) -> Result<(), &'static str> {
    if matches!(&value, Some(ElementValue::Goto(chain)) if !rules.chains.contains_key(chain)) {
        return Err("no such chain");
    }
    rules.sets.get_mut(set).ok_or("no such set")?.elements.insert(key, value).map_or(Ok(()), |_| Err("element already exists"))
}
