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

use super::segment::SPARE_FILE;
use crate::disk::{Disk, DiskFile};

/// The interval between attempts to create the spare segment while the disk is full.
const ALLOCATE_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between retries of a write that failed because the disk is full, even though its
/// space was preallocated.
const WRITE_RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Keeps one spare segment ready to become the next active segment.
pub struct Preallocator {
    disk: Arc<dyn Disk>,
    size: u64,
    stage: Mutex<SpareState>,
    changed: Condvar,
    full: watch::Sender<bool>,
    /// Set during shutdown, so that no thread waits for free space any longer.
    is_ending: AtomicBool,
    /// Whether segments are created on demand instead of by a thread.
    is_inline: bool,
    thread: Mutex<Option<JoinHandle<()>>>,
}

enum SpareState {
    Needed,
    Ready(Box<dyn DiskFile>),
    Failed(io::ErrorKind, String),
    Stopped,
}

impl Preallocator {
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
            stage: Mutex::new(SpareState::Needed),
            changed: Condvar::new(),
            full: watch::Sender::new(false),
            is_ending: AtomicBool::new(false),
            is_inline,
            thread: Mutex::default(),
        })
    }

    /// Returns a watch channel that is true while the disk is too full for another segment.
    pub fn full(&self) -> watch::Receiver<bool> {
        self.full.subscribe()
    }

    /// Returns the segment size in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Waits briefly after a write into preallocated space failed because the disk is full. Returns
    /// whether to retry.
    pub fn wait_for_space(&self) -> bool {
        self.full.send_replace(true);
        let stage = self.lock();
        if !self.is_shutting_down() {
            drop(self.changed.wait_timeout(stage, WRITE_RETRY_INTERVAL));
        }
        !self.is_shutting_down()
    }

    /// Cancels current and future waits for free space. Shutdown joins the writer, so the writer
    /// must not block on a full disk.
    pub fn cancel_waits(&self) {
        let stage = self.lock();
        self.is_ending.store(true, Ordering::Release);
        drop(stage);
        self.changed.notify_all();
    }

    fn is_shutting_down(&self) -> bool {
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
            match std::mem::replace(&mut *stage, SpareState::Needed) {
                SpareState::Ready(file) => {
                    self.disk.rename(SPARE_FILE, name)?;
                    self.changed.notify_all();
                    return Ok(file);
                }
                SpareState::Needed if self.is_inline => {
                    let file = self.disk.create(SPARE_FILE, self.size)?;
                    self.disk.rename(SPARE_FILE, name)?;
                    return Ok(file);
                }
                SpareState::Needed if self.is_shutting_down() && *self.full.borrow() => {
                    return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is full and the raft log is shutting down"));
                }
                SpareState::Needed => stage = self.changed.wait(stage).unwrap_or_else(PoisonError::into_inner),
                SpareState::Failed(kind, text) => {
                    *stage = SpareState::Failed(kind, text.clone());
                    return Err(io::Error::new(kind, text));
                }
                SpareState::Stopped => {
                    *stage = SpareState::Stopped;
                    return Err(io::Error::other("the log is stopping"));
                }
            }
        }
    }

    /// Unblocks callers of [`Preallocator::take`] and stops the thread. Joins the thread, because
    /// it holds the directory lock.
    pub fn stop(&self) {
        *self.lock() = SpareState::Stopped;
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
                SpareState::Stopped | SpareState::Failed(..) => return,
                SpareState::Ready(_) => stage = self.changed.wait(stage).unwrap_or_else(PoisonError::into_inner),
                SpareState::Needed => {
                    drop(stage);
                    let made = self.disk.create(SPARE_FILE, self.size);
                    stage = self.record_result(made);
                }
            }
        }
    }

    fn record_result(&self, made: io::Result<Box<dyn DiskFile>>) -> MutexGuard<'_, SpareState> {
        let mut stage = self.lock();
        if matches!(*stage, SpareState::Stopped) {
            return stage;
        }
        match made {
            Ok(file) => {
                *stage = SpareState::Ready(file);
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
                stage = self.changed.wait_timeout(stage, ALLOCATE_RETRY_INTERVAL).unwrap_or_else(PoisonError::into_inner).0;
            }
            Err(error) => {
                tracing::error!(%error, "failed to create a raft log segment");
                *stage = SpareState::Failed(error.kind(), error.to_string());
                self.changed.notify_all();
            }
        }
        stage
    }

    fn lock(&self) -> MutexGuard<'_, SpareState> {
        self.stage.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
