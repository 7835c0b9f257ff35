//! Splits changes into log entries, limited by count and by encoded size. It is used for changes
//! that are independent of each other: the leader's plans and node status reports, both in
//! production and in the simulator.

use cluster_types::limits::{MAX_CHANGES_PER_ENTRY, MAX_ENTRY_BYTES};
use cluster_types::{Change, ObjectKey};

use crate::codec::encoded_size;

/// The bytes reserved for an entry's other fields: request id, time, mode and list length.
const ENTRY_OVERHEAD_BYTES: usize = 256;

/// Changes grouped into entries, in their original order.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct EntryBatches {
    /// The changes of each entry.
    pub entries: Vec<Vec<Change>>,
    /// Changes that are too large for any entry. All other changes are in `entries`.
    pub too_large: Vec<Change>,
}

impl EntryBatches {
    /// Splits the changes into entries.
    #[must_use]
    pub fn split(changes: Vec<Change>) -> Self {
        let (mut cut, mut room) = (Self::default(), 0);
        for change in changes {
            let size = encoded_size(&change);
            if size > MAX_ENTRY_BYTES - ENTRY_OVERHEAD_BYTES {
                cut.too_large.push(change);
                continue;
            }
            match cut.entries.last_mut().filter(|entry| size <= room && entry.len() < MAX_CHANGES_PER_ENTRY) {
                Some(entry) => {
                    entry.push(change);
                    room -= size;
                }
                None => {
                    cut.entries.push(vec![change]);
                    room = MAX_ENTRY_BYTES - ENTRY_OVERHEAD_BYTES - size;
                }
            }
        }
        cut
    }

    /// Returns the object keys of the changes that are too large for an entry.
    pub fn oversized_keys(&self) -> impl Iterator<Item = ObjectKey> {
        self.too_large.iter().map(Change::key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_types::{Entry, EntryMode, RequestId, TaskId, TaskStep, Timestamp};
    use proptest::prelude::*;

    fn explain(bytes: usize) -> Change {
        Change::Task(TaskId::from_bits(1), TaskStep::Explain("x".repeat(bytes).into()))
    }

    fn written(changes: &[Change]) -> usize {
        let (request, at) = (RequestId::from_bits(u128::MAX), Timestamp(u64::MAX));
        encoded_size(&Entry { request, at, mode: EntryMode::Each, changes: changes.to_vec() })
    }

    #[test]
    fn large_changes_are_split_by_size_and_small_changes_by_count() {
        let long = EntryBatches::split(vec![explain(600); 5_000]);
        assert!(long.entries.len() > 2 && long.entries.iter().all(|entry| written(entry) <= MAX_ENTRY_BYTES));
        let small = EntryBatches::split(vec![explain(1); 5_000]);
        assert_eq!(small.entries.iter().map(Vec::len).collect::<Vec<_>>(), [2_000, 2_000, 1_000]);
        assert_eq!(EntryBatches::split(Vec::new()), EntryBatches::default());
    }

    #[test]
    fn an_oversized_change_is_skipped_and_the_others_are_kept() {
        let cut = EntryBatches::split(vec![explain(1), explain(MAX_ENTRY_BYTES), explain(2)]);
        assert_eq!(cut.entries, [vec![explain(1), explain(2)]]);
        assert_eq!(cut.oversized_keys().collect::<Vec<_>>(), [ObjectKey::Task(TaskId::from_bits(1))]);
    }

    proptest! {
        #[test]
        fn splitting_loses_no_change_and_every_entry_fits_the_size_limit(sizes in proptest::collection::vec(prop_oneof![0_usize..100, 300_000_usize..1_100_000], 0..12)) {
            let changes: Vec<Change> = sizes.into_iter().map(explain).collect();
            let cut = EntryBatches::split(changes.clone());
            prop_assert!(cut.entries.iter().all(|entry| !entry.is_empty() && written(entry) <= MAX_ENTRY_BYTES));
            let (large, rest): (Vec<_>, Vec<_>) = changes.into_iter().partition(|change| encoded_size(change) > MAX_ENTRY_BYTES - ENTRY_OVERHEAD_BYTES);
            prop_assert_eq!((cut.entries.concat(), cut.too_large), (rest, large));
        }
    }
}
