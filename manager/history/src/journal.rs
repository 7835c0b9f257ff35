//! A set of records in segment files, each of which covers a fixed period and is named after its start.
//!
//! Writes are not synced. A manager that loses records in a power failure copies them from the others.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, BufWriter, Write as _};
use std::ops::Range;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use cluster_api::pb::fetch_history_request as inventory;
use cluster_types::Timestamp;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

use crate::segment::{self, Key, Record, key};

/// The size at which a batch of records is sent to another manager.
const BATCH_BYTES: u64 = 512 << 10;

/// The fixed properties of a journal.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Layout {
    pub(crate) name: &'static str,
    pub(crate) segment_ms: u64,
    pub(crate) retention_ms: u64,
}

/// What is kept in memory about a segment.
#[derive(Debug, Clone, Copy, Default)]
struct Summary {
    last: Key,
    checksum: u64,
    bytes: u64,
}

impl Summary {
    fn with(self, record: &Record) -> Self {
        let hash = crc32c::crc32c(&[record.at_ms.to_le_bytes(), record.sequence.to_le_bytes()].concat());
        let checksum = self.checksum.wrapping_add(u64::from(hash) + 1);
        Self { last: self.last.max(key(record)), checksum, bytes: self.bytes + segment::stored_size(record) }
    }
}

#[derive(Debug, Default)]
struct Index {
    segments: BTreeMap<u64, Summary>,
    /// Segments that start before this time were deleted, and must not be copied back.
    floor_ms: u64,
}

pub(crate) struct Journal {
    pub(crate) layout: Layout,
    directory: PathBuf,
    /// The index, which is loaded on first use. Its lock also serializes writes.
    index: Mutex<Option<Index>>,
}

impl Journal {
    pub(crate) fn new(parent: &Path, layout: Layout) -> Self {
        Self { layout, directory: parent.join(layout.name), index: Mutex::default() }
    }

    /// Adds the records that are new, and deletes the oldest segments until `max_bytes` are left.
    pub(crate) fn append(&self, records: &[Record], max_bytes: u64) -> io::Result<()> {
        let mut index = self.index()?;
        for records in records.chunk_by(|one, next| self.start_of(one.at_ms) == self.start_of(next.at_ms)) {
            let start = self.start_of(records[0].at_ms);
            if start >= index.floor_ms {
                self.append_to(start, index.segments.entry(start).or_default(), records, max_bytes)?;
            }
        }
        while index.segments.values().map(|summary| summary.bytes).sum::<u64>() > max_bytes
            && let Some(second) = index.segments.keys().nth(1).copied()
        {
            self.remove_before(&mut index, second)?;
        }
        Ok(())
    }

    fn append_to(&self, start: u64, summary: &mut Summary, records: &[Record], max_bytes: u64) -> io::Result<()> {
        // A flood of records in one period must not displace all earlier periods.
        if summary.bytes > max_bytes / 4 {
            return Err(io::Error::other(format!("{} has reached its size limit for the current period", self.layout.name)));
        }
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        let file = OpenOptions::new().create(true).append(true).open(self.path(start))?;
        if file.metadata()?.len() != summary.bytes {
            *summary = self.summarize(start, |_| true)?;
            file.set_len(summary.bytes)?;
        }
        let mut known = BTreeSet::new();
        if records.iter().any(|record| key(record) <= summary.last) {
            known = self.records(start)?.map(|record| Ok(key(&record?))).collect::<io::Result<_>>()?;
        }
        // After an error, the file may be longer than its summary, which the next call repairs.
        let (mut output, mut extended) = (BufWriter::new(file), *summary);
        for record in records.iter().filter(|record| known.insert(key(record))) {
            output.write_all(&segment::encode(record)?)?;
            extended = extended.with(record);
        }
        output.flush()?;
        *summary = extended;
        Ok(())
    }

    /// Deletes the segments that are older than the retention.
    pub(crate) fn expire(&self, now: Timestamp) -> io::Result<()> {
        self.remove_before(&mut *self.index()?, self.start_of(now.0.saturating_sub(self.layout.retention_ms)))
    }

