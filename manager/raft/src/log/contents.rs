//! The in-memory contents of the log: the vote, the commit and purge markers, and the unpurged
//! entries. Recovery builds them from records, and the store keeps them up to date.
//!
//! This module is pure: the same records in the same order produce the same contents.

use std::collections::VecDeque;
use std::ops::{Bound, RangeBounds};

use super::record::Record;
use crate::types::{LogEntry, LogId, Vote, entry_size};

/// The contents of a log.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct LogContents {
    /// The latest vote.
    pub vote: Option<Vote>,
    /// Entries up to this one are known to be committed.
    pub committed: Option<LogId>,
    /// The last entry that was purged.
    pub purged: Option<LogId>,
    /// The contiguous entries after `purged`.
    entries: VecDeque<LogEntry>,
    /// The approximate size of the entries in bytes.
    bytes: usize,
}

impl LogContents {
    /// Applies one record.
    pub fn apply(&mut self, record: Record) {
        match record {
            Record::Entry(entry) => self.append(entry),
            Record::Vote(vote) => self.vote = Some(vote),
            Record::Truncate(after) => self.truncate(after.map_or(0, |id| id.index + 1)),
            Record::Purge(upto) => self.purge(upto),
            Record::Committed(upto) => self.committed = Some(upto),
        }
    }

    /// Returns the id of the last entry, even if it was purged.
    #[must_use]
    pub fn last(&self) -> Option<LogId> {
        self.entries.back().map(|entry| entry.log_id).or(self.purged)
    }

    /// Returns the approximate size of the entries in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the entries whose index is in `range`.
    pub fn range(&self, range: &impl RangeBounds<u64>) -> impl Iterator<Item = &LogEntry> {
        let first = self.first();
        let place = |index: u64| usize::try_from(index.saturating_sub(first)).unwrap_or(usize::MAX).min(self.entries.len());
        let from = match range.start_bound() {
            Bound::Included(index) => place(*index),
            Bound::Excluded(index) => place(index.saturating_add(1)),
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(index) => place(index.saturating_add(1)),
            Bound::Excluded(index) => place(*index),
            Bound::Unbounded => self.entries.len(),
        };
        self.entries.range(from..to.max(from))
    }

    /// Returns the index of the first entry, or the next index if there are no entries.
    fn first(&self) -> u64 {
        self.entries.front().map_or_else(|| self.purged.map_or(0, |id| id.index + 1), |entry| entry.log_id.index)
    }

    /// Appends an entry, replacing any entries at or after its index. An exact duplicate is ignored
    /// instead: re-encryption writes existing entries again, and must not truncate the log.
    fn append(&mut self, entry: LogEntry) {
        let index = entry.log_id.index;
        if self.range(&(index..=index)).any(|known| known.log_id == entry.log_id) {
            return;
        }
        self.truncate(index);
        self.bytes += entry_size(&entry);
        self.entries.push_back(entry);
    }

    /// Removes the entries at index `from` and later.
    fn truncate(&mut self, from: u64) {
        while let Some(entry) = self.entries.pop_back_if(|entry| entry.log_id.index >= from) {
            self.bytes -= entry_size(&entry);
        }
    }

    fn purge(&mut self, upto: LogId) {
        while let Some(entry) = self.entries.pop_front_if(|entry| entry.log_id.index <= upto.index) {
            self.bytes -= entry_size(&entry);
        }
        self.purged = self.purged.max(Some(upto));
    }
}
