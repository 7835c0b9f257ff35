//! Splits changes into log entries, limited by count and by encoded size. It is used for changes
//! that are independent of each other: the leader's plans and node status reports, both in
//! production and in the simulator.

use cluster_types::limits::{CHANGES_PER_ENTRY, ENTRY_BYTES};
use cluster_types::{Change, ObjectKey};

use crate::stored::size;

/// The bytes reserved for an entry's other fields: request id, time, mode and list length.
const ENVELOPE: usize = 256;

/// Changes grouped into entries, in their original order.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Entries {
    /// The changes of each entry.
    pub entries: Vec<Vec<Change>>,
    /// Changes that are too large for any entry. All other changes are in `entries`.
    pub too_large: Vec<Change>,
}

impl Entries {
    /// Splits the changes into entries.
    #[must_use]
    pub fn of(changes: Vec<Change>) -> Self {
        let (mut cut, mut room) = (Self::default(), 0);
        for change in changes {
            let size = size(&change);
            if size > ENTRY_BYTES - ENVELOPE {
                cut.too_large.push(change);
                continue;
            }
            match cut.entries.last_mut().filter(|entry| size <= room && entry.len() < CHANGES_PER_ENTRY) {
                Some(entry) => {
                    entry.push(change);
                    room -= size;
                }
                None => {
                    cut.entries.push(vec![change]);
                    room = ENTRY_BYTES - ENVELOPE - size;
                }
            }
        }
        cut
    }

    /// Returns the object keys of the changes that are too large for an entry.
    pub fn refused(&self) -> impl Iterator<Item = ObjectKey> {
        self.too_large.iter().map(Change::key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_types::{Entry, EntryMode, RequestId, TaskId, TaskStep, Timestamp};
    use proptest::prelude::*;

    fn explain(bytes: usize) -> Change {
        Change::Task(TaskId::from_bits(1), TaskStep::Explain("x".repeat(bytes)))
    }

    fn written(changes: &[Change]) -> usize {
        let (request, at) = (RequestId::from_bits(u128::MAX), Timestamp(u64::MAX));
        size(&Entry { request, at, mode: EntryMode::Each, changes: changes.to_vec() })
    }

    #[test]
    fn thousands_of_long_reasons_are_cut_by_their_bytes_and_many_small_changes_by_their_number() {
        let long = Entries::of(vec![explain(600); 5_000]);
        assert!(long.entries.len() > 2 && long.entries.iter().all(|entry| written(entry) <= ENTRY_BYTES));
        let small = Entries::of(vec![explain(1); 5_000]);
        assert_eq!(small.entries.iter().map(Vec::len).collect::<Vec<_>>(), [2_000, 2_000, 1_000]);
        assert_eq!(Entries::of(Vec::new()), Entries::default());
    }

    #[test]
    fn a_change_that_is_too_large_is_left_out_alone() {
        let cut = Entries::of(vec![explain(1), explain(ENTRY_BYTES), explain(2)]);
        assert_eq!(cut.entries, [vec![explain(1), explain(2)]]);
        assert_eq!(cut.refused().collect::<Vec<_>>(), [ObjectKey::Task(TaskId::from_bits(1))]);
    }

    proptest! {
        #[test]
        fn nothing_is_lost_and_every_entry_fits(sizes in proptest::collection::vec(prop_oneof![0_usize..100, 300_000_usize..1_100_000], 0..12)) {
            let changes: Vec<Change> = sizes.into_iter().map(explain).collect();
            let cut = Entries::of(changes.clone());
            prop_assert!(cut.entries.iter().all(|entry| !entry.is_empty() && written(entry) <= ENTRY_BYTES));
            let (large, rest): (Vec<_>, Vec<_>) = changes.into_iter().partition(|change| size(change) > ENTRY_BYTES - ENVELOPE);
            prop_assert_eq!((cut.entries.concat(), cut.too_large), (rest, large));
        }
    }
}
