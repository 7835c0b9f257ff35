//! The log writer. It drains its queue, writes one frame, syncs once and notifies all waiters
//! (group commit).
//!
//! In production it runs on its own thread ([`Writer::run`]). A simulation calls
//! [`Writer::collect_batch`] and [`Writer::finish`], and lets the simulated disk latency pass
//! between the two.
//!
//! Any disk error is fatal, because the effect of a failed sync is unknown. Nothing is retried, all
//! later writes fail, and the manager restarts and recovers from what is actually on disk. The only
//! exception is a full disk: the writer waits for space before syncing, until the log shuts down.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use cluster_types::bug;
use openraft::storage::IOFlushed;

use super::LogError;
use super::body::{self, FramePosition};
use super::contents::LogContents;
use super::frame;
use super::preallocate::Preallocator;
use super::record::Record;
use super::recovery::{ActiveSegment, Recovered, Segment};
use super::segment::SegmentName;
use crate::disk::{Disk, DiskFile};
use crate::encryption::KeySet;
use crate::platform::{Platform, Tokio};
use crate::types::{LogId, TypeConfig, Vote};

/// The minimum number of frames per segment. A frame is written as soon as its records reach the
/// segment size divided by this number. The frame then still fits into a segment, even if its last
/// entry has the maximum size of 1 MiB.
const FRAMES_PER_SEGMENT: u64 = 4;
/// The maximum number of jobs in one batch.
const MAX_BATCH_JOBS: usize = 4096;

/// A request to the writer.
pub enum WriterJob<P: Platform = Tokio> {
    /// Writes records, then signals completion.
    Write(Vec<Record>, IOFlushed<TypeConfig<P>>),
    /// Rewrites all live entries with the newest key, removes all older segments, then signals
    /// completion.
    Reencrypt(Vec<Record>, IOFlushed<TypeConfig<P>>),
    /// Finishes the earlier jobs, then exits.
    Stop,
}

/// Counters of the writer's activity.
#[derive(Debug, Default)]
pub struct WriterStats {
    /// The number of syncs, which equals the number of frames.
    pub syncs: AtomicU64,
    /// The total size of the written frames.
    pub bytes: AtomicU64,
    /// The duration of the last write and sync, in microseconds.
    pub last_sync_micros: AtomicU64,
}

/// The latest commit marker. It is piggybacked on the next frame, so it needs no sync of its own.
pub type CommitMark = Arc<Mutex<Option<LogId>>>;

/// The records that are repeated at the start of every segment, so that older segments can be
/// removed.
#[derive(Clone)]
struct Markers {
    vote: Option<Vote>,
    purged: Option<LogId>,
    committed: Option<LogId>,
}

impl Markers {
    fn update(&mut self, record: &Record) {
        match record {
            Record::Vote(vote) => self.vote = Some(*vote),
            Record::Purge(upto) => self.purged = self.purged.max(Some(*upto)),
            Record::Committed(upto) => self.committed = Some(*upto),
            Record::Entry(_) | Record::Truncate(_) => {}
        }
    }

    fn records(&self) -> impl Iterator<Item = Record> {
        let purged = self.purged.map(Record::Purge);
        purged.into_iter().chain(self.vote.map(Record::Vote)).chain(self.committed.map(Record::Committed))
    }
}

/// The state of the log writer.
pub struct Writer<P: Platform = Tokio> {
    disk: Arc<dyn Disk>,
    seals: KeySet,
    reserve: Arc<Preallocator>,
    stats: Arc<WriterStats>,
    mark: CommitMark,
    /// The commit marker as of the start of the batch.
    batch_mark: Option<LogId>,
    closed: Vec<Segment>,
    active: Option<ActiveSegment>,
    next_frame: u64,
    /// The markers as of the last durable frame.
    durable: Markers,
    /// The markers including the records in `body`.
    marks: Markers,
    /// The encoded records of the frame being built.
    body: Vec<u8>,
    /// The highest entry index in `body`.
    body_last: Option<u64>,
    /// The callbacks to notify once the frame is durable.
    waiting: Vec<IOFlushed<TypeConfig<P>>>,
    /// The error that stopped the writer, if any.
    failure: Option<LogError>,
}

