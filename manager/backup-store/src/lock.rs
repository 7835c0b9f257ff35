//! restic's lock files, which keep `restic prune` and our jobs out of each other's way.
//!
//! The leader serializes its own jobs on a repository. Any lock with its own name is therefore left
//! from an earlier job or an earlier leader, and is removed at once instead of waiting for it to
//! become stale.

use std::sync::Arc;
use std::time::Duration;

use aes256ctr_poly1305aes::aead::Aead as _;
use aes256ctr_poly1305aes::{Aes256CtrPoly1305Aes, Key, Nonce};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use cluster_api::pb::RepositoryFile;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use crate::store::{File, Store, sha256_hex};

/// restic refreshes its locks at this interval, and `restic unlock` removes those that are older than
/// the limit.
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);
const STALE_AFTER: SignedDuration = SignedDuration::from_mins(30);
/// How long refreshes may fail. The last attempt must end before the lock is stale.
const MAX_UNREFRESHED: Duration = Duration::from_secs(15 * 60);
const NONCE_BYTES: usize = 16;
/// The first byte of a file whose JSON is compressed.
const COMPRESSED: u8 = 2;
const MAX_LOCK_BYTES: usize = 64 << 10;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct LockFile {
    time: String,
    exclusive: bool,
    hostname: String,
    username: String,
    pid: u32,
}

/// A lock on a repository. Dropping it releases the lock in the background.
pub struct RepositoryLock {
    store: Arc<dyn Store>,
    cipher: Aes256CtrPoly1305Aes,
    owner: String,
    is_exclusive: bool,
    file: Option<File>,
}

impl RepositoryLock {
    /// Locks a repository. `key` is its master key, and `owner` identifies the cluster.
    ///
    /// # Errors
    /// Another program holds a conflicting lock, or the store fails.
    pub async fn acquire(store: Arc<dyn Store>, key: &[u8], owner: &str, is_exclusive: bool) -> Result<Self, String> {
        let cipher = cipher(key).ok_or("the stored key of the repository is not valid")?;
        let mut lock = Self { store, cipher, owner: owner.to_owned(), is_exclusive, file: None };
        // Writing before checking ensures that at least one of two competitors sees the other.
        lock.write().await?;
        for name in lock.store.list(RepositoryFile::FileLock).await?.keys() {
            let file = File::new(RepositoryFile::FileLock, name)?;
            if lock.file.as_ref() != Some(&file) {
                lock.check_other(&file).await?;
            }
        }
        Ok(lock)
    }

    /// Refreshes the lock until that has failed for too long, and returns the reason.
    pub async fn keep(&mut self) -> String {
        let mut refreshed = tokio::time::Instant::now();
        loop {
            tokio::time::sleep(REFRESH_INTERVAL).await;
            match self.write().await {
                Ok(()) => refreshed = tokio::time::Instant::now(),
                Err(error) if refreshed.elapsed() < MAX_UNREFRESHED => tracing::warn!(%error, "failed to refresh a repository's lock"),
                Err(error) => return format!("the repository's lock cannot be refreshed: {error}"),
            }
        }
    }

    /// Releases the lock.
    pub async fn release(mut self) {
        remove(Arc::clone(&self.store), self.file.take()).await;
    }

    /// Releases the lock, and reports a failure instead of logging it.
    ///
    /// # Errors
    /// The store does not allow deleting files.
    pub async fn try_release(mut self) -> Result<(), String> {
        let Some(file) = self.file.take() else { return Ok(()) };
        self.store.delete(&file).await
    }

    async fn write(&mut self) -> Result<(), String> {
        let (time, hostname) = (Timestamp::now().to_string(), self.owner.clone());
        let content = LockFile { time, exclusive: self.is_exclusive, hostname, username: "cluster".to_owned(), pid: std::process::id() };
        let (nonce, plain) = (rand::random::<[u8; NONCE_BYTES]>(), serde_json::to_vec(&content).map_err(|error| error.to_string())?);
        let sealed = self.cipher.encrypt(Nonce::from_slice(&nonce), plain.as_slice()).map_err(|error| error.to_string())?;
        let data = [nonce.as_slice(), &sealed].concat();
        let file = File::new(RepositoryFile::FileLock, &sha256_hex(&data))?;
        self.store.put(&file, data.into()).await?;
        remove(Arc::clone(&self.store), self.file.replace(file)).await;
        Ok(())
    }

    async fn check_other(&self, file: &File) -> Result<(), String> {
        let Some(other) = self.store.get(file, None).await?.and_then(|data| self.decode(&data)) else { return Ok(()) };
        if other.hostname == self.owner {
            return self.store.delete(file).await;
        }
        let is_stale = other.time.parse().is_ok_and(|time| Timestamp::now().duration_since(time) > STALE_AFTER);
        if is_stale || !(other.exclusive || self.is_exclusive) {
            return Ok(());
        }
        let LockFile { username, hostname, time, .. } = other;
        Err(format!(
            "the repository has been locked by {username} on {hostname} since {time}; if that program has ended, \
             wait until the lock is {} minutes old, or run `restic unlock --remove-all` on that repository",
            STALE_AFTER.as_mins()
        ))
    }

    fn decode(&self, data: &[u8]) -> Option<LockFile> {
        let (nonce, sealed) = data.split_at_checked(NONCE_BYTES)?;
        let plain = self.cipher.decrypt(Nonce::from_slice(nonce), sealed).ok()?;
        match plain.split_first()? {
            (&COMPRESSED, packed) => serde_json::from_slice(&zstd::bulk::decompress(packed, MAX_LOCK_BYTES).ok()?).ok(),
            _ => serde_json::from_slice(&plain).ok(),
        }
    }
}

impl Drop for RepositoryLock {
    fn drop(&mut self) {
        if let (Some(file), Ok(runtime)) = (self.file.take(), tokio::runtime::Handle::try_current()) {
            runtime.spawn(remove(Arc::clone(&self.store), Some(file)));
        }
    }
}

async fn remove(store: Arc<dyn Store>, file: Option<File>) {
    let Some(file) = file else { return };
    if let Err(error) = store.delete(&file).await {
        tracing::warn!(%error, "failed to remove a lock from a backup repository; the next job removes it");
    }
}

/// Returns the cipher for a master key in restic's JSON form.
fn cipher(key: &[u8]) -> Option<Aes256CtrPoly1305Aes> {
    let key: serde_json::Value = serde_json::from_slice(key).ok()?;
    let parts = [&key["encrypt"], &key["mac"]["k"], &key["mac"]["r"]].map(|part| BASE64_STANDARD.decode(part.as_str()?).ok());
    let key = Key::from_exact_iter(parts.into_iter().collect::<Option<Vec<_>>>()?.concat())?;
    Some(Aes256CtrPoly1305Aes::new(&key))
}
