//! A manager's simulated Raft log. A prefix of its entries is synced and survives a power loss.

use std::sync::Arc;

use cluster_seeds::SeededRng;
use cluster_types::Entry;

/// An entry with the term in which it was appended. `None` is the no-op entry of a new leader.
#[derive(Debug)]
pub(crate) struct LogEntry {
    pub(crate) term: u64,
    pub(crate) entry: Option<Entry>,
}

/// The log entries after `base`. Entries up to `base` are in the snapshot.
#[derive(Debug, Default)]
pub(crate) struct Log {
    base: u64,
    base_term: u64,
    entries: Vec<Arc<LogEntry>>,
    synced: u64,
    /// The number of truncations. A sync that started before a truncation does not cover the
    /// entries appended after it.
    epoch: u64,
}

impl Log {
    pub(crate) fn base(&self) -> u64 {
        self.base
    }

    pub(crate) fn last(&self) -> u64 {
        self.base + self.entries.len() as u64
    }

    pub(crate) fn last_term(&self) -> u64 {
        self.entries.last().map_or(self.base_term, |last| last.term)
    }

    pub(crate) fn synced(&self) -> u64 {
        self.synced
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.epoch
    }

    pub(crate) fn get(&self, index: u64) -> Option<&Arc<LogEntry>> {
        let place = index.checked_sub(self.base + 1)?;
        self.entries.get(usize::try_from(place).ok()?)
    }

    /// Returns the term of an entry, or `None` if it was compacted or does not exist yet.
    pub(crate) fn term_at(&self, index: u64) -> Option<u64> {
        if index == self.base { Some(self.base_term) } else { self.get(index).map(|logged| logged.term) }
    }

    /// Returns up to `most` entries after `index`.
    pub(crate) fn after(&self, index: u64, most: usize) -> Vec<Arc<LogEntry>> {
        let skip = usize::try_from(index.saturating_sub(self.base)).unwrap_or(usize::MAX);
        self.entries.iter().skip(skip).take(most).cloned().collect()
    }

    pub(crate) fn append(&mut self, logged: Arc<LogEntry>) -> u64 {
        self.entries.push(logged);
        self.last()
    }

    /// Removes the entries from index `from` on.
    pub(crate) fn truncate(&mut self, from: u64) {
        let keep = usize::try_from(from.saturating_sub(self.base + 1)).unwrap_or(0);
        self.entries.truncate(keep);
        self.synced = self.synced.min(self.last());
        self.epoch += 1;
    }

    /// Marks the entries up to `upto` as synced, unless the log was truncated after the sync
    /// started.
    pub(crate) fn note_synced(&mut self, epoch: u64, upto: u64) {
        if epoch == self.epoch {
            self.synced = self.synced.max(upto.min(self.last()));
        }
    }

    /// Removes the entries up to `upto`, which are now in a snapshot.
    pub(crate) fn compact(&mut self, upto: u64) {
        let Some(term) = self.term_at(upto) else { return };
        let gone = usize::try_from(upto - self.base).unwrap_or(0);
        self.entries.drain(..gone);
        (self.base, self.base_term) = (upto, term);
        self.synced = self.synced.max(upto);
    }

    /// Replaces the whole log with a snapshot.
    pub(crate) fn reset(&mut self, index: u64, term: u64) {
        *self = Self { base: index, base_term: term, entries: Vec::new(), synced: index, epoch: self.epoch + 1 };
    }

    /// Simulates a power loss, which a random prefix of the unsynced entries survives. Returns
    /// whether any entry was lost.
    pub(crate) fn crash(&mut self, chance: &mut SeededRng) -> bool {
        let unsynced = self.last() - self.synced;
        let survive = chance.below(unsynced + 1);
        self.truncate(self.synced + survive + 1);
        self.synced = self.last();
        survive < unsynced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(terms: &[u64]) -> Log {
        let mut log = Log::default();
        for term in terms {
            log.append(Arc::new(LogEntry { term: *term, entry: None }));
        }
        log
    }

    #[test]
    fn synced_entries_survive_a_crash() {
        for seed in 0..20 {
            let mut log = log(&[1, 1, 2, 2]);
            log.note_synced(log.epoch(), 2);
            log.crash(&mut SeededRng::new(seed, 0));
            assert!((2..=4).contains(&log.last()) && log.synced() == log.last());
        }
    }

    #[test]
    fn a_sync_from_before_a_truncation_is_ignored() {
        let mut log = log(&[1, 1, 1]);
        let epoch = log.epoch();
        log.truncate(2);
        log.append(Arc::new(LogEntry { term: 2, entry: None }));
        log.note_synced(epoch, 3);
        assert_eq!((log.last(), log.synced(), log.term_at(2)), (2, 0, Some(2)));
    }

    #[test]
    fn compaction_replaces_the_log_prefix_with_a_snapshot() {
        let mut log = log(&[1, 2, 3]);
        log.compact(2);
        assert_eq!((log.base(), log.last(), log.term_at(2), log.term_at(1)), (2, 3, Some(2), None));
        assert_eq!(log.after(2, 9).len(), 1);
    }
}