impl<P: Platform> Writer<P> {
    /// Creates a writer that continues where recovery ended, and returns it with the log contents.
    pub fn new(disk: Arc<dyn Disk>, seals: KeySet, reserve: Arc<Preallocator>, recovered: Recovered) -> (Self, LogContents) {
        let Recovered { contents, closed, active, next_frame, torn_bytes: _ } = recovered;
        let marks = Markers { vote: contents.vote, purged: contents.purged, committed: contents.committed };
        let writer = Self {
            disk,
            seals,
            reserve,
            stats: Arc::default(),
            mark: CommitMark::default(),
            batch_mark: None,
            closed,
            active,
            next_frame,
            durable: marks.clone(),
            marks,
            body: Vec::new(),
            body_last: None,
            waiting: Vec::new(),
            failure: None,
        };
        (writer, contents)
    }

    /// Returns the live statistics.
    #[must_use]
    pub fn stats(&self) -> Arc<WriterStats> {
        self.stats.clone()
    }

    /// Returns the shared commit marker, which the writer adds to its frames.
    #[must_use]
    pub fn mark(&self) -> CommitMark {
        self.mark.clone()
    }

    /// Processes jobs until a stop job arrives or all senders are dropped.
    pub fn run(mut self, queue: &Receiver<WriterJob<P>>) {
        while let Ok(first) = queue.recv() {
            let stop = self.collect_batch(std::iter::once(first).chain(queue.try_iter().take(MAX_BATCH_JOBS)));
            self.finish();
            if stop {
                break;
            }
        }
        self.reserve.stop();
    }

    /// Adds the records of a batch of jobs to the next frame. Returns whether the batch contains a
    /// stop job.
    pub fn collect_batch(&mut self, jobs: impl IntoIterator<Item = WriterJob<P>>) -> bool {
        // Read the commit marker before draining the queue, so that every entry up to the marker is
        // either queued or already durable.
        self.batch_mark = *self.mark.lock().unwrap_or_else(PoisonError::into_inner);
        let mut stop = false;
        for job in jobs {
            match job {
                WriterJob::Write(records, done) => self.add_job(&records, done),
                WriterJob::Reencrypt(records, done) => {
                    if self.failure.is_none() {
                        self.failure = self.reencrypt(&records).err();
                    }
                    self.waiting.push(done);
                }
                WriterJob::Stop => stop = true,
            }
        }
        stop
    }

    /// Makes the batch durable and notifies all waiters of success or failure.
    pub fn finish(&mut self) {
        if self.failure.is_none() {
            self.failure = self.finish_batch().err();
        }
        self.fail_waiters();
    }

    /// Adds a job's records to the frame, and writes the frame whenever it is large enough.
    fn add_job(&mut self, records: &[Record], done: IOFlushed<TypeConfig<P>>) {
        if self.failure.is_none() {
            self.failure = records.iter().try_for_each(|record| self.add(record)).err();
        }
        if bug!(LogAckBeforeSync) {
            return done.io_completed(Ok(()));
        }
        self.waiting.push(done);
    }

    fn add(&mut self, record: &Record) -> Result<(), LogError> {
        record.encode(&mut self.body)?;
        self.marks.update(record);
        if let Record::Entry(entry) = record {
            self.body_last = self.body_last.max(Some(entry.log_id.index));
        }
        if (self.body.len() as u64) < self.reserve.size() / FRAMES_PER_SEGMENT { Ok(()) } else { self.write_frame() }
    }

    /// Starts a new segment with all live entries, and removes the older segments once it is
    /// durable. Until then, the old and new segments have the same content.
    fn reencrypt(&mut self, entries: &[Record]) -> Result<(), LogError> {
        if !self.body.is_empty() {
            self.write_frame()?;
        }
        // Close the active segment, unless it is empty. An empty segment is reused, because a new
        // one would start at the same frame number, and recovery could not order the two.
        if let Some(active) = self.active.take_if(|active| active.offset > 0) {
            self.closed.push(active.segment);
        }
        let older = self.closed.len();
        entries.iter().try_for_each(|entry| self.add(entry))?;
        self.write_frame()?;
        self.remove_oldest(older)
    }

    /// Completes a batch: adds the commit marker, writes the last frame and removes fully purged
    /// segments.
    fn finish_batch(&mut self) -> Result<(), LogError> {
        let mark = self.batch_mark;
        if mark.is_some_and(|mark| self.marks.committed < Some(mark)) && !self.body.is_empty() {
            mark.map_or(Ok(()), |mark| self.add(&Record::Committed(mark)))?;
        }
        if !self.body.is_empty() {
            self.write_frame()?;
        }
        // Complete the jobs that had no records.
        self.waiting.drain(..).for_each(|done| done.io_completed(Ok(())));
        self.remove_purged()
    }

