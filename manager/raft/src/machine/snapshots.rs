//! Stores snapshots on disk. There is one current file, which is replaced by renaming. Temporary
//! files never survive a restart.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use cluster_state::State;

use super::snapshot::{Fresh, SnapshotFile, Temporary, compose};
use crate::disk::Disk;
use crate::seal::Seals;
use crate::types::SnapshotMeta;

const CURRENT: &str = "snapshot";
/// The name prefix of files that are being written.
const TEMPORARY: &str = "snapshot.";
/// The interval between attempts to write a snapshot while the disk is full.
const RETRY: Duration = Duration::from_secs(1);

/// The snapshots of one manager.
pub struct Snapshots {
    disk: Arc<dyn Disk>,
    seals: Seals,
    current: Mutex<Option<(SnapshotMeta, SnapshotFile)>>,
    counter: AtomicU64,
}

impl Snapshots {
    /// Opens the current snapshot and removes partial files left by a crash.
    ///
    /// # Errors
    /// Fails if the directory cannot be read or the snapshot is corrupt.
    pub fn open(disk: Arc<dyn Disk>, seals: Seals) -> io::Result<Self> {
        for name in disk.names()?.iter().filter(|name| name.starts_with(TEMPORARY)) {
            disk.remove(name)?;
        }
        let current = match disk.open(CURRENT) {
            Ok(file) => {
                let file = SnapshotFile::open(file, &seals)?;
                Some((file.meta()?, file))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        Ok(Self { disk, seals, current: Mutex::new(current), counter: AtomicU64::new(0) })
    }

    /// Returns the latest snapshot.
    #[must_use]
    pub fn current(&self) -> Option<(SnapshotMeta, SnapshotFile)> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Creates an empty temporary file for a snapshot that is being built or received.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn temporary(&self) -> io::Result<(Fresh, Temporary)> {
        let number = self.counter.fetch_add(1, Ordering::Relaxed);
        let name = format!("{TEMPORARY}{number}");
        let temporary = Temporary { disk: self.disk.clone(), name };
        let file = self.disk.create(&temporary.name, 0)?;
        Ok((Fresh::new(file, &self.seals)?, temporary))
    }

    /// Writes a snapshot and makes it current, unless a newer one exists. Waits while the disk is
    /// full: a late snapshot only makes the log longer, and the log has its own preallocated space.
    ///
    /// # Errors
    /// Returns any I/O error except a full disk.
    pub fn build(&self, meta: &SnapshotMeta, state: &State) -> io::Result<SnapshotFile> {
        let bytes = compose(meta, state)?;
        let mut told = false;
        loop {
            match self.write(&bytes).and_then(|file| self.make_current(meta, &file).map(|()| file)) {
                Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                    if !std::mem::replace(&mut told, true) {
                        tracing::warn!(bytes = bytes.len(), "the disk is full; waiting for space to write the snapshot");
                    }
                    wait();
                }
                kept => return kept,
            }
        }
    }

    /// Validates a snapshot, makes it current and returns its state.
    ///
    /// # Errors
    /// Fails if the snapshot is corrupt, does not match `meta`, or cannot be stored.
    pub fn install(&self, meta: &SnapshotMeta, snapshot: &SnapshotFile) -> io::Result<State> {
        if snapshot.meta()? != *meta {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the snapshot does not match the metadata sent with it"));
        }
        let state = snapshot.state()?;
        let ours = snapshot.temporary.as_ref().is_some_and(|temporary| Arc::ptr_eq(&temporary.disk, &self.disk));
        let file = if ours { snapshot.clone() } else { self.write(&snapshot.bytes()?)? };
        self.make_current(meta, &file)?;
        Ok(state)
    }

    fn write(&self, bytes: &[u8]) -> io::Result<SnapshotFile> {
        let (mut fresh, temporary) = self.temporary()?;
        fresh.append(bytes)?;
        SnapshotFile::finish(fresh, temporary)
    }

    /// Rewrites the current snapshot unless it already uses the newest key. On return, it is
    /// neither plaintext nor encrypted with an older key.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn renew(&self) -> io::Result<()> {
        match self.current() {
            Some((meta, file)) if !file.has_newest_seal(&self.seals) => self.make_current(&meta, &file),
            Some(_) | None => Ok(()),
        }
    }

    fn make_current(&self, meta: &SnapshotMeta, file: &SnapshotFile) -> io::Result<()> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        // A newer snapshot may have been received while this one was being built.
        if current.as_ref().is_some_and(|(newest, _)| newest.last_log_id > meta.last_log_id) {
            return Ok(());
        }
        // The key may have been rotated since this file was started.
        let file = if file.has_newest_seal(&self.seals) { file.clone() } else { self.write(&file.bytes()?)? };
        if let Some(temporary) = &file.temporary {
            self.disk.rename(&temporary.name, CURRENT)?;
        }
        *current = Some((meta.clone(), file.kept()));
        Ok(())
    }
}

#[expect(clippy::disallowed_methods, reason = "this runs on a thread that may block")]
fn wait() {
    thread::sleep(RETRY);
}
