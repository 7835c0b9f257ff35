//! The openraft log storage adapter. It applies each record to the in-memory contents and sends it
//! to the writer, in the same order.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread::{self, JoinHandle};

use cluster_types::bug;
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use openraft::{LogState, OptionalSend};
use tokio::sync::watch;

use super::LogError;
use super::contents::LogContents;
use super::preallocate::Preallocator;
use super::record::Record;
use super::recovery::{Recovered, recover};
use super::segment::SEGMENT_BYTES;
use super::writer::{CommitMark, Writer, WriterJob, WriterStats};
use crate::disk::Disk;
use crate::encryption::KeySet;
use crate::platform::{Platform, Tokio};
use crate::types::{LogEntry, LogId, TypeConfig, Vote, entry_size};

/// The maximum size of the entries in one message to a follower. Messages are limited to 1 MiB, and
/// the remainder is left for the envelope.
pub const MAX_APPEND_BYTES: usize = cluster_types::limits::MAX_MESSAGE_BYTES - (64 << 10);

/// Sends a job to the writer. Returns false if the writer has exited.
type JobSender<P> = Box<dyn Fn(WriterJob<P>) -> bool + Send + Sync>;

/// A handle to the log. Clones refer to the same log.
pub struct LogStore<P: Platform = Tokio> {
    shared: Arc<Shared<P>>,
}

impl<P: Platform> Clone for LogStore<P> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone() }
    }
}

struct Shared<P: Platform> {
    contents: Mutex<LogContents>,
    jobs: JobSender<P>,
    mark: CommitMark,
    stats: Arc<WriterStats>,
    full: watch::Receiver<bool>,
    /// A weak reference, because the preallocator holds the directory lock and must therefore be
    /// dropped together with the writer, which owns it.
    reserve: Weak<Preallocator>,
    thread: Mutex<Option<JoinHandle<()>>>,
    stopped: AtomicBool,
}

impl LogStore {
    /// Recovers the log from `disk` and starts the writer thread. Blocks on disk I/O.
    ///
    /// # Errors
    /// Fails if the log cannot be read or is corrupt.
    pub fn open(disk: Arc<dyn Disk>, seals: KeySet) -> Result<Self, LogError> {
        Self::open_with(disk, seals, SEGMENT_BYTES)
    }

    /// Like [`LogStore::open`], but with a custom segment size.
    ///
    /// # Errors
    /// Fails if the log cannot be read or is corrupt.
    pub fn open_with(disk: Arc<dyn Disk>, seals: KeySet, segment_bytes: u64) -> Result<Self, LogError> {
        let recovered = recover_and_report(&*disk, &seals)?;
        let reserve = Preallocator::start(disk.clone(), segment_bytes).map_err(LogError::io("starting the preallocation thread"))?;
        let (jobs, queue) = channel();
        let (log, writer) = Self::assemble(disk, seals, reserve, recovered, Box::new(move |job| jobs.send(job).is_ok()));
        let thread = thread::Builder::new().name("raft-log".into()).spawn(move || writer.run(&queue));
        *log.shared.thread.lock().unwrap_or_else(PoisonError::into_inner) =
            Some(thread.map_err(LogError::io("starting the writer thread"))?);
        Ok(log)
    }
}

/// Recovers the log, and logs a warning if a torn write was discarded.
fn recover_and_report(disk: &dyn Disk, seals: &KeySet) -> Result<Recovered, LogError> {
    let recovered = recover(disk, seals)?;
    if recovered.torn_bytes > 0 {
        tracing::warn!(bytes = recovered.torn_bytes, "discarded an incomplete, unacknowledged write at the end of the raft log");
    }
    Ok(recovered)
}

impl<P: Platform> LogStore<P> {
    /// Recovers the log from `disk` without starting threads. The caller drives the returned writer
    /// with the jobs that are passed to `jobs`.
    ///
    /// # Errors
    /// Fails if the log cannot be read or is corrupt.
    pub fn open_without_threads(
        disk: Arc<dyn Disk>,
        seals: KeySet,
        segment_bytes: u64,
        jobs: JobSender<P>,
    ) -> Result<(Self, Writer<P>), LogError> {
        let recovered = recover_and_report(&*disk, &seals)?;
        let reserve = Preallocator::without_thread(disk.clone(), segment_bytes);
        Ok(Self::assemble(disk, seals, reserve, recovered, jobs))
    }

    fn assemble(
        disk: Arc<dyn Disk>,
        seals: KeySet,
        reserve: Arc<Preallocator>,
        recovered: Recovered,
        jobs: JobSender<P>,
    ) -> (Self, Writer<P>) {
        let (full, reserved) = (reserve.full(), Arc::downgrade(&reserve));
        let (writer, contents) = Writer::new(disk, seals, reserve, recovered);
        let shared = Shared {
            contents: Mutex::new(contents),
            jobs,
            mark: writer.mark(),
            stats: writer.stats(),
            full,
            reserve: reserved,
            thread: Mutex::default(),
            stopped: AtomicBool::new(false),
        };
        (Self { shared: Arc::new(shared) }, writer)
    }

    /// Returns a watch channel that is true while the disk is too full to accept proposals.
    #[must_use]
    pub fn full(&self) -> watch::Receiver<bool> {
        self.shared.full.clone()
    }

