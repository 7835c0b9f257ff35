//! An in-memory disk on which only synced data is guaranteed to survive a power loss.
//!
//! The writes of a killed process stay in the page cache: the next process can read them, but a
//! power loss may still discard them. A call that changes a directory entry also makes it durable,
//! but a crash can occur in between. A crash can be scheduled for the middle of a future operation.

mod plate;

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cluster_raft::disk::{Disk, DiskFile};
use cluster_raft::{Key, Seals};
use cluster_seeds::Chance;

use self::plate::Plate;

/// How a process crashes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// Only the process is killed.
    Kill,
    /// The machine loses power. Unsynced data is lost or torn.
    PowerCut,
}

/// One process's handle to a disk. Its operations fail once that process has crashed.
#[derive(Debug, Clone)]
pub(crate) struct SimDisk {
    plate: Arc<Mutex<Plate>>,
    process: u64,
}

impl SimDisk {
    pub(crate) fn new(chance: Chance) -> Self {
        Self { plate: Arc::new(Mutex::new(Plate::new(chance))), process: 0 }
    }

    fn plate(&self) -> MutexGuard<'_, Plate> {
        self.plate.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the handle for a newly started process.
    pub(crate) fn start(&self) -> Self {
        Self { plate: self.plate.clone(), process: self.plate().process() }
    }

    /// Returns whether the handle's process is still running.
    pub(crate) fn is_alive(&self) -> bool {
        self.plate().process() == self.process
    }

    /// Returns the encryption keys of the current process. A machine's first process has none, and
    /// every second restart adds one.
    pub(crate) fn seals(&self) -> Seals {
        let (seals, newest) = (Seals::default(), u8::try_from(self.plate().process().div_ceil(2)).unwrap_or(u8::MAX));
        seals.replace((1..=newest).map(|number| Key::new(number.into(), &[number; 32])), false);
        seals
    }

    /// Crashes the current process.
    pub(crate) fn end(&self, how: End) {
        self.plate().end(how);
    }

    /// Schedules a crash for the middle of the `operation`-th operation from now.
    pub(crate) fn light(&self, operation: u32, how: End) {
        self.plate().light(operation, how);
    }

    /// Cancels a scheduled crash.
    pub(crate) fn put_out(&self) {
        self.plate().put_out();
    }

    /// Returns a copy with only the data that is guaranteed to survive a power loss now.
    pub(crate) fn durable(&self) -> Self {
        Self { plate: Arc::new(Mutex::new(self.plate().durable())), process: 0 }
    }

    /// Returns the number of bytes lost to power failures.
    pub(crate) fn lost_bytes(&self) -> u64 {
        self.plate().lost_bytes()
    }

    fn with<T>(&self, work: impl FnOnce(&mut Plate) -> io::Result<T>) -> io::Result<T> {
        let mut plate = self.plate();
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
        self.with(Plate::names)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.with(|plate| plate.find(name)).map(|file| self.handle(file))
    }

    fn create(&self, name: &str, size: u64) -> io::Result<Box<dyn DiskFile>> {
        self.with(|plate| plate.create(name, place(size)?)).map(|file| self.handle(file))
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
        let start = place(offset)?;
        self.disk.with(|plate| {
            let part = plate.bytes(self.file)?.get(start..start + bytes.len()).ok_or(io::ErrorKind::UnexpectedEof)?;
            bytes.copy_from_slice(part);
            Ok(())
        })
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let start = place(offset)?;
        self.disk.with(|plate| plate.write(self.file, start, bytes))
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.with(|plate| plate.sync(self.file))
    }
}

fn place(offset: u64) -> io::Result<usize> {
    usize::try_from(offset).map_err(io::Error::other)
}

#[cfg(test)]
mod tests;