    fn write_frame(&mut self) -> Result<(), LogError> {
        let began = Instant::now();
        let (bytes, mut active) = self.prepare_frame()?;
        self.write(&*active.file, active.offset, &bytes)?;
        if !bug!(LogSyncSkipped) {
            active.file.sync().map_err(LogError::io("syncing a segment"))?;
        }
        active.offset += bytes.len() as u64;
        active.segment.last_index = active.segment.last_index.max(self.body_last.take());
        self.active = Some(active);
        self.next_frame += 1;
        self.durable = self.marks.clone();
        self.body.clear();
        self.stats.syncs.fetch_add(1, Ordering::Relaxed);
        self.stats.bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        self.stats.last_sync_micros.store(u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
        self.waiting.drain(..).for_each(|done| done.io_completed(Ok(())));
        Ok(())
    }

    /// Returns the encoded frame and the segment to write it to. Starts a new segment if the active
    /// one is full. The first frame of every segment repeats the markers, so that older segments
    /// can be removed afterward. This also applies to a segment that a crash left empty.
    fn prepare_frame(&mut self) -> Result<(Vec<u8>, ActiveSegment), LogError> {
        let length = (frame::HEADER_LEN + self.body.len() + body::OVERHEAD) as u64;
        let active = match self.take_fitting(length) {
            Some(active) => active,
            None => self.begin_segment()?,
        };
        let mut records = Vec::new();
        if active.offset == 0 && !bug!(MarksNotRepeated) {
            self.durable.records().try_for_each(|record| record.encode(&mut records))?;
        }
        records.extend_from_slice(&self.body);
        let mut bytes = frame::start();
        body::write(&mut bytes, &records, FramePosition { sequence: self.next_frame, salt: active.salt }, &self.seals);
        frame::finish(&mut bytes, self.next_frame, active.salt);
        Ok((bytes, active))
    }

    /// Takes the active segment if the frame fits into it, and closes the segment otherwise.
    fn take_fitting(&mut self, length: u64) -> Option<ActiveSegment> {
        let active = self.active.take()?;
        // An empty segment accepts a frame of any size. Otherwise the next segment would start at
        // the same frame number, and recovery could not order the two.
        if active.offset == 0 || active.offset + length <= active.size {
            return Some(active);
        }
        self.closed.push(active.segment);
        None
    }

    fn begin_segment(&self) -> Result<ActiveSegment, LogError> {
        let label = SegmentName { first_frame: self.next_frame, salt: rand::random() };
        let file = self.reserve.take(&label.file_name()).map_err(LogError::io("starting a segment"))?;
        let segment = Segment { name: label.file_name(), last_index: None };
        Ok(ActiveSegment { segment, salt: label.salt, file, offset: 0, size: self.reserve.size() })
    }

    fn write(&self, file: &dyn DiskFile, offset: u64, bytes: &[u8]) -> Result<(), LogError> {
        loop {
            match file.write_at(offset, bytes) {
                // The space was preallocated, but copy-on-write file systems can still run out.
                // Nothing has been acknowledged yet, so it is safe to wait.
                Err(error) if error.kind() == io::ErrorKind::StorageFull && self.reserve.wait_for_space() => {}
                result => return result.map_err(LogError::io("writing a segment")),
            }
        }
    }

    /// Removes the segments whose entries are all purged, oldest first.
    fn remove_purged(&mut self) -> Result<(), LogError> {
        if self.active.as_ref().is_none_or(|active| active.offset == 0) {
            // The markers have not been written to the new segment yet, so the older segments must
            // stay.
            return Ok(());
        }
        let purged = self.durable.purged.map(|id| id.index);
        let free = self.closed.iter().take_while(|segment| segment.last_index <= purged).count();
        self.remove_oldest(free)
    }

    fn remove_oldest(&mut self, count: usize) -> Result<(), LogError> {
        for segment in self.closed.drain(..count) {
            self.disk.remove(&segment.name).map_err(LogError::io("removing a segment that is no longer needed"))?;
        }
        Ok(())
    }

    /// Notifies all waiters if the log has failed.
    fn fail_waiters(&mut self) {
        let Some(failure) = &self.failure else { return };
        if !self.waiting.is_empty() {
            tracing::error!(error = %failure, "the raft log failed; this manager no longer accepts writes");
        }
        for done in self.waiting.drain(..) {
            done.io_completed(Err(LogError::Stopped(failure.to_string()).into()));
        }
    }
}
