//! Stores snapshots on disk. There is one current file, which is replaced by renaming. Temporary
//! files never survive a restart.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use cluster_state::State;

use super::snapshot::{SnapshotFile, SnapshotWriter, TempFile, encode};
use crate::disk::Disk;
use crate::encryption::KeySet;
use crate::types::SnapshotMeta;

pub(crate) const CURRENT_FILE: &str = "snapshot";
/// The name prefix of files that are being written.
const TEMPORARY: &str = "snapshot.";
/// The interval between attempts to write a snapshot while the disk is full.
const DISK_FULL_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The snapshots of one manager.
pub struct SnapshotStore {
    disk: Arc<dyn Disk>,
    seals: KeySet,
    current: Mutex<Option<(SnapshotMeta, SnapshotFile)>>,
    counter: AtomicU64,
}

impl SnapshotStore {
    /// Opens the current snapshot and removes partial files left by a crash.
    ///
    /// # Errors
    /// Fails if the directory cannot be read or the snapshot is corrupt.
    pub fn open(disk: Arc<dyn Disk>, seals: KeySet) -> io::Result<Self> {
        for name in disk.names()?.iter().filter(|name| name.starts_with(TEMPORARY)) {
            disk.remove(name)?;
        }
        let current = match disk.open(CURRENT_FILE) {
            Ok(file) => {
                let file = SnapshotFile::open(file, &seals)?;
                Some((file.meta()?, file))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        Ok(Self { disk, seals, current: Mutex::new(current), counter: AtomicU64::new(0) })
    }

    /// Returns the format of the snapshot on a disk, if there is one. It changes no file.
    pub(crate) fn stored_format(disk: &dyn Disk, seals: &KeySet) -> io::Result<Option<cluster_types::FormatVersion>> {
        match disk.open(CURRENT_FILE) {
            Ok(file) => SnapshotFile::open(file, seals)?.format(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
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
    pub fn temporary(&self) -> io::Result<(SnapshotWriter, TempFile)> {
        let number = self.counter.fetch_add(1, Ordering::Relaxed);
        let name = format!("{TEMPORARY}{number}");
        let temporary = TempFile { disk: self.disk.clone(), name };
        let file = self.disk.create(&temporary.name, 0)?;
        Ok((SnapshotWriter::new(file, &self.seals)?, temporary))
    }

    /// Writes a snapshot and makes it current, unless a newer one exists. Waits while the disk is
    /// full: a late snapshot only makes the log longer, and the log has its own preallocated space.
    ///
    /// # Errors
    /// Returns any I/O error except a full disk.
    pub fn build(&self, meta: &SnapshotMeta, state: &State) -> io::Result<SnapshotFile> {
        let last = self.current().and_then(|(_, file)| usize::try_from(file.length()).ok()).unwrap_or_default();
        let bytes = encode(meta, state, last + last / 4)?;
        let mut told = false;
        loop {
            match self.write(&bytes).and_then(|file| self.make_current(meta, &file).map(|()| file)) {
                Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                    if !std::mem::replace(&mut told, true) {
                        tracing::warn!(bytes = bytes.len(), "the disk is full; waiting for space to write the snapshot");
                    }
                    wait_before_retry();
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
    pub fn reencrypt(&self) -> io::Result<()> {
        match self.current() {
            Some((meta, file)) if !file.uses_newest_key(&self.seals) => self.make_current(&meta, &file),
            Some(_) | None => Ok(()),
        }
    }

    fn make_current(&self, meta: &SnapshotMeta, file: &SnapshotFile) -> io::Result<()> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        // A newer snapshot may have been received while this one was being built.
        if current.as_ref().is_some_and(|(newest, _)| newest.last_log_id > meta.last_log_id) {
            return Ok(());
        }
        // Rewrite the file if the key was rotated while it was being written.
        let file = if file.uses_newest_key(&self.seals) { file.clone() } else { self.write(&file.bytes()?)? };
        if let Some(temporary) = &file.temporary {
            self.disk.rename(&temporary.name, CURRENT_FILE)?;
        }
        *current = Some((meta.clone(), file.as_permanent()));
        Ok(())
    }
}

#[expect(clippy::disallowed_methods, reason = "this runs on a thread that may block")]
fn wait_before_retry() {
    thread::sleep(DISK_FULL_RETRY_INTERVAL);
}
