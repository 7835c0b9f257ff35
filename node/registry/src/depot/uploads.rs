//! Resumable blob uploads from clients, in one or more chunks, with the digest given at the end. An
//! upload survives dropped connections and daemon restarts, and expires after a day of inactivity.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use cluster_types::time::Timestamp;
use futures::{Stream, StreamExt as _};
use tokio::sync::OwnedMutexGuard;
use tokio::time::timeout;

use super::disk::Disk;
use super::draft::Draft;
use super::error::DepotError;
use super::on_a_thread;
use crate::digest::{Algorithm, Digest};

/// The maximum number of concurrent uploads. At the limit, idle uploads are evicted.
const MOST: usize = 4096;
/// The maximum number of concurrent uploads of one client.
const OF_ONE: usize = MOST / 4;
/// The number of idle uploads that are evicted at once.
const SOME: usize = MOST / 16;
/// An upload that receives no data for this long is idle and may be evicted.
const LEFT: Duration = Duration::from_secs(10 * 60);
/// An upload that receives no data for this long is always removed.
const STALE: Duration = Duration::from_secs(24 * 60 * 60);
/// How long a request waits for another one that is writing to the same upload. That is usually the
/// client's previous connection, which has not been detected as broken yet.
const PATIENCE: Duration = Duration::from_secs(5);

/// The length and hash of an upload's file. `None` after a restart or an error, in which case the
/// file is hashed again.
type Known = Arc<tokio::sync::Mutex<Option<Draft>>>;

/// The uploads in progress.
pub(super) struct Uploads {
    disk: Arc<Disk>,
    all: Mutex<HashMap<String, Known>>,
    /// No existing upload becomes idle before this time. This avoids scanning all uploads for every
    /// rejected request.
    busy_until: Mutex<Timestamp>,
}

/// Exclusive write access to an upload. It moves into the blocking threads, so a canceled request
/// does not release it during a write.
struct Turn {
    path: PathBuf,
    file: File,
    known: OwnedMutexGuard<Option<Draft>>,
}

/// Unregisters an upload when dropped, even if the request that finishes it is canceled.
struct Leaving<'a> {
    uploads: &'a Uploads,
    name: &'a str,
}

impl Uploads {
    pub(super) fn open(disk: Arc<Disk>) -> io::Result<Self> {
        let entries = fs::read_dir(disk.uploads())?;
        let all = entries.map(|entry| Ok((entry?.file_name().to_string_lossy().into_owned(), Known::default())));
        let all = all.collect::<io::Result<_>>()?;
        Ok(Self { disk, all: Mutex::new(all), busy_until: Mutex::new(Timestamp(0)) })
    }

    /// Starts an upload and returns its ID, which is unguessable and starts with a hash that
    /// identifies the client.
    pub(super) fn begin(&self, client: &str, now: Timestamp) -> Result<String, DepotError> {
        let mark = format!("{:.8}", Digest::of(Algorithm::Sha256, client.as_bytes()).hex());
        let has_place = self.has_place(&mark) || (self.make_room(now) && self.has_place(&mark));
        if !has_place {
            return Err(DepotError::Crowded);
        }
        let name = format!("{mark}{:032x}", rand::random::<u128>());
        File::create_new(self.path(&name)).map_err(DepotError::io("starting an upload"))?;
        self.all().insert(name.clone(), Known::default());
        Ok(name)
    }

    fn has_place(&self, mark: &str) -> bool {
        let all = self.all();
        // Skip counting the client's uploads while the total is small.
        all.len() < OF_ONE || (all.len() < MOST && all.keys().filter(|name| name.starts_with(mark)).count() < OF_ONE)
    }

    /// Returns the offset at which an upload continues.
    pub(super) fn offset(&self, name: &str) -> Result<u64, DepotError> {
        self.find(name)?;
        fs::metadata(self.path(name)).map(|metadata| metadata.len()).map_err(|_| DepotError::NoUpload)
    }

    /// Appends a stream, checking the offset `at` if given, and returns the new length. If the
    /// stream fails, the data received so far is kept.
    pub(super) async fn append<S, E>(&self, name: &str, at: Option<u64>, stream: S) -> Result<u64, DepotError>
    where
        S: Stream<Item = Result<Bytes, E>> + Send,
        E: std::fmt::Display,
    {
        let mut turn = self.turn(name).await?;
        if let Some(at) = at.filter(|at| *at != turn.length()) {
            tracing::debug!(upload = name, at, goes_on = turn.length(), "received an upload chunk out of order");
            return Err(DepotError::Offset { at: turn.length() });
        }
        let mut stream = std::pin::pin!(stream);
        while let Some(piece) = stream.next().await {
            let piece = piece.map_err(|error| DepotError::Source(error.to_string()))?;
            let disk = Arc::clone(&self.disk);
            let written = on_a_thread("storing an upload", move || turn.write(&piece, &disk).map(|()| turn)).await;
            if let Err(DepotError::Full) = written {
                self.cancel(name)?;
            }
            turn = written?;
        }
        Ok(turn.length())
    }

    /// Turns an upload into a blob that is leased to a repository, and returns its size. The upload
    /// is deleted if its digest does not match.
    pub(super) async fn finish(&self, name: &str, expected: &Digest, repository: &str, now: Timestamp) -> Result<u64, DepotError> {
        let turn = self.turn(name).await?;
        let _leaving = Leaving { uploads: self, name };
        let (disk, expected, repository, size) = (Arc::clone(&self.disk), expected.clone(), repository.to_owned(), turn.length());
        let finished = on_a_thread("finishing an upload", move || turn.finish(&disk, expected, &repository, now)).await;
        finished.map_err(|error| self.explain(name, error))?.map(|()| size)
    }

