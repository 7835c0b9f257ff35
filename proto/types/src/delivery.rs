//! How a node is told of one kind of thing: a whole set at the beginning of a session, then what changed.
//!
//! What is told is a pure function of the state. The dispatcher remembers what it sent, and sends what leads from there to what is wanted
//! now; the agent gathers the pieces and does the same to its own set. Who keeps it there, and whether on a disk, is each keeper's business.

use std::collections::BTreeMap;
use std::sync::Arc;

use itertools::{EitherOrBoth, Itertools as _};
use serde::{Deserialize, Serialize};

/// A thing that nodes are told of.
pub trait Delivered: Clone + Eq {
    /// What it is found by.
    type Key: Copy + Ord;

    /// Its key.
    fn key(&self) -> Self::Key;

    /// Takes in what came with the same key right behind it: the next part of a thing that is too large for one message.
    fn join(&mut self, part: &Self) {
        self.clone_from(part);
    }
}

/// What a node is to know, or has gathered.
pub type Items<T> = BTreeMap<<T as Delivered>::Key, Arc<T>>;

/// Old set to new set. `full` replaces the whole set by `put`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound(serialize = "T: Serialize, T::Key: Serialize", deserialize = "T: Deserialize<'de>, T::Key: Deserialize<'de>"))]
pub struct Delivery<T: Delivered> {
    /// Whether `put` is the whole set.
    pub full: bool,
    /// New or changed things.
    pub put: Vec<Arc<T>>,
    /// Things to forget.
    pub remove: Vec<T::Key>,
}

impl<T: Delivered> Default for Delivery<T> {
    fn default() -> Self {
        Self { full: false, put: Vec::new(), remove: Vec::new() }
    }
}

impl<T: Delivered> Delivery<T> {
    /// A whole set.
    #[must_use]
    pub fn whole(wanted: &Items<T>) -> Self {
        Self { full: true, put: wanted.values().cloned().collect(), remove: Vec::new() }
    }

    /// What takes the set `sent` to the set `wanted`.
    #[must_use]
    pub fn between(sent: &Items<T>, wanted: &Items<T>) -> Self {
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

    /// What to send next in a session that was sent `sent`. The first is a whole set, even when it is empty.
    #[must_use]
    pub fn next(sent: &mut Option<Items<T>>, wanted: Items<T>) -> Self {
        let next = sent.as_ref().map_or_else(|| Self::whole(&wanted), |sent| Self::between(sent, &wanted));
        *sent = Some(wanted);
        next
    }

    /// Whether it says nothing. An empty set that is whole says a lot.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.full && self.put.is_empty() && self.remove.is_empty()
    }

    /// Takes in a further piece. The whole delivery, when no more are to come.
    pub fn gather(&mut self, piece: Self, more: bool) -> Option<Self> {
        self.full |= piece.full;
        self.remove.extend(piece.remove);
        for item in piece.put {
            match self.put.last_mut() {
                Some(last) if last.key() == item.key() => Arc::make_mut(last).join(&item),
                Some(_) | None => self.put.push(item),
            }
        }
        (!more).then(|| std::mem::take(self))
    }

    /// Does to a set what it says.
    pub fn apply(&self, items: &mut Items<T>) {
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

    /// A thing and what it says.
    type Fact = (u8, u8);

    impl Delivered for Fact {
        type Key = u8;

        fn key(&self) -> u8 {
            self.0
        }
    }

    fn items() -> impl Strategy<Value = Items<Fact>> {
        let facts = proptest::collection::btree_map(0..6_u8, 0..3_u8, 0..6);
        facts.prop_map(|facts| facts.into_iter().map(|fact| (fact.0, Arc::new(fact))).collect())
    }

    proptest! {
        #[test]
        fn what_is_sent_leads_from_any_set_to_any_other(old in items(), new in items(), cut: prop::sample::Index) {
            let step = Delivery::between(&old, &new);
            let mut set = old.clone();
            step.apply(&mut set);
            prop_assert_eq!(&set, &new);
            prop_assert!(Delivery::between(&set, &new).is_empty());
            // Nothing is told that was known, and nothing both ways.
            prop_assert!(step.put.iter().all(|fact| old.get(&fact.0) != Some(fact) && !step.remove.contains(&fact.0)));
            prop_assert!(step.remove.iter().all(|key| old.contains_key(key)));

            let mut sent = None;
            let (whole, step) = (Delivery::next(&mut sent, old.clone()), Delivery::next(&mut sent, new.clone()));
            prop_assert!(whole.full && !whole.is_empty());
            let (first, rest) = step.put.split_at(cut.index(step.put.len() + 1));
            let mut gathered = Delivery::default();
            prop_assert_eq!(gathered.gather(Delivery { put: first.to_vec(), ..step.clone() }, true), None);
            let step = gathered.gather(Delivery { put: rest.to_vec(), ..Delivery::default() }, false).unwrap();
            let mut set = new.clone();
            whole.apply(&mut set);
            prop_assert_eq!(&set, &old);
            step.apply(&mut set);
            prop_assert_eq!(set, new);
        }
    }
}
