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

use crate::outline::{Outline, Summary};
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

#[derive(Debug, Default)]
struct Index {
    segments: BTreeMap<u64, Outline>,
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
        while index.segments.values().map(|outline| outline.whole.bytes).sum::<u64>() > max_bytes
            && let Some(second) = index.segments.keys().nth(1).copied()
        {
            self.remove_before(&mut index, second)?;
        }
        Ok(())
    }

    fn append_to(&self, start: u64, outline: &mut Outline, records: &[Record], max_bytes: u64) -> io::Result<()> {
        // A flood of records in one period must not displace all earlier periods.
        if outline.whole.bytes > max_bytes / 4 {
            return Err(io::Error::other(format!("{} has reached its size limit for the current period", self.layout.name)));
        }
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        let file = OpenOptions::new().create(true).append(true).open(self.path(start))?;
        if file.metadata()?.len() != outline.whole.bytes {
            *outline = self.read_outline(start)?;
            file.set_len(outline.whole.bytes)?;
        }
        let mut unknown: BTreeSet<Key> = records.iter().map(key).collect();
        if let Some(&first) = unknown.first().filter(|first| **first <= outline.whole.last) {
            for record in self.records_after(start, outline.before(first))? {
                if unknown.remove(&key(&record?)) && unknown.is_empty() {
                    break;
                }
            }
        }
        let new: Vec<&Record> = records.iter().filter(|record| unknown.remove(&key(record))).collect();
        // After an error, the file may be longer than its outline, which the next call repairs.
        let mut output = BufWriter::new(file);
        new.iter().try_for_each(|record| output.write_all(&segment::encode(record)?))?;
        output.flush()?;
        new.into_iter().for_each(|record| outline.push(record));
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
        let last = index.segments.values().map(|outline| outline.whole.last.0).max();
        Ok(index.segments.keys().next().zip(last).map(|(first, last)| *first..last + 1))
    }

    /// Passes the records in a time range to `visit`, in the order of their keys.
    pub(crate) fn scan(&self, range: Range<u64>, mut visit: impl FnMut(&Record) -> io::Result<()>) -> io::Result<()> {
        let wanted = self.start_of(range.start)..range.end;
        let older = |(start, outline): (&u64, &Outline)| wanted.contains(start).then(|| (*start, outline.before((range.start, 0))));
        let segments: Vec<_> = self.index()?.segments.iter().filter_map(older).collect();
        for (start, older) in segments {
            let records =
                self.records_after(start, older)?.filter(|record| !record.as_ref().is_ok_and(|record| !range.contains(&record.at_ms)));
            let mut records = records.collect::<io::Result<Vec<_>>>()?;
            records.sort_by_key(key);
            records.iter().try_for_each(&mut visit)?;
        }
        Ok(())
    }

    pub(crate) fn inventory(&self) -> io::Result<inventory::Journal> {
        let index = self.index()?;
        let part = |Summary { last: (last_ms, last_sequence), checksum, .. }| inventory::Segment {
            last_ms,
            last_sequence,
            checksum,
            earlier: Vec::new(),
        };
        let describe = |outline: &Outline| inventory::Segment { earlier: outline.earlier().map(part).collect(), ..part(outline.whole) };
        let segments = index.segments.iter().map(|(start, outline)| (*start, describe(outline))).collect();
        Ok(inventory::Journal { segments, since_ms: index.floor_ms })
    }

    /// Passes the records that another manager may lack to `send`, the newest segment first. Within a
    /// segment, it skips the leading records on which both managers agree.
    pub(crate) fn missing(&self, theirs: &inventory::Journal, mut send: impl FnMut(Vec<Record>) -> io::Result<()>) -> io::Result<()> {
        let ours = self.index()?.segments.clone();
        for (start, outline) in ours.range(theirs.since_ms..).rev() {
            let segment = theirs.segments.get(start).cloned().unwrap_or_default();
            let last = (segment.last_ms, segment.last_sequence);
            // A manager that is ahead is compared again once this one has caught up.
            if segment.checksum == outline.whole.checksum || last > outline.whole.last {
                continue;
            }
            let agreed = self.last_agreed_key(*start, outline, &segment)?;
            let records = self.records_after(*start, outline.before(agreed.unwrap_or_default()))?;
            let (mut batch, mut bytes) = (Vec::new(), 0);
            for record in records.filter(|record| !record.as_ref().is_ok_and(|record| Some(key(record)) <= agreed)) {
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

    fn last_agreed_key(&self, start: u64, ours: &Outline, theirs: &inventory::Segment) -> io::Result<Option<Key>> {
        for part in [theirs].into_iter().chain(&theirs.earlier) {
            let last = (part.last_ms, part.last_sequence);
            if self.summarize_until(start, ours, last)?.checksum == part.checksum {
                return Ok(Some(last));
            }
        }
        Ok(None)
    }

    fn index(&self) -> io::Result<MappedMutexGuard<'_, Index>> {
        let mut index = self.index.lock();
        if index.is_none() && self.directory.exists() {
            let starts = fs::read_dir(&self.directory)?.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
            let segments = starts.map(|start| Ok((start, self.read_outline(start)?))).collect::<io::Result<_>>()?;
            *index = Some(Index { segments, floor_ms: 0 });
        }
        Ok(MutexGuard::map(index, Option::get_or_insert_default))
    }

    fn read_outline(&self, start: u64) -> io::Result<Outline> {
        let mut outline = Outline::default();
        for record in self.records_after(start, Summary::default())? {
            outline.push(&record?);
        }
        Ok(outline)
    }

    /// Summarizes the records of a segment whose keys are at most `last`.
    fn summarize_until(&self, start: u64, outline: &Outline, last: Key) -> io::Result<Summary> {
        let add = |summary: Summary, record: Record| if key(&record) <= last { summary.with(&record) } else { summary };
        let prefix = outline.before(last);
        self.records_after(start, prefix)?.try_fold(prefix, |summary, record| Ok(add(summary, record?)))
    }

    fn records_after(&self, start: u64, prefix: Summary) -> io::Result<impl Iterator<Item = io::Result<Record>>> {
        segment::read(&self.path(start), prefix.bytes)
    }

    fn start_of(&self, at_ms: u64) -> u64 {
        at_ms - at_ms % self.layout.segment_ms
    }

    fn path(&self, start: u64) -> PathBuf {
        self.directory.join(start.to_string())
    }
}
