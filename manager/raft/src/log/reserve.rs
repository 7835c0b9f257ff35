//! Preallocates the next log segment on a dedicated thread.
//!
//! This shields Raft from a full disk. While the spare segment can be created, there is space for a
//! whole further segment. When it cannot, [`Preallocator::full`] reports this, proposals are
//! rejected, and the rest of the active segment is left for votes and in-flight entries. The thread
//! retries every second, so the log resumes automatically once space is available.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::sync::watch;

use super::segment::RESERVE;
use crate::disk::{Disk, DiskFile};

/// The interval between attempts to create the spare segment while the disk is full.
const RETRY: Duration = Duration::from_secs(1);
/// The interval between attempts of a write that failed for lack of space despite preallocation.
const WRITE_RETRY: Duration = Duration::from_millis(200);

/// Keeps one spare segment ready to become the next active segment.
pub struct Reserve {
    disk: Arc<dyn Disk>,
    size: u64,
    stage: Mutex<Stage>,
    changed: Condvar,
    full: watch::Sender<bool>,
    /// Set during shutdown, so that no thread waits for free space any longer.
    is_ending: AtomicBool,
    /// Whether segments are created on demand instead of by a thread.
    is_inline: bool,
    thread: Mutex<Option<JoinHandle<()>>>,
}

enum Stage {
    Wanted,
    Ready(Box<dyn DiskFile>),
    Failed(io::ErrorKind, String),
    Stopped,
}

impl Reserve {
    /// Starts the thread, which immediately creates the first spare segment.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub fn start(disk: Arc<dyn Disk>, size: u64) -> io::Result<Arc<Self>> {
        let reserve = Self::new(disk, size, false);
        let maker = reserve.clone();
        let thread = thread::Builder::new().name("raft-reserve".into()).spawn(move || maker.run())?;
        *reserve.thread.lock().unwrap_or_else(PoisonError::into_inner) = Some(thread);
        Ok(reserve)
    }

    /// Creates a preallocator without a thread, for simulations. Segments are created on demand.
    #[must_use]
    pub fn without_thread(disk: Arc<dyn Disk>, size: u64) -> Arc<Self> {
        Self::new(disk, size, true)
    }

    fn new(disk: Arc<dyn Disk>, size: u64, is_inline: bool) -> Arc<Self> {
        Arc::new(Self {
            disk,
            size,
            stage: Mutex::new(Stage::Wanted),
            changed: Condvar::new(),
            full: watch::Sender::new(false),
            is_ending: AtomicBool::new(false),
            is_inline,
            thread: Mutex::default(),
        })
    }

    /// Returns a watch of whether the disk is too full for another segment.
    pub fn full(&self) -> watch::Receiver<bool> {
        self.full.subscribe()
    }

    /// Returns the segment size in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Waits briefly after a write into preallocated space failed because the disk is full. Returns
    /// whether to retry.
    pub fn wait_for_room(&self) -> bool {
        self.full.send_replace(true);
        let stage = self.lock();
        if !self.is_ending() {
            drop(self.changed.wait_timeout(stage, WRITE_RETRY));
        }
        !self.is_ending()
    }

    /// Cancels current and future waits for free space. Shutdown joins the writer, so the writer
    /// must not block on a full disk.
    pub fn end_waiting(&self) {
        let stage = self.lock();
        self.is_ending.store(true, Ordering::Release);
        drop(stage);
        self.changed.notify_all();
    }

    fn is_ending(&self) -> bool {
        self.is_ending.load(Ordering::Acquire)
    }

    /// Renames the spare segment to `name`, returns it, and triggers creation of the next one.
    /// Blocks until a spare is available.
    ///
    /// # Errors
    /// Fails on any disk error other than a full disk, or if the log is stopping.
    pub fn take(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let mut stage = self.lock();
        loop {
            match std::mem::replace(&mut *stage, Stage::Wanted) {
                Stage::Ready(file) => {
                    self.disk.rename(RESERVE, name)?;
                    self.changed.notify_all();
                    return Ok(file);
                }
                Stage::Wanted if self.is_inline => {
                    let file = self.disk.create(RESERVE, self.size)?;
                    self.disk.rename(RESERVE, name)?;
                    return Ok(file);
                }
                Stage::Wanted if self.is_ending() && *self.full.borrow() => {
                    return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is full and the raft log is shutting down"));
                }
                Stage::Wanted => stage = self.changed.wait(stage).unwrap_or_else(PoisonError::into_inner),
                Stage::Failed(kind, text) => {
                    *stage = Stage::Failed(kind, text.clone());
                    return Err(io::Error::new(kind, text));
                }
                Stage::Stopped => {
                    *stage = Stage::Stopped;
                    return Err(io::Error::other("the log is stopping"));
                }
            }
        }
    }

    /// Unblocks callers of [`Preallocator::take`] and stops the thread. Joins the thread, because
    /// it holds the directory lock.
    pub fn stop(&self) {
        *self.lock() = Stage::Stopped;
        self.changed.notify_all();
        let thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        if thread.is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the raft log preallocation thread panicked");
        }
    }

    fn run(&self) {
        let mut stage = self.lock();
        loop {
            match &*stage {
                Stage::Stopped | Stage::Failed(..) => return,
                Stage::Ready(_) => stage = self.changed.wait(stage).unwrap_or_else(PoisonError::into_inner),
                Stage::Wanted => {
                    drop(stage);
                    let made = self.disk.create(RESERVE, self.size);
                    stage = self.keep(made);
                }
            }
        }
    }

    fn keep(&self, made: io::Result<Box<dyn DiskFile>>) -> MutexGuard<'_, Stage> {
        let mut stage = self.lock();
        if matches!(*stage, Stage::Stopped) {
            return stage;
        }
        match made {
            Ok(file) => {
                *stage = Stage::Ready(file);
                self.changed.notify_all();
                if self.full.send_replace(false) {
                    tracing::info!("disk space for the raft log is available again");
                }
            }
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                if !self.full.send_replace(true) {
                    tracing::warn!("the disk is full; writes are rejected until there is space for another raft log segment");
                }
                self.changed.notify_all();
                stage = self.changed.wait_timeout(stage, RETRY).unwrap_or_else(PoisonError::into_inner).0;
            }
            Err(error) => {
                tracing::error!(%error, "failed to create a raft log segment");
                *stage = Stage::Failed(error.kind(), error.to_string());
                self.changed.notify_all();
            }
        }
        stage
    }

    fn lock(&self) -> MutexGuard<'_, Stage> {
        self.stage.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
