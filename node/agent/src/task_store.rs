//! The task store persists the node's assignments and the state of its tasks before the agent acts
//! on them.
//!
//! It is an append-only file of records, each with a length and a checksum, and is periodically
//! rewritten as a checkpoint. A torn tail left by a crash is dropped. Corruption followed by intact
//! records invalidates the whole file, because an outdated record could restart a task that has
//! since ended. The file is then moved aside, and the agent keeps the running containers until the
//! managers resend all assignments.
//!
//! All I/O is blocking. The worker, which is the only writer, calls it from a blocking thread.

mod file;
mod record;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};

pub(crate) use record::{Record, StoreContents};

use file::LogFile;

/// The log is rewritten when it exceeds this multiple of the last checkpoint's size.
const CHECKPOINT_GROWTH_FACTOR: u64 = 4;
/// The log is not rewritten until it exceeds this size.
const CHECKPOINT_MIN_BYTES: u64 = 1 << 20;

/// An error reading or writing the task store.
#[derive(Debug, thiserror::Error)]
pub enum TaskStoreError {
    /// A file system operation failed.
    #[error("the task store {path} could not be {what}: {source}")]
    Io {
        /// The path of the file or directory.
        path: PathBuf,
        /// The operation that failed, as a past participle.
        what: &'static str,
        /// The cause.
        source: io::Error,
    },
    /// A record could not be encoded, which indicates a bug.
    #[error("failed to encode a task store record: {0}")]
    Encode(#[from] rmp_serde::encode::Error),
}

/// The task store of one agent.
#[derive(Debug)]
pub(crate) struct TaskStore {
    contents: StoreContents,
    /// The log file, or `None` for the in-memory store of a fake agent.
    log: Option<LogFile>,
    checkpoint_size: u64,
    /// Write counters and fault injection for tests.
    #[cfg(test)]
    pub(crate) asked: WriteCounters,
}

/// Counts writes and injects panics in tests.
#[cfg(test)]
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct WriteCounters {
    pub(crate) writes: u64,
    pub(crate) durable: u64,
    pub(crate) failed: u64,
    /// The number of upcoming writes that will panic.
    pub(crate) panics: u64,
}

/// The result of opening a task store.
pub(crate) struct OpenedTaskStore {
    pub(crate) task_store: TaskStore,
    /// The path to which a corrupt file was moved, if there was one.
    pub(crate) damaged: Option<PathBuf>,
}

impl TaskStore {
    /// Creates a task store that persists nothing, for fake agents.
    pub(crate) fn in_memory() -> Self {
        Self::with_log(None)
    }

    fn with_log(log: Option<LogFile>) -> Self {
        Self {
            contents: StoreContents::default(),
            log,
            checkpoint_size: 0,
            #[cfg(test)]
            asked: WriteCounters::default(),
        }
    }

    /// Opens or creates the task store in a directory.
    pub(crate) fn open(directory: &Path) -> Result<OpenedTaskStore, TaskStoreError> {
        let (log, found) = LogFile::open(directory)?;
        let mut task_store = Self::with_log(Some(log));
        let damaged = match found {
            file::FileContents::Records(records) => {
                records.into_iter().for_each(|record| task_store.contents.apply(record));
                None
            }
            file::FileContents::Damaged(aside) => Some(aside),
        };
        if let Err(error) = task_store.checkpoint() {
            // A full disk must not prevent a restarted agent from adopting its containers. Only a
            // failure to create a new store is fatal.
            if task_store.log.as_ref().is_none_or(|log| log.size() == 0) {
                return Err(error);
            }
            tracing::warn!(%error, "failed to compact the task store");
        }
        Ok(OpenedTaskStore { task_store, damaged })
    }

    /// Returns whether the store has no file.
    pub(crate) fn is_in_memory(&self) -> bool {
        self.log.is_none()
    }

    /// Returns the current contents.
    pub(crate) fn contents(&self) -> &StoreContents {
        &self.contents
    }

    /// Appends records, and syncs them to disk if `durable` is set. Afterwards the store contains
    /// either all of them or none.
    pub(crate) fn append(&mut self, records: &[Record], durable: bool) -> Result<(), TaskStoreError> {
        let Some(log) = &mut self.log else { return Ok(()) };
        #[cfg(test)]
        if let Some(left) = self.asked.panics.checked_sub(1) {
            self.asked.panics = left;
            panic!("injected panic");
        }
        let written = log.append(records, durable);
        #[cfg(test)]
        {
            self.asked.writes += 1;
            self.asked.durable += u64::from(durable);
            self.asked.failed += u64::from(written.is_err());
        }
        written?;
        records.iter().cloned().for_each(|record| self.contents.apply(record));
        if log.size() > CHECKPOINT_MIN_BYTES.max(self.checkpoint_size.saturating_mul(CHECKPOINT_GROWTH_FACTOR)) {
            // A failed checkpoint is only logged, because the records are already written and the
            // next append retries the checkpoint.
            self.checkpoint().unwrap_or_else(|error| tracing::warn!(%error, "failed to compact the task store"));
        }
        Ok(())
    }

    /// Replaces the log's file handle, for example with `/dev/full`, and returns the previous one.
    #[cfg(test)]
    pub(crate) fn swap_file(&mut self, file: std::fs::File) -> Option<std::fs::File> {
        self.log.as_mut().map(|log| std::mem::replace(&mut log.file, file))
    }

    /// Rewrites the file so that it holds only the current contents.
    fn checkpoint(&mut self) -> Result<(), TaskStoreError> {
        if let Some(log) = &mut self.log {
            log.replace(&self.contents.records())?;
            self.checkpoint_size = log.size();
        }
        Ok(())
    }
}