    /// Returns the writer's statistics.
    #[must_use]
    pub fn stats(&self) -> &WriterStats {
        &self.shared.stats
    }

    /// Returns the approximate size in bytes of the entries that have not been purged.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.contents().bytes()
    }

    /// Returns whether the log has never had an entry or a vote.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let contents = self.contents();
        contents.vote.is_none() && contents.last().is_none()
    }

    /// Writes the first vote of a new log. [`LogStore::stop`] waits until it is durable.
    pub(crate) fn write_initial_vote(&self, vote: Vote) -> io::Result<()> {
        self.write(vec![Record::Vote(vote)], IOFlushed::noop())
    }

    /// Rewrites all live records with the newest encryption key. On return, the log contains no
    /// plaintext and nothing encrypted with an older key.
    ///
    /// # Errors
    /// Fails if the disk is too full, on an I/O error, or if the log has stopped.
    pub async fn reencrypt(&self) -> io::Result<()> {
        // Do not re-encrypt on a full disk, because the remaining space in the active segment is
        // reserved for votes.
        if *self.shared.full.borrow() {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "not enough disk space for another raft log segment"));
        }
        let (sender, flushed) = TypeConfig::<P>::oneshot();
        let done = IOFlushed::signal(sender);
        let is_asked = {
            // Hold the lock, so that no other write is queued between reading the entries and
            // queuing them.
            let contents = self.contents();
            let entries = contents.range(&..).cloned().map(Record::Entry).collect();
            (self.shared.jobs)(WriterJob::Reencrypt(entries, done))
        };
        if !is_asked {
            return Err(writer_exited());
        }
        flushed.await.map_err(|_| writer_exited())?
    }

    /// Prepares for shutdown: writes that are waiting for disk space fail, as do later writes that
    /// would have to wait.
    pub fn cancel_waits(&self) {
        if let Some(reserve) = self.shared.reserve.upgrade() {
            reserve.cancel_waits();
        }
    }

    /// Flushes the queued writes, as far as disk space allows, and stops the writer. Blocks on disk
    /// I/O. Later writes fail.
    pub fn stop(&self) {
        self.cancel_waits();
        self.shared.stopped.store(true, Ordering::Release);
        // Ignore the result, because the writer may have exited already.
        (self.shared.jobs)(WriterJob::Stop);
        let thread = self.shared.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        if thread.is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the raft log writer panicked");
        }
    }

    fn contents(&self) -> MutexGuard<'_, LogContents> {
        self.shared.contents.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies records to the in-memory contents and queues them for writing.
    fn write(&self, records: Vec<Record>, done: IOFlushed<TypeConfig<P>>) -> io::Result<()> {
        if self.shared.stopped.load(Ordering::Acquire) {
            return Err(LogError::Stopped("it was shut down".to_owned()).into());
        }
        let mut contents = self.contents();
        for record in &records {
            contents.apply(record.clone());
        }
        // Hold the lock, so that records reach memory and disk in the same order.
        if (self.shared.jobs)(WriterJob::Write(records, done)) { Ok(()) } else { Err(writer_exited()) }
    }

    async fn write_and_wait(&self, records: Vec<Record>) -> io::Result<()> {
        let (sender, flushed) = TypeConfig::<P>::oneshot();
        self.write(records, IOFlushed::signal(sender))?;
        flushed.await.map_err(|_| writer_exited())?
    }
}

fn writer_exited() -> io::Error {
    LogError::Stopped("its writer has exited".to_owned()).into()
}

impl<P: Platform> RaftLogReader<TypeConfig<P>> for LogStore<P> {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(&mut self, range: RB) -> io::Result<Vec<LogEntry>> {
        Ok(self.contents().range(&range).cloned().collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<LogEntry>> {
        let mut bytes = 0;
        let contents = self.contents();
        let wanted = start..end;
        let fits = contents.range(&wanted).take_while(|entry| {
            let first = bytes == 0;
            bytes += entry_size(entry);
            first || bytes <= MAX_APPEND_BYTES
        });
        Ok(fits.cloned().collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.contents().vote)
    }
}

impl<P: Platform> RaftLogStorage<TypeConfig<P>> for LogStore<P> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig<P>>> {
        let contents = self.contents();
        Ok(LogState { last_purged_log_id: contents.purged, last_log_id: contents.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        if bug!(VoteNotWritten) {
            self.contents().vote = Some(*vote);
            return Ok(());
        }
        self.write_and_wait(vec![Record::Vote(*vote)]).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        if let Some(committed) = committed {
            self.contents().committed = Some(committed);
            *self.shared.mark.lock().unwrap_or_else(PoisonError::into_inner) = Some(committed);
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let contents = self.contents();
        if bug!(CommittedTooFar) {
            return Ok(contents.last());
        }
        Ok(contents.committed.min(contents.last()))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig<P>>) -> io::Result<()>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.write(entries.into_iter().map(Record::Entry).collect(), callback)
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.write(vec![Record::Truncate(last)], IOFlushed::noop())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.write(vec![Record::Purge(upto)], IOFlushed::noop())
    }
}

#[cfg(test)]
mod tests;
