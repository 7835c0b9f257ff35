//! The btrfs file system that holds a host's snapshots: a subvolume if the directory is on btrfs, and otherwise
//! a file that grows on demand.
//!
//! All blocks of that file are reserved. If the host's disk could fill up beneath it, btrfs would get write errors
//! and become read-only.

mod growth;

use std::fs::{self, File};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{AtFlags, CWD, FallocateFlags, StatxAttributes, StatxFlags, fallocate, statfs, statvfs, statx};
use tokio::sync::Mutex;

use crate::error::failed;
use crate::program::{blocking, run};
use crate::set::entries;
use crate::{SnapshotError, VolumeSet};
use growth::{INITIAL_BYTES, Space};

const BTRFS_MAGIC: u32 = 0x9123_683e;

/// `nodev` keeps a received stream from writing to a device that it has created, and `nodiscard` keeps the file's
/// blocks reserved. With access times, reading a file would change the next snapshot.
const IMAGE_OPTIONS: &str = "loop,nodev,noatime,nodiscard";
const SUBVOLUME_OPTIONS: &str = "bind,nodev,noatime";
/// A second copy of the metadata would be in the same file, and would slow down each `fsync`.
const FORMAT_OPTIONS: [&str; 4] = ["--quiet", "--nodiscard", "--metadata=single", "--data=single"];
/// btrfs reserves many tree nodes for each scattered write, and a pool with little free space makes the writer wait for
/// them. Even smaller nodes could not hold the longest symbolic links.
const SMALL_NODES: &str = "--nodesize=8192";

/// A host's mounted pool.
#[derive(Debug, Clone)]
pub struct Pool {
    directory: PathBuf,
    is_growing: Arc<Mutex<()>>,
}