    /// Cancels an upload and deletes its file.
    pub(super) fn cancel(&self, name: &str) -> Result<(), DepotError> {
        self.all().remove(name).ok_or(DepotError::NoUpload)?;
        fs::remove_file(self.path(name)).map_err(DepotError::io("canceling an upload"))
    }

    /// Removes uploads that have been inactive for a day, or for a few minutes if the disk has been
    /// full.
    pub(super) fn clear(&self, now: Timestamp) {
        let patience = if self.disk.was_full() { LEFT } else { STALE };
        for (name, touched) in self.touched() {
            if now.since(touched) > patience {
                let _ = self.cancel(&name);
            }
        }
    }

    /// Evicts a batch of the longest-idle uploads. Returns whether any were evicted.
    fn make_room(&self, now: Timestamp) -> bool {
        let mut busy_until = self.busy_until.lock().unwrap_or_else(PoisonError::into_inner);
        if now < *busy_until {
            return false;
        }
        let mut all = self.touched();
        all.sort_unstable_by_key(|(_, touched)| *touched);
        let left = all.iter().take(SOME).take_while(|(_, touched)| now.since(*touched) > LEFT);
        let removed = left.filter(|(name, _)| self.cancel(name).is_ok()).count();
        if removed == 0 {
            *busy_until = all.first().map_or(now, |(_, touched)| touched.plus(LEFT));
        }
        removed > 0
    }

    /// Returns each upload with the time of its last write.
    fn touched(&self) -> Vec<(String, Timestamp)> {
        let names: Vec<String> = self.all().keys().cloned().collect();
        let touched = |name: &str| fs::metadata(self.path(name)).ok()?.modified().ok()?.duration_since(SystemTime::UNIX_EPOCH).ok();
        names.into_iter().filter_map(|name| touched(&name).map(|at| (name, Timestamp::of(at)))).collect()
    }

    async fn turn(&self, name: &str) -> Result<Turn, DepotError> {
        let known = timeout(PATIENCE, self.find(name)?.lock_owned()).await.map_err(|_| DepotError::Busy)?;
        let path = self.path(name);
        let turn = on_a_thread("opening an upload", move || Turn::begin(path, known)).await;
        turn.map_err(|error| self.explain(name, error))
    }

    /// Reports a failure that was caused by a concurrent cancellation as an unknown upload rather
    /// than a disk error.
    fn explain(&self, name: &str, error: DepotError) -> DepotError {
        if self.find(name).is_err() { DepotError::NoUpload } else { error }
    }

    fn find(&self, name: &str) -> Result<Known, DepotError> {
        self.all().get(name).cloned().ok_or(DepotError::NoUpload)
    }

    /// Returns an upload's path. `name` must be a registered ID, because only those are safe file
    /// names.
    fn path(&self, name: &str) -> PathBuf {
        self.disk.uploads().join(name)
    }

    fn all(&self) -> MutexGuard<'_, HashMap<String, Known>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Turn {
    fn begin(path: PathBuf, mut known: OwnedMutexGuard<Option<Draft>>) -> io::Result<Self> {
        let file = File::options().read(true).write(true).open(&path)?;
        if known.is_none() {
            *known = Some(Draft::read(Algorithm::Sha256, &file)?);
        }
        Ok(Self { path, file, known })
    }

    fn length(&self) -> u64 {
        self.known.as_ref().map_or(0, Draft::length)
    }

    fn write(&mut self, piece: &[u8], disk: &Disk) -> io::Result<()> {
        let Some(mut draft) = self.known.take() else { return Err(io::Error::other("an earlier write failed")) };
        draft.write(&self.file, piece, disk)?;
        *self.known = Some(draft);
        Ok(())
    }

    fn finish(self, disk: &Disk, expected: Digest, repository: &str, now: Timestamp) -> io::Result<Result<(), DepotError>> {
        let kept = self.keep(disk, expected, repository, now);
        // The file no longer exists if it was moved into the store.
        let _ = fs::remove_file(&self.path);
        kept
    }

    fn keep(&self, disk: &Disk, expected: Digest, repository: &str, now: Timestamp) -> io::Result<Result<(), DepotError>> {
        let Some(draft) = &*self.known else { return Err(io::Error::other("an earlier write failed")) };
        let found = draft.digest(&self.file, &expected)?;
        if found != expected {
            return Ok(Err(DepotError::Mismatch { expected, found }));
        }
        disk.keep(&self.file, &self.path, &expected, || disk.promise(&expected, repository, now)).map(Ok)
    }
}

impl Drop for Leaving<'_> {
    fn drop(&mut self) {
        self.uploads.all().remove(self.name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn who_leaves_at_the_end_of_an_upload_leaves_no_trace_of_it() {
        let folder = tempfile::tempdir().unwrap();
        let uploads = Uploads::open(Arc::new(Disk::open(folder.path().to_owned()).unwrap())).unwrap();
        let digest = Digest::of(Algorithm::Sha256, b"right");
        for (content, polls) in (0..8).flat_map(|polls| [("right", polls), ("wrong", polls)]) {
            let name = uploads.begin("", Timestamp(0)).unwrap();
            uploads.append(&name, None, futures::stream::iter([Ok::<_, String>(content.into())])).await.unwrap();
            let mut finished = Box::pin(uploads.finish(&name, &digest, "app", Timestamp(0)));
            for _ in 0..polls {
                if futures::poll!(&mut finished).is_ready() {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            drop(finished);
            let agree = async {
                while uploads.path(&name).exists() != uploads.all().contains_key(&name) {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            };
            assert!(timeout(Duration::from_secs(20), agree).await.is_ok(), "{content}, {polls}");
        }
    }
}
