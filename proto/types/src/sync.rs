//! Synchronizes a set of items to a node: the full set at the start of a session, then deltas.
//!
//! The desired set is a pure function of the replicated state. The dispatcher remembers the set
//! that it last sent and sends the difference. The agent reassembles the chunks and applies the
//! result to its own copy. Each consumer decides whether to persist that copy.

use std::collections::BTreeMap;
use std::sync::Arc;

use itertools::{EitherOrBoth, Itertools as _};
use serde::{Deserialize, Serialize};

/// An item that is synchronized to nodes.
pub trait SyncItem: Clone + Eq {
    /// The type that identifies an item.
    type Key: Copy + Ord;

    /// Returns the item's key.
    fn key(&self) -> Self::Key;

    /// Merges the next chunk of an item that was too large for one message. Chunks of one item
    /// arrive consecutively and have the same key.
    fn append_chunk(&mut self, part: &Self) {
        self.clone_from(part);
    }
}

/// A set of items, indexed by key.
pub type SyncSet<T> = BTreeMap<<T as SyncItem>::Key, Arc<T>>;

/// An update that turns one set into another. If `full` is set, `put` replaces the whole set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound(serialize = "T: Serialize, T::Key: Serialize", deserialize = "T: Deserialize<'de>, T::Key: Deserialize<'de>"))]
pub struct SyncUpdate<T: SyncItem> {
    /// Whether `put` is the whole set.
    pub full: bool,
    /// The added or changed items.
    pub put: Vec<Arc<T>>,
    /// The keys of the removed items.
    pub remove: Vec<T::Key>,
}

impl<T: SyncItem> Default for SyncUpdate<T> {
    fn default() -> Self {
        Self { full: false, put: Vec::new(), remove: Vec::new() }
    }
}

impl<T: SyncItem> SyncUpdate<T> {
    /// Creates an update that contains the full set.
    #[must_use]
    pub fn full(wanted: &SyncSet<T>) -> Self {
        Self { full: true, put: wanted.values().cloned().collect(), remove: Vec::new() }
    }

    /// Computes the update that turns `sent` into `wanted`.
    #[must_use]
    pub fn between(sent: &SyncSet<T>, wanted: &SyncSet<T>) -> Self {
        let mut delivery = Self::default();
        for pair in sent.iter().merge_join_by(wanted, |(had, _), (key, _)| had.cmp(key)) {
            match pair {
                EitherOrBoth::Both((_, had), (_, item)) if had == item => {}
                EitherOrBoth::Both(_, (_, item)) | EitherOrBoth::Right((_, item)) => delivery.put.push(Arc::clone(item)),
                EitherOrBoth::Left((key, _)) => delivery.remove.push(*key),
            }
        }
        delivery
    }

    /// Returns the next update of a session and records `wanted` in `sent`. The first update is a
    /// full set, even if that set is empty.
    #[must_use]
    pub fn next(sent: &mut Option<SyncSet<T>>, wanted: SyncSet<T>) -> Self {
        let next = sent.as_ref().map_or_else(|| Self::full(&wanted), |sent| Self::between(sent, &wanted));
        *sent = Some(wanted);
        next
    }

    /// Returns whether the update changes nothing. A full update is never empty, because it clears
    /// the set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.full && self.put.is_empty() && self.remove.is_empty()
    }

    /// Adds a chunk, and returns the complete update if `more` is false.
    pub fn accumulate(&mut self, piece: Self, more: bool) -> Option<Self> {
        self.full |= piece.full;
        self.remove.extend(piece.remove);
        for item in piece.put {
            match self.put.last_mut() {
                Some(last) if last.key() == item.key() => Arc::make_mut(last).append_chunk(&item),
                Some(_) | None => self.put.push(item),
            }
        }
        (!more).then(|| std::mem::take(self))
    }

    /// Applies the update to `items`.
    pub fn apply(&self, items: &mut SyncSet<T>) {
        if self.full {
            items.clear();
        }
        self.remove.iter().for_each(|key| drop(items.remove(key)));
        items.extend(self.put.iter().map(|item| (item.key(), Arc::clone(item))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// A key and its value.
    type Fact = (u8, u8);

    impl SyncItem for Fact {
        type Key = u8;

        fn key(&self) -> u8 {
            self.0
        }
    }

    fn items() -> impl Strategy<Value = SyncSet<Fact>> {
        let facts = proptest::collection::btree_map(0..6_u8, 0..3_u8, 0..6);
        facts.prop_map(|facts| facts.into_iter().map(|fact| (fact.0, Arc::new(fact))).collect())
    }

    proptest! {
        #[test]
        fn an_update_turns_any_set_into_any_other(old in items(), new in items(), cut: prop::sample::Index) {
            let step = SyncUpdate::between(&old, &new);
            let mut set = old.clone();
            step.apply(&mut set);
            prop_assert_eq!(&set, &new);
            prop_assert!(SyncUpdate::between(&set, &new).is_empty());
            // Unchanged items are not sent, and no key is both added and removed.
            prop_assert!(step.put.iter().all(|fact| old.get(&fact.0) != Some(fact) && !step.remove.contains(&fact.0)));
            prop_assert!(step.remove.iter().all(|key| old.contains_key(key)));

            let mut sent = None;
            let (whole, step) = (SyncUpdate::next(&mut sent, old.clone()), SyncUpdate::next(&mut sent, new.clone()));
            prop_assert!(whole.full && !whole.is_empty());
            let (first, rest) = step.put.split_at(cut.index(step.put.len() + 1));
            let mut gathered = SyncUpdate::default();
            prop_assert_eq!(gathered.accumulate(SyncUpdate { put: first.to_vec(), ..step.clone() }, true), None);
            let step = gathered.accumulate(SyncUpdate { put: rest.to_vec(), ..SyncUpdate::default() }, false).unwrap();
            let mut set = new.clone();
            whole.apply(&mut set);
            prop_assert_eq!(&set, &old);
            step.apply(&mut set);
            prop_assert_eq!(set, new);
        }
    }
}
