//! The history of usage and events, which each manager keeps in bounded files outside the Raft log.
//!
//! All data is in *journals* of immutable records that are keyed by time. There is one journal for
//! each resolution of the usage, and one for events. Managers copy the records that they lack from
//! each other, in any order. [`Sampler`] is pure, and the methods of [`History`] block.

mod events;
mod frame;
mod journal;
mod outline;
mod sampler;
mod segment;
mod series;

use std::io;
use std::path::{Path, PathBuf};

use cluster_api::pb;
use cluster_types::Timestamp;
use parking_lot::Mutex;

pub use self::events::AUTHOR_ATTRIBUTE;
pub use self::frame::Frame;
use self::journal::{Journal, Layout};
pub use self::sampler::Sampler;
pub use self::series::SAMPLE_INTERVAL_MS;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;

/// The journals of the usage, the finest resolution first.
const USAGE: [Layout; 3] = [
    Layout { name: "usage-10s", segment_ms: 15 * MINUTE_MS, retention_ms: 6 * HOUR_MS },
    Layout { name: "usage-1m", segment_ms: 4 * HOUR_MS, retention_ms: 7 * DAY_MS },
    Layout { name: "usage-1h", segment_ms: 7 * DAY_MS, retention_ms: 400 * DAY_MS },
];
const EVENTS: Layout = Layout { name: "events", segment_ms: 6 * HOUR_MS, retention_ms: 90 * DAY_MS };

/// The history uses at most this much, or 2% of the disk if that is less.
const MAX_BYTES: u64 = 1 << 30;
/// The history leaves as much space free as it may use, and at least this much.
const MIN_FREE_BYTES: u64 = 256 << 20;

/// The history on one manager.
pub struct History {
    directory: PathBuf,
    usage: [Journal; 3],
    events: Journal,
    /// The error of the last write, if it failed.
    failure: Mutex<Option<String>>,
}

impl History {
    /// Returns the history in a directory. This function does not access the disk.
    #[must_use]
    pub fn new(directory: &Path) -> Self {
        let journal = |layout| Journal::new(directory, layout);
        Self { directory: directory.to_owned(), usage: USAGE.map(journal), events: journal(EVENTS), failure: Mutex::default() }
    }

    /// Returns why the history is not being recorded, if it is not.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
    }

    /// Deletes the data that is older than its retention.
    ///
    /// # Errors
    /// The files cannot be deleted.
    pub fn expire(&self, now: Timestamp) -> io::Result<()> {
        self.journals().try_for_each(|journal| journal.expire(now))
    }

    /// Describes the stored records, for [`History::missing`] on another manager.
    ///
    /// # Errors
    /// The files cannot be read, or the disk has no room for further records.
    pub fn inventory(&self) -> io::Result<pb::FetchHistoryRequest> {
        self.journal_limit()?;
        let describe = |journal: &Journal| Ok((journal.layout.name.to_owned(), journal.inventory()?));
        Ok(pb::FetchHistoryRequest { journals: self.journals().map(describe).collect::<io::Result<_>>()? })
    }

    /// Passes the records that another manager lacks to `send`, in batches that fit in a message.
    ///
    /// # Errors
    /// The files cannot be read, or `send` fails.
    pub fn missing(&self, theirs: &pb::FetchHistoryRequest, mut send: impl FnMut(pb::HistoryRecords) -> io::Result<()>) -> io::Result<()> {
        for (journal, theirs) in self.journals().filter_map(|journal| Some((journal, theirs.journals.get(journal.layout.name)?))) {
            journal.missing(theirs, |records| send(pb::HistoryRecords { journal: journal.layout.name.to_owned(), records }))?;
        }
        Ok(())
    }

    /// Stores records from another manager.
    ///
    /// # Errors
    /// The records cannot be written.
    pub fn merge(&self, batch: &pb::HistoryRecords) -> io::Result<()> {
        self.journals().find(|journal| journal.layout.name == batch.journal).map_or(Ok(()), |journal| self.append(journal, &batch.records))
    }

    fn append(&self, journal: &Journal, records: &[segment::Record]) -> io::Result<()> {
        let result = self.journal_limit().and_then(|limit| journal.append(records, limit));
        *self.failure.lock() = result.as_ref().err().map(ToString::to_string);
        result
    }

    /// Returns the size that each journal may have, or an error if the disk is too full for any write.
    fn journal_limit(&self) -> io::Result<u64> {
        let disk = rustix::fs::statvfs(self.directory.ancestors().find(|path| path.exists()).unwrap_or(&self.directory))?;
        let share = MAX_BYTES.min(disk.f_blocks * disk.f_frsize / 50);
        let reserve = share.max(MIN_FREE_BYTES);
        if disk.f_bavail * disk.f_frsize < reserve {
            let reason = format!("less than {} of the disk is free", cluster_types::bytes::format_bytes(reserve));
            return Err(io::Error::new(io::ErrorKind::StorageFull, reason));
        }
        Ok(share / self.journals().count() as u64)
    }

    fn journals(&self) -> impl Iterator<Item = &Journal> {
        self.usage.iter().chain([&self.events])
    }
}

#[cfg(test)]
mod tests;