    fn remove_before(&self, index: &mut Index, start: u64) -> io::Result<()> {
        index.floor_ms = index.floor_ms.max(start);
        while let Some(oldest) = index.segments.first_entry().filter(|oldest| *oldest.key() < start) {
            match fs::remove_file(self.path(*oldest.key())) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                Ok(()) | Err(_) => oldest.remove(),
            };
        }
        Ok(())
    }

    /// Returns the period from the start of the first segment to just after the last record.
    pub(crate) fn span(&self) -> io::Result<Option<Range<u64>>> {
        let index = self.index()?;
        let last = index.segments.values().map(|summary| summary.last.0).max();
        Ok(index.segments.keys().next().zip(last).map(|(first, last)| *first..last + 1))
    }

    /// Passes the records in a time range to `visit`, in the order of their keys.
    pub(crate) fn scan(&self, range: Range<u64>, mut visit: impl FnMut(&Record) -> io::Result<()>) -> io::Result<()> {
        let wanted = self.start_of(range.start)..range.end;
        let starts: Vec<u64> = self.index()?.segments.keys().copied().filter(|start| wanted.contains(start)).collect();
        for start in starts {
            let records = self.records(start)?.filter(|record| !record.as_ref().is_ok_and(|record| !range.contains(&record.at_ms)));
            let mut records = records.collect::<io::Result<Vec<_>>>()?;
            records.sort_by_key(key);
            records.iter().try_for_each(&mut visit)?;
        }
        Ok(())
    }

    pub(crate) fn inventory(&self) -> io::Result<inventory::Journal> {
        let index = self.index()?;
        let describe =
            |summary: &Summary| inventory::Segment { last_ms: summary.last.0, last_sequence: summary.last.1, checksum: summary.checksum };
        let segments = index.segments.iter().map(|(start, summary)| (*start, describe(summary))).collect();
        Ok(inventory::Journal { segments, since_ms: index.floor_ms })
    }

    /// Passes the records that another manager may lack to `send`, the newest segment first. If that
    /// manager is only behind, these are the new records of a segment, and otherwise all of them.
    pub(crate) fn missing(&self, theirs: &inventory::Journal, mut send: impl FnMut(Vec<Record>) -> io::Result<()>) -> io::Result<()> {
        let ours = self.index()?.segments.clone();
        for (start, summary) in ours.range(theirs.since_ms..).rev() {
            let segment = theirs.segments.get(start).copied().unwrap_or_default();
            let last = (segment.last_ms, segment.last_sequence);
            // A manager that is ahead is compared again once this one has caught up.
            if segment.checksum == summary.checksum || last > summary.last {
                continue;
            }
            let is_only_behind = self.summarize(*start, |key| key <= last)?.checksum == segment.checksum;
            let (mut batch, mut bytes) = (Vec::new(), 0);
            for record in self.records(*start)?.filter(|record| !record.as_ref().is_ok_and(|record| is_only_behind && key(record) <= last))
            {
                if bytes >= BATCH_BYTES {
                    send(std::mem::take(&mut batch))?;
                    bytes = 0;
                }
                bytes += segment::stored_size(batch.push_mut(record?));
            }
            send(batch)?;
        }
        Ok(())
    }

    fn index(&self) -> io::Result<MappedMutexGuard<'_, Index>> {
        let mut index = self.index.lock();
        if index.is_none() && self.directory.exists() {
            let starts = fs::read_dir(&self.directory)?.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
            let segments = starts.map(|start| Ok((start, self.summarize(start, |_| true)?))).collect::<io::Result<_>>()?;
            *index = Some(Index { segments, floor_ms: 0 });
        }
        Ok(MutexGuard::map(index, Option::get_or_insert_default))
    }

    fn summarize(&self, start: u64, includes: impl Fn(Key) -> bool) -> io::Result<Summary> {
        let add = |summary: Summary, record: Record| if includes(key(&record)) { summary.with(&record) } else { summary };
        self.records(start)?.try_fold(Summary::default(), |summary, record| Ok(add(summary, record?)))
    }

    fn records(&self, start: u64) -> io::Result<impl Iterator<Item = io::Result<Record>>> {
        segment::read(&self.path(start))
    }

    fn start_of(&self, at_ms: u64) -> u64 {
        at_ms - at_ms % self.layout.segment_ms
    }

    fn path(&self, start: u64) -> PathBuf {
        self.directory.join(start.to_string())
    }
}
