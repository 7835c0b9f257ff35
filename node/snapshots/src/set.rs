//! The volumes that are captured at one instant, and their snapshots. The directory of a set has these entries:
//!
//! | Entry | Content |
//! |---|---|
//! | `live` | The subvolume that containers write to, with a directory for each volume. A standby has none. |
//! | `snapshots/NAME` | A snapshot that is complete and durable on the standby |
//! | `snapshots/new-NAME` | A snapshot that is being sent or received |
//! | `replaced-NUMBER` | The live data of a former owner |
//!
//! Each change is one rename or one subvolume operation, so a crash leaves the old or the new state. In a subvolume, an
//! entry whose name starts with a dot is an incomplete copy or is being deleted.

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with, syncfs};

use crate::error::failed;
use crate::program::{blocking, run};
use crate::{Pool, SnapshotError};

const REPLACED_PREFIX: &str = "replaced-";
const IN_TRANSIT_PREFIX: &str = "new-";

/// The name of a snapshot on both hosts. Later snapshots have greater names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotName {
    /// The number of the pairing of an owner and a standby. It keeps the names of different owners apart.
    pub pairing: u64,
    /// The number within that pairing.
    pub number: u64,
}

impl SnapshotName {
    fn parse(text: &str) -> Option<Self> {
        let (pairing, number) = text.split_once('-')?;
        Some(Self { pairing: pairing.parse().ok()?, number: number.parse().ok()? }).filter(|name| name.to_string() == text)
    }

    pub(crate) fn in_transit(self) -> String {
        format!("{IN_TRANSIT_PREFIX}{self}")
    }
}

impl fmt::Display for SnapshotName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.pairing, self.number)
    }
}

/// One set of volumes on one host.
#[derive(Debug)]
pub struct VolumeSet {
    pub(crate) pool: Pool,
    directory: PathBuf,
}

impl VolumeSet {
    pub(crate) fn new(pool: Pool, directory: PathBuf) -> Self {
        Self { pool, directory }
    }

    /// Returns the directory that containers write to.
    #[must_use]
    pub fn live(&self) -> PathBuf {
        self.directory.join("live")
    }

    pub(crate) fn snapshot_directory(&self) -> PathBuf {
        self.directory.join("snapshots")
    }

    /// Returns the directory of a complete snapshot.
    ///
    /// # Errors
    /// The host does not have that snapshot.
    pub fn snapshot(&self, name: SnapshotName) -> Result<PathBuf, SnapshotError> {
        Some(self.snapshot_directory().join(name.to_string())).filter(|path| path.is_dir()).ok_or(SnapshotError::NoSnapshot(name))
    }

    /// Returns the complete snapshots, the oldest first.
    ///
    /// # Errors
    /// They cannot be listed.
    pub fn snapshots(&self) -> Result<Vec<SnapshotName>, SnapshotError> {
        let mut names = Vec::from_iter(self.entries()?.iter().filter_map(|path| name_of(path)));
        names.sort();
        Ok(names)
    }

    /// Returns the latest snapshot, which may still be in transit.
    ///
    /// # Errors
    /// The snapshots cannot be listed.
    pub fn latest(&self) -> Result<Option<SnapshotName>, SnapshotError> {
        let parse = |path: &PathBuf| SnapshotName::parse(path.file_name()?.to_str()?.trim_start_matches(IN_TRANSIT_PREFIX));
        Ok(self.entries()?.iter().filter_map(parse).max())
    }

    /// Creates an empty [`live`](Self::live) directory.
    ///
    /// # Errors
    /// It exists, or the pool is full.
    pub async fn create(&mut self) -> Result<(), SnapshotError> {
        self.prepare_vacant().await?;
        run("btrfs", &["subvolume", "create"], &[&self.live()]).await?;
        self.sync().await
    }

    /// Makes a writable copy of a snapshot the live data. This takes the same time at any size.
    ///
    /// # Errors
    /// The set has live data, or lacks that snapshot.
    pub async fn promote(&mut self, name: SnapshotName) -> Result<(), SnapshotError> {
        self.prepare_vacant().await?;
        run("btrfs", &["subvolume", "snapshot"], &[&self.snapshot(name)?, &self.live()]).await?;
        self.sync().await
    }

    /// Returns the name that [`set_aside`](Self::set_aside) gives to the live data.
    ///
    /// # Errors
    /// The set cannot be read.
    pub fn next_replaced(&self) -> Result<String, SnapshotError> {
        let last = entries(&self.directory)?.iter().filter_map(|path| replaced_number(path)).max();
        Ok(format!("{REPLACED_PREFIX}{}", last.unwrap_or(0).saturating_add(1)))
    }

    /// Keeps the live data of a former owner under another name, and returns its directory. The snapshots stay, so
    /// the host can become the standby with a small transfer.
    ///
    /// # Errors
    /// The set has no live data.
    pub async fn set_aside(&mut self) -> Result<PathBuf, SnapshotError> {
        let replaced = self.directory.join(self.next_replaced()?);
        rename(&self.live(), &replaced)?;
        self.sync().await.map(|()| replaced)
    }

