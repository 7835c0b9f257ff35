//! A golden test of a small host's table, and property tests of changes against a model.
//! `batch/tests.rs` tests changes against a real kernel.

mod golden;
pub(super) mod model;
pub(super) mod strategies;

use proptest::prelude::*;

use super::*;

proptest! {
    #[test]
    fn applying_the_change_to_the_old_ruleset_yields_the_new_one(old in strategies::rules(), new in strategies::rules()) {
        prop_assert!(change(&old, &old).is_empty());
        prop_assert_eq!(model::apply(&old, &change(&old, &new)), Ok(new));
    }

    #[test]
    fn filling_one_set_takes_at_most_one_step(rules in strategies::rules()) {
        let mut less = rules.clone();
        if let Some(set) = less.sets.get_mut("hairpin") {
            set.elements.clear();
        }
        let way = change(&less, &rules);
        prop_assert!(matches!(&way, RulesetChange::Steps(steps) if steps.len() <= 1), "{way:?}");
    }

    #[test]
    fn a_ruleset_built_from_an_empty_table_has_no_dangling_references(rules in strategies::rules()) {
        let empty = Ruleset { base: rules.base.clone(), table: rules.table.clone(), chains: BTreeMap::new(), sets: rules.sets.iter()
            .map(|(name, set)| (name.clone(), Set { kind: set.kind, elements: BTreeMap::new() })).collect() };
        prop_assert_eq!(model::apply(&empty, &change(&empty, &rules)), Ok(rules));
    }
}
