//! A golden test of a small host's table, and property tests of changes against a model.
//! `batch/tests.rs` tests changes against a real kernel.

mod golden;
pub(super) mod model;
pub(super) mod strategies;

use proptest::prelude::*;

use super::*;

proptest! {
    #[test]
    fn old_and_change_make_new(old in strategies::rules(), new in strategies::rules()) {
        prop_assert!(change(&old, &old).is_empty());
        prop_assert_eq!(model::apply(&old, &change(&old, &new)), Ok(new));
    }

    #[test]
    fn a_change_is_no_longer_than_the_whole(rules in strategies::rules()) {
        let mut less = rules.clone();
        if let Some(set) = less.sets.get_mut("hairpin") {
            set.elements.clear();
        }
        let way = change(&less, &rules);
        prop_assert!(matches!(&way, RulesetChange::Steps(steps) if steps.len() <= 1), "{way:?}");
    }

    #[test]
    fn a_table_does_not_name_what_it_does_not_have(rules in strategies::rules()) {
        let empty = Ruleset { base: rules.base.clone(), table: rules.table.clone(), chains: BTreeMap::new(), sets: rules.sets.iter()
            .map(|(name, set)| (name.clone(), Set { kind: set.kind, elements: BTreeMap::new() })).collect() };
        prop_assert_eq!(model::apply(&empty, &change(&empty, &rules)), Ok(rules));
    }
}
