//! A merge join: looks up ascending keys in a sorted sequence with a single scan. Used in loops
//! over all nodes, where a search per key would dominate the cost of a pass.

use std::cmp::Ordering;

/// The unconsumed part of a sequence sorted by key.
pub(crate) struct MergeJoin<K, V, I> {
    next: Option<(K, V)>,
    rest: I,
}

impl<K: Ord, V, I: Iterator<Item = (K, V)>> MergeJoin<K, V, I> {
    pub(crate) fn new(mut pairs: I) -> Self {
        Self { next: pairs.next(), rest: pairs }
    }

    /// Returns the next value for `key`. Each value is returned once, and entries with smaller keys
    /// are discarded.
    pub(crate) fn get(&mut self, key: &K) -> Option<V> {
        loop {
            match self.next.as_ref()?.0.cmp(key) {
                Ordering::Less => self.next = self.rest.next(),
                Ordering::Equal => return std::mem::replace(&mut self.next, self.rest.next()).map(|(_, value)| value),
                Ordering::Greater => return None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn merge_join_matches_a_linear_search_for_every_key(pairs: BTreeSet<(u8, u8)>, keys: BTreeSet<u8>) {
            let mut walk = MergeJoin::new(pairs.iter().copied());
            for key in keys {
                let found: Vec<u8> = std::iter::from_fn(|| walk.get(&key)).collect();
                let expected: Vec<u8> = pairs.iter().filter(|(of, _)| *of == key).map(|(_, value)| *value).collect();
                prop_assert_eq!(found, expected);
            }
        }
    }
}