    /// Deletes the live data of a former owner that has handed all of it over.
    ///
    /// # Errors
    /// The set has no live data.
    pub async fn delete_live(&mut self) -> Result<(), SnapshotError> {
        run("btrfs", &["subvolume", "delete"], &[&self.live()]).await?;
        self.sync().await
    }

    /// Deletes all snapshots.
    ///
    /// # Errors
    /// They cannot be listed or deleted.
    pub async fn delete_snapshots(&mut self) -> Result<(), SnapshotError> {
        self.prune(|_| false).await
    }

    /// Deletes the replaced subvolumes without a volume, and the set's directory if it `may_go` and has no data.
    pub(crate) async fn tidy(&self, may_go: bool) -> Result<(), SnapshotError> {
        let is_hidden = |path: &PathBuf| path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
        for path in entries(&self.directory)? {
            let is_unused = replaced_number(&path).is_some() || (may_go && path == self.snapshot_directory());
            if is_unused && entries(&path)?.iter().all(is_hidden) {
                run("btrfs", &["subvolume", "delete"], &[&path]).await?;
            }
        }
        if may_go && entries(&self.directory)?.is_empty() {
            fs::remove_dir(&self.directory).map_err(failed("delete an empty set"))?;
        }
        Ok(())
    }

    /// Takes the snapshot that is sent next. It is what a power failure would have left if all earlier writes had
    /// been synced, so the containers need no pause.
    ///
    /// # Errors
    /// The pool is full, or the snapshot would lack some files.
    pub async fn take(&mut self, name: SnapshotName) -> Result<(), SnapshotError> {
        self.prune(|_| true).await?;
        run("btrfs", &["subvolume", "snapshot", "-r"], &[&self.live(), &self.snapshot_directory().join(name.in_transit())]).await?;
        let nested = run("btrfs", &["subvolume", "list", "-o"], &[&self.live()]).await?;
        let path = |line: &str| line.split_once("/live/").map_or(line, |(_, path)| path).escape_debug().to_string();
        nested.lines().next().map_or(Ok(()), |line| Err(SnapshotError::NestedSubvolume(path(line))))
    }

    /// Records that the standby has a snapshot, which becomes the base of the next transfer.
    ///
    /// # Errors
    /// That snapshot is not the one in transit.
    pub async fn confirm(&mut self, name: SnapshotName) -> Result<(), SnapshotError> {
        self.complete(name)?;
        self.prune(|other| other == name).await
    }

    pub(crate) fn complete(&self, name: SnapshotName) -> Result<(), SnapshotError> {
        rename(&self.snapshot_directory().join(name.in_transit()), &self.snapshot_directory().join(name.to_string()))
    }

    /// Deletes everything in the directory of snapshots, except the complete ones that `keeps` selects.
    pub(crate) async fn prune(&self, keeps: impl Fn(SnapshotName) -> bool) -> Result<(), SnapshotError> {
        for path in self.entries()?.into_iter().filter(|path| !name_of(path).is_some_and(&keeps)) {
            // A hostile stream can leave other files here, and `btrfs` would follow a symlink.
            if !path.symlink_metadata().is_ok_and(|entry| entry.is_dir()) {
                fs::remove_file(path).map_err(failed("delete a snapshot"))?;
            } else if let Err(error) = run("btrfs", &["subvolume", "delete"], &[&path]).await {
                blocking("delete a snapshot", move || fs::remove_dir_all(path)).await.map_err(|_| error)?;
            }
        }
        Ok(())
    }

    /// Fails if the set has live data, and otherwise creates its directories.
    pub(crate) async fn prepare_vacant(&self) -> Result<(), SnapshotError> {
        if self.live().exists() {
            return Err(SnapshotError::Occupied(self.live()));
        }
        if !self.snapshot_directory().exists() {
            fs::create_dir_all(&self.directory).map_err(failed("create the directory of snapshots"))?;
            // Only a subvolume can be the root that a transfer is confined to.
            run("btrfs", &["subvolume", "create"], &[&self.snapshot_directory()]).await?;
        }
        Ok(())
    }

    /// Commits all changes of the pool, because `fsync` does not cover those of subvolumes.
    ///
    /// # Errors
    /// The disk fails.
    pub async fn sync(&self) -> Result<(), SnapshotError> {
        let directory = self.directory.clone();
        blocking("write the pool to the disk", move || Ok(syncfs(File::open(directory)?)?)).await
    }

    fn entries(&self) -> Result<Vec<PathBuf>, SnapshotError> {
        entries(&self.snapshot_directory())
    }
}

/// Returns the paths in a directory, which need not exist.
pub(crate) fn entries(directory: &Path) -> Result<Vec<PathBuf>, SnapshotError> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries.and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect()).map_err(failed("read the pool")),
    }
}

fn replaced_number(path: &Path) -> Option<u64> {
    path.file_name()?.to_str()?.strip_prefix(REPLACED_PREFIX)?.parse().ok()
}

fn name_of(path: &Path) -> Option<SnapshotName> {
    SnapshotName::parse(path.file_name()?.to_str()?).filter(|_| path.symlink_metadata().is_ok_and(|entry| entry.is_dir()))
}

fn rename(from: &Path, to: &Path) -> Result<(), SnapshotError> {
    renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE).map_err(failed("rename a subvolume"))
}