impl Pool {
    /// Mounts the pool in `directory`, and creates it if necessary. The mount outlives this process.
    ///
    /// # Errors
    /// The host lacks btrfs, its programs, loop devices or space.
    pub async fn open(directory: &Path) -> Result<Self, SnapshotError> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(directory.join("pool")).map_err(failed("create the pool's directory"))?;
        let pool = Self { directory: directory.canonicalize().map_err(failed("find the pool's directory"))?, is_growing: Arc::default() };
        if !is_mount_point(&pool.root()) {
            check_support().await?;
            // A file stays in use if the directory is moved to btrfs.
            if is_on_btrfs(directory) && !pool.image().exists() { pool.mount_subvolume().await? } else { pool.mount_image().await? }
        }
        Ok(pool)
    }

    /// Unmounts the pool.
    ///
    /// # Errors
    /// It is in use.
    pub async fn close(self) -> Result<(), SnapshotError> {
        run("umount", &[], &[&self.root()]).await.map(drop)
    }

    /// Returns whether a directory has a pool.
    #[must_use]
    pub fn exists_in(directory: &Path) -> bool {
        ["pool.img", "subvolume"].iter().any(|name| directory.join(name).exists())
    }

    /// Deletes the subvolumes of former owners whose volumes have all been removed, and then the empty sets other than
    /// `active`. Returns whether the pool is empty.
    ///
    /// # Errors
    /// The pool cannot be read or changed.
    pub async fn tidy(&self, active: &[u128]) -> Result<bool, SnapshotError> {
        let ids = entries(&self.root())?.into_iter().filter_map(|path| u128::from_str_radix(path.file_name()?.to_str()?, 16).ok());
        for id in Vec::from_iter(ids) {
            self.set(id).tidy(!active.contains(&id)).await?;
        }
        Ok(entries(&self.root())?.is_empty())
    }

    /// Deletes an empty pool, which returns its space to the host.
    ///
    /// # Errors
    /// It is in use.
    pub async fn remove(self) -> Result<(), SnapshotError> {
        let (image, subvolume) = (self.image(), self.directory.join("subvolume"));
        self.close().await?;
        if image.exists() {
            return blocking("delete the pool's file", move || fs::remove_file(image)).await;
        }
        run("btrfs", &["subvolume", "delete"], &[&subvolume]).await.map(drop)
    }

    /// Returns the set with this ID, which need not exist. Only one operation may run on it at a time.
    #[must_use]
    pub fn set(&self, id: u128) -> VolumeSet {
        VolumeSet::new(self.clone(), self.root().join(format!("{id:032x}")))
    }

    /// Grows the pool so that at least `bytes` are free. The owner of a set must call this often enough to stay ahead
    /// of its containers.
    ///
    /// # Errors
    /// The host's disk is too full. The pool has then grown as far as it may.
    pub async fn reserve(&self, bytes: u64) -> Result<(), SnapshotError> {
        let _is_growing = self.is_growing.lock().await;
        if let Ok(image) = self.image().metadata() {
            let usage = run("btrfs", &["filesystem", "usage", "--raw"], &[&self.root()]).await?;
            let [device, unallocated] = ["Device size:", "Device unallocated:"].map(|label| growth::figure(&usage, label).unwrap_or(0));
            let space = Space { free: free_bytes(&self.root())?, unallocated, host_free: free_bytes(&self.directory)? };
            let length = image.len().max(device + space.growth(bytes));
            // This also restores the blocks that `fstrim` has released.
            allocate(self.image(), length).await?;
            if length > device {
                run("losetup", &["--set-capacity"], &[&self.device().await?]).await?;
                run("btrfs", &["filesystem", "resize", "max"], &[&self.root()]).await?;
            }
        }
        self.require(bytes, free_bytes(&self.root())?)
    }

    fn require(&self, bytes: u64, available: u64) -> Result<(), SnapshotError> {
        if bytes <= available { Ok(()) } else { Err(SnapshotError::NoSpace { path: self.directory.clone(), bytes: bytes - available }) }
    }

    fn root(&self) -> PathBuf {
        self.directory.join("pool")
    }

    fn image(&self) -> PathBuf {
        self.directory.join("pool.img")
    }

    async fn device(&self) -> Result<String, SnapshotError> {
        let sources = run("findmnt", &["--noheadings", "--output=SOURCE", "--mountpoint"], &[&self.root()]).await?;
        Ok(sources.lines().last().unwrap_or_default().to_owned())
    }

    async fn mount_subvolume(&self) -> Result<(), SnapshotError> {
        let subvolume = self.directory.join("subvolume");
        if !subvolume.exists() {
            run("btrfs", &["subvolume", "create"], &[&subvolume]).await?;
        }
        run("mount", &["-o", SUBVOLUME_OPTIONS], &[&subvolume, &self.root()]).await.map(drop)
    }

    async fn mount_image(&self) -> Result<(), SnapshotError> {
        if !self.image().try_exists().map_err(failed("find the pool's file"))? {
            self.create_image().await?;
        }
        // If a container still has the file system mounted, `mount` reuses its loop device.
        run("mount", &["-t", "btrfs", "-o", IMAGE_OPTIONS], &[&self.image(), &self.root()]).await?;
        if let Err(error) = run("losetup", &["--direct-io=on"], &[&self.device().await?]).await {
            tracing::warn!(%error, "the pool cannot use direct I/O, so it is slower and its data is cached twice");
        }
        Ok(())
    }

    async fn create_image(&self) -> Result<(), SnapshotError> {
        let (new, image, directory) = (self.directory.join("pool.img.new"), self.image(), self.directory.clone());
        File::options().write(true).create(true).truncate(true).mode(0o600).open(&new).map_err(failed("create the pool's file"))?;
        self.require(INITIAL_BYTES + growth::HOST_RESERVE_BYTES, free_bytes(&directory)?)?;
        allocate(new.clone(), INITIAL_BYTES).await?;
        // A host with larger memory pages may refuse the small nodes.
        if run("mkfs.btrfs", &[&FORMAT_OPTIONS[..], &[SMALL_NODES]].concat(), &[&new]).await.is_err() {
            run("mkfs.btrfs", &FORMAT_OPTIONS, &[&new]).await?;
        }
        blocking("create the pool's file", move || {
            File::open(&new)?.sync_all()?;
            fs::rename(new, image)?;
            File::open(directory)?.sync_all()
        })
        .await
    }
}

/// Checks that this host can have a pool.
///
/// # Errors
/// The host lacks btrfs or its programs.
pub async fn check_support() -> Result<(), SnapshotError> {
    let is_listed = || fs::read_to_string("/proc/filesystems").is_ok_and(|list| list.split_whitespace().any(|name| name == "btrfs"));
    if !is_listed() && run("modprobe", &["btrfs"], &[]).await.is_err() {
        return Err(SnapshotError::NoKernelSupport);
    }
    run("btrfs", &["version"], &[]).await.map(drop)
}

async fn allocate(path: PathBuf, length: u64) -> Result<(), SnapshotError> {
    let work = move || Ok(fallocate(File::options().write(true).open(path)?, FallocateFlags::empty(), 0, length)?);
    blocking("reserve space for the pool", work).await
}

pub(crate) fn free_bytes(path: &Path) -> Result<u64, SnapshotError> {
    statvfs(path).map(|disk| disk.f_bavail * disk.f_frsize).map_err(failed("measure the free space"))
}

fn is_on_btrfs(path: &Path) -> bool {
    statfs(path).is_ok_and(|disk| u32::try_from(disk.f_type) == Ok(BTRFS_MAGIC))
}

fn is_mount_point(path: &Path) -> bool {
    statx(CWD, path, AtFlags::empty(), StatxFlags::empty()).is_ok_and(|status| status.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}
