//! A repository in a local directory.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use bytes::Bytes;
use cluster_api::pb::RepositoryFile;

use crate::store::{File, Listing, Store, directory};

/// The directory of files that are being written.
const PARTIAL: &str = "partial";
/// The space that backups leave free on a disk, which the daemon and the containers need too.
const RESERVED_PERCENT: u64 = 5;
const MAX_RESERVED_BYTES: u64 = 2 << 30;

/// A repository in a local directory. It never returns data from a damaged file.
#[derive(Debug, Clone)]
pub struct DirectoryStore {
    root: PathBuf,
    /// The files whose content has been checked against their names.
    intact: Arc<Mutex<BTreeSet<String>>>,
}

impl DirectoryStore {
    /// Returns the store in a directory, which is created with the first file.
    #[must_use]
    pub fn new(root: PathBuf) -> Self {
        Self { root, intact: Arc::default() }
    }

    /// Deletes the whole repository.
    pub(crate) async fn destroy(&self) -> Result<(), String> {
        self.blocking("delete", |store| ignore_missing(fs::remove_dir_all(&store.root)).map(drop)).await
    }

    async fn blocking<T: Send + 'static>(
        &self,
        verb: &str,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let store = self.clone();
        let done = cluster_async::spawn_blocking(move || work(&store)).await.map_err(io::Error::other).flatten();
        done.map_err(|error| format!("cannot {verb} the backups in {}: {error}", self.root.display()))
    }

    fn read(&self, file: &File, range: Option<Range<u64>>) -> io::Result<Bytes> {
        let path = self.root.join(file.path());
        let intact = || self.intact.lock().unwrap_or_else(PoisonError::into_inner);
        if range.is_none() || !intact().contains(&file.name) {
            let data = fs::read(&path)?;
            if !file.matches(&data) {
                return Err(io::Error::other(format!("{} is damaged", file.path())));
            }
            intact().insert(file.name.clone());
            if range.is_none() {
                return Ok(data.into());
            }
        }
        let (opened, range) = (fs::File::open(path)?, range.unwrap_or_default());
        let length =
            usize::try_from(range.end - range.start).ok().filter(|_| opened.metadata().is_ok_and(|found| range.end <= found.len()));
        let mut data = vec![0; length.ok_or(io::ErrorKind::UnexpectedEof)?];
        opened.read_exact_at(&mut data, range.start).map(|()| data.into())
    }

    fn write(&self, file: &File, data: &[u8]) -> io::Result<()> {
        let (path, partial) = (self.root.join(file.path()), self.root.join(PARTIAL).join(format!("{:x}", rand::random::<u128>())));
        let parent = path.parent().unwrap_or(&self.root);
        create_durably(parent)?;
        create_durably(&self.root.join(PARTIAL))?;
        // Locks and metadata are exempt, so that a prune can still free space.
        if file.kind == RepositoryFile::FilePack {
            check_space(parent, data.len() as u64)?;
        }
        let written = fs::File::create_new(&partial).and_then(|mut out| out.write_all(data).and_then(|()| out.sync_all()));
        written.and_then(|()| fs::rename(&partial, &path)).inspect_err(|_| drop(fs::remove_file(&partial)))?;
        fs::File::open(parent)?.sync_all()
    }

    /// Deletes the files of writes that a crash interrupted.
    pub(crate) fn remove_old_partial_files(&self) {
        let is_old = |entry: &fs::DirEntry| {
            entry.metadata().and_then(|found| found.modified()).is_ok_and(|at| at.elapsed().is_ok_and(|age| age.as_secs() > 3_600))
        };
        for entry in fs::read_dir(self.root.join(PARTIAL)).into_iter().flatten().flatten().filter(is_old) {
            // The next job tries again.
            let _ = fs::remove_file(entry.path());
        }
    }
}

fn create_durably(directory: &Path) -> io::Result<()> {
    let Some(parent) = directory.parent().filter(|_| !directory.is_dir()) else { return Ok(()) };
    create_durably(parent)?;
    fs::DirBuilder::new().mode(0o700).recursive(true).create(directory)?;
    fs::File::open(parent)?.sync_all()
}

fn check_space(directory: &Path, needed: u64) -> io::Result<()> {
    spare_bytes(directory)
        .and_then(|spare| if needed <= spare { Ok(()) } else { Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is nearly full")) })
}

/// Returns the number of bytes that backups may still write to the disk that holds `path`.
///
/// # Errors
/// The path does not exist.
pub fn spare_bytes(path: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(path)?;
    let reserved = (disk.f_blocks * disk.f_frsize / 100 * RESERVED_PERCENT).min(MAX_RESERVED_BYTES);
    Ok((disk.f_bavail * disk.f_frsize).saturating_sub(reserved))
}

fn list_into(files: &mut Listing, kind: RepositoryFile, directory: &Path) -> io::Result<()> {
    for entry in ignore_missing(fs::read_dir(directory))?.into_iter().flatten() {
        let entry = entry?;
        let Some(found) = ignore_missing(entry.metadata())? else { continue };
        if found.is_dir() {
            list_into(files, kind, &entry.path())?;
        } else if let Ok(file) = File::new(kind, &entry.file_name().to_string_lossy()) {
            files.insert(file.name, found.len());
        }
    }
    Ok(())
}

fn ignore_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    result.map(Some).or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(None) } else { Err(error) })
}

#[async_trait]
impl Store for DirectoryStore {
    async fn list(&self, kind: RepositoryFile) -> Result<Listing, String> {
        let list = move |store: &Self| {
            let (mut files, path) = (Listing::new(), store.root.join(directory(kind)));
            match kind {
                RepositoryFile::FileConfig => files.extend(ignore_missing(fs::metadata(path))?.map(|found| (String::new(), found.len()))),
                _ => list_into(&mut files, kind, &path)?,
            }
            Ok(files)
        };
        self.blocking("list", list).await
    }

    async fn get(&self, file: &File, range: Option<Range<u64>>) -> Result<Option<Bytes>, String> {
        let file = file.clone();
        self.blocking("read", move |store| ignore_missing(store.read(&file, range))).await
    }

    async fn put(&self, file: &File, data: Bytes) -> Result<(), String> {
        let file = file.clone();
        self.blocking("write", move |store| store.write(&file, &data)).await
    }

    async fn delete(&self, file: &File) -> Result<(), String> {
        let path = self.root.join(file.path());
        self.blocking("delete", move |_| ignore_missing(fs::remove_file(path)).map(drop)).await
    }
}
