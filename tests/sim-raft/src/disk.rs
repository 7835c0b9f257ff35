//! An in-memory disk on which only synced data is guaranteed to survive a power loss.
//!
//! The writes of a killed process stay in the page cache: the next process can read them, but a
//! power loss may still discard them. A call that changes a directory entry also makes it durable,
//! but a crash can occur in between. A crash can be scheduled for the middle of a future operation.

mod state;

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cluster_raft::disk::{Disk, DiskFile};
use cluster_raft::{EncryptionKey, KeySet};
use cluster_seeds::SeededRng;

use self::state::DiskState;

/// How a process crashes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CrashKind {
    /// Only the process is killed.
    Kill,
    /// The machine loses power. Unsynced data is lost or torn.
    PowerCut,
}

/// One process's handle to a disk. Its operations fail once that process has crashed.
#[derive(Debug, Clone)]
pub(crate) struct SimDisk {
    plate: Arc<Mutex<DiskState>>,
    process: u64,
}

impl SimDisk {
    pub(crate) fn new(chance: SeededRng) -> Self {
        Self { plate: Arc::new(Mutex::new(DiskState::new(chance))), process: 0 }
    }

    fn state(&self) -> MutexGuard<'_, DiskState> {
        self.plate.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the handle for a newly started process.
    pub(crate) fn start(&self) -> Self {
        Self { plate: self.plate.clone(), process: self.state().process() }
    }

    /// Returns whether the handle's process is still running.
    pub(crate) fn is_alive(&self) -> bool {
        self.state().process() == self.process
    }

    /// Returns the encryption keys of the current process. A machine's first process has none, and
    /// every second restart adds one.
    pub(crate) fn keys(&self) -> KeySet {
        let (seals, newest) = (KeySet::default(), u8::try_from(self.state().process().div_ceil(2)).unwrap_or(u8::MAX));
        seals.replace((1..=newest).map(|number| EncryptionKey::new(number.into(), &[number; 32])), false);
        seals
    }

    /// Crashes the current process.
    pub(crate) fn crash(&self, how: CrashKind) {
        self.state().crash(how);
    }

    /// Schedules a crash for the middle of the `operation`-th operation from now.
    pub(crate) fn schedule_crash(&self, operation: u32, how: CrashKind) {
        self.state().schedule_crash(operation, how);
    }

    /// Cancels a scheduled crash.
    pub(crate) fn cancel_crash(&self) {
        self.state().cancel_crash();
    }

    /// Returns a copy with only the data that is guaranteed to survive a power loss now.
    pub(crate) fn durable(&self) -> Self {
        Self { plate: Arc::new(Mutex::new(self.state().durable())), process: 0 }
    }

    /// Returns the number of bytes lost to power failures.
    pub(crate) fn lost_bytes(&self) -> u64 {
        self.state().lost_bytes()
    }

    fn with<T>(&self, work: impl FnOnce(&mut DiskState) -> io::Result<T>) -> io::Result<T> {
        let mut plate = self.state();
        if plate.process() != self.process {
            return Err(io::Error::other("the process has ended"));
        }
        work(&mut plate)
    }

    fn handle(&self, file: usize) -> Box<dyn DiskFile> {
        Box::new(SimFile { disk: self.clone(), file })
    }
}

impl Disk for SimDisk {
    fn names(&self) -> io::Result<Vec<String>> {
        self.with(DiskState::names)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.with(|plate| plate.find(name)).map(|file| self.handle(file))
    }

    fn create(&self, name: &str, size: u64) -> io::Result<Box<dyn DiskFile>> {
        self.with(|plate| plate.create(name, to_index(size)?)).map(|file| self.handle(file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.with(|plate| plate.rename(from, to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.with(|plate| plate.remove(name))
    }
}

#[derive(Debug)]
struct SimFile {
    disk: SimDisk,
    file: usize,
}

impl DiskFile for SimFile {
    fn length(&self) -> io::Result<u64> {
        self.disk.with(|plate| Ok(plate.bytes(self.file)?.len() as u64))
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        let start = to_index(offset)?;
        self.disk.with(|plate| {
            let part = plate.bytes(self.file)?.get(start..start + bytes.len()).ok_or(io::ErrorKind::UnexpectedEof)?;
            bytes.copy_from_slice(part);
            Ok(())
        })
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let start = to_index(offset)?;
        self.disk.with(|plate| plate.write(self.file, start, bytes))
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.with(|plate| plate.sync(self.file))
    }
}

fn to_index(offset: u64) -> io::Result<usize> {
    usize::try_from(offset).map_err(io::Error::other)
}

#[cfg(test)]
mod tests;
