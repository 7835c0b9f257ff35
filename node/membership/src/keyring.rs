//! The keys that encrypt a manager's Raft log, snapshots and private key. They are stored in one
//! file next to the identity, either in plaintext or encrypted with the cluster's unlock key
//! (autolock). Setting, rotating or removing the unlock key is therefore a single atomic file
//! replacement.
//!
//! Keys are never deleted while the manager is a Raft member, so all data remains readable after a
//! crash. The cluster state determines the encryption settings (see [`crate::encryption`]).

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cluster_raft::{EncryptionKey, KeySet};
use cluster_types::UnlockKey;
use serde::{Deserialize, Serialize};

use cluster_host::files::replace;

/// The associated data of the encrypted keyring. It prevents other data encrypted with the same key
/// from being accepted as a keyring.
const PLACE: &[u8] = b"keyring";

/// The keyring of one data directory. Clones share the same keys.
#[derive(Clone)]
pub struct Keyring {
    path: PathBuf,
    seals: KeySet,
    state: Arc<Mutex<State>>,
}

enum State {
    Open(Ring),
    Locked(Locked),
}

/// The decrypted keys. This is also the file format when there is no unlock key.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Ring {
    /// The data keys. New data is encrypted with the last one.
    keys: Vec<DataKey>,
    /// Whether all data on disk is encrypted with the last key.
    settled: bool,
    /// The unlock key that protects the keyring on disk, if any.
    #[serde(skip)]
    lock: Option<UnlockKey>,
}

#[derive(Clone, Serialize, Deserialize)]
struct DataKey {
    number: u32,
    secret: [u8; 32],
}

/// The keys, encrypted with an unlock key.
#[derive(Clone, Serialize, Deserialize)]
struct Locked {
    /// The checksum of the unlock key.
    locked_with: String,
    ring: Vec<u8>,
}

/// The content of the keyring file.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Stored {
    Locked(Locked),
    Open(Ring),
}

/// An error in unlocking the keyring.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WrongKey {
    /// The keyring was locked with a different key.
    #[error("this manager was locked with another key: the correct key ends in -{wanted}, but the given key ends in -{given}")]
    Other {
        /// The checksum of the correct key.
        wanted: String,
        /// The checksum of the given key.
        given: String,
    },
    /// The checksum matches, but the file cannot be decrypted.
    #[error("the keyring is corrupt: it cannot be decrypted with the correct unlock key")]
    Damaged,
}

impl Keyring {
    /// Opens the keyring in a data directory, or returns an empty one if the file does not exist.
    ///
    /// # Errors
    /// The file cannot be read or parsed.
    pub fn open(data_dir: &Path) -> io::Result<Self> {
        let path = data_dir.join("keyring.json");
        let state = match fs::read(&path) {
            Ok(bytes) => match serde_json::from_slice(&bytes).map_err(|_| io::Error::other("keyring.json is corrupt"))? {
                Stored::Locked(locked) => State::Locked(locked),
                Stored::Open(ring) => State::Open(ring),
            },
            Err(error) if error.kind() == io::ErrorKind::NotFound => State::Open(Ring::default()),
            Err(error) => return Err(error),
        };
        let keyring = Self { path, seals: KeySet::default(), state: Arc::new(Mutex::new(state)) };
        keyring.show();
        Ok(keyring)
    }

    /// Returns the key set for encryption and decryption. It reflects later changes to the keyring.
    #[must_use]
    pub fn seals(&self) -> &KeySet {
        &self.seals
    }

    /// Returns whether the keys are unavailable until [`Keyring::unlock`] is called.
    #[must_use]
    pub fn is_locked(&self) -> bool {
        matches!(&*self.state(), State::Locked(_))
    }

    /// Decrypts the keys in memory. The file stays encrypted.
    ///
    /// # Errors
    /// The key is wrong, or the file is corrupt.
    pub fn unlock(&self, key: UnlockKey) -> Result<(), WrongKey> {
        let mut state = self.state();
        let State::Locked(locked) = &*state else { return Ok(()) };
        if locked.locked_with != key.checksum() {
            return Err(WrongKey::Other { wanted: locked.locked_with.clone(), given: key.checksum() });
        }
        let bytes = lock_of(key).decrypt(PLACE, &locked.ring).ok_or(WrongKey::Damaged)?;
        let ring: Ring = serde_json::from_slice(&bytes).map_err(|_| WrongKey::Damaged)?;
        *state = State::Open(Ring { lock: Some(key), ..ring });
        drop(state);
        self.show();
        Ok(())
    }

    /// Returns the unlock key, if the keyring has one and is currently unlocked.
    pub fn unlock_key(&self) -> Option<UnlockKey> {
        self.ring().ok()?.lock
    }

    /// Creates the first key of a manager that has no data yet, so that everything it writes is
    /// encrypted.
    pub(crate) fn begin(&self, lock: Option<UnlockKey>) -> io::Result<()> {
        self.keep(Ring { keys: vec![DataKey::after(&[])], settled: true, lock })
    }

    /// Sets, changes or removes the unlock key. Enabling autolock also adds a new data key, because
    /// the previous one was stored in plaintext and may exist in copies of the disk. Returns
    /// whether data must be re-encrypted.
    pub(crate) fn turn(&self, lock: Option<UnlockKey>) -> io::Result<bool> {
        let mut ring = self.ring()?;
        let is_new = ring.keys.is_empty() || (ring.lock.is_none() && lock.is_some());
        if is_new {
            ring.keys.push(DataKey::after(&ring.keys));
            ring.settled = false;
        }
        let is_unsettled = !ring.settled;
        if is_new || ring.lock != lock {
            self.keep(Ring { lock, ..ring })?;
        }
        Ok(is_unsettled)
    }

    /// Records that all data is encrypted with the last key.
    pub(crate) fn settle(&self) -> io::Result<()> {
        self.keep(Ring { settled: true, ..self.ring()? })
    }

    /// Deletes the keys. The data that they encrypted must already be deleted or decrypted.
    ///
    /// # Errors
    /// The file exists and cannot be removed.
    pub(crate) fn forget(&self) -> io::Result<()> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        *self.state() = State::Open(Ring::default());
        self.show();
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ring(&self) -> io::Result<Ring> {
        match &*self.state() {
            State::Open(ring) => Ok(ring.clone()),
            State::Locked(_) => Err(io::Error::new(io::ErrorKind::PermissionDenied, "this manager is locked: run `cluster unlock`")),
        }
    }

    /// Saves the keys and then starts using them, so that no data is encrypted with a key that a
    /// crash could lose.
    fn keep(&self, ring: Ring) -> io::Result<()> {
        let stored = match ring.lock {
            Some(key) => {
                Stored::Locked(Locked { locked_with: key.checksum(), ring: lock_of(key).encrypt(PLACE, &serde_json::to_vec(&ring)?) })
            }
            None => Stored::Open(ring.clone()),
        };
        replace(&self.path, &serde_json::to_vec(&stored)?)?;
        *self.state() = State::Open(ring);
        self.show();
        Ok(())
    }

    /// Copies the current keys to the shared key set.
    fn show(&self) {
        let ring = self.ring().unwrap_or_default();
        self.seals.replace(ring.keys.iter().map(|key| EncryptionKey::new(key.number, &key.secret)), ring.settled);
    }
}

impl DataKey {
    fn after(keys: &[Self]) -> Self {
        Self { number: keys.last().map_or(1, |last| last.number + 1), secret: rand::random() }
    }
}

fn lock_of(key: UnlockKey) -> EncryptionKey {
    EncryptionKey::new(0, &key.bits())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn key(number: u8) -> UnlockKey {
        UnlockKey::new([number; 32])
    }

    #[test]
    fn a_locked_keyring_opens_with_its_key_alone() {
        let dir = tempfile::tempdir().unwrap();
        let keyring = Keyring::open(dir.path()).unwrap();
        assert!(keyring.seals().newest().is_none());
        keyring.begin(Some(key(1))).unwrap();
        let sealed = keyring.seals().newest().unwrap().encrypt(b"", b"x");
        assert_eq!(fs::metadata(&keyring.path).unwrap().permissions().mode() & 0o777, 0o600);

        let again = Keyring::open(dir.path()).unwrap();
        assert!(again.is_locked() && again.seals().newest().is_none() && again.turn(None).is_err());
        let wrong = again.unlock(key(2)).unwrap_err();
        assert_eq!(wrong, WrongKey::Other { wanted: key(1).checksum(), given: key(2).checksum() });
        again.unlock(key(1)).unwrap();
        assert_eq!(again.seals().decrypt(b"", &sealed), Ok(b"x".to_vec()));
        assert_eq!(again.unlock_key(), Some(key(1)));
    }

    #[test]
    fn a_first_lock_brings_a_new_key_and_another_lock_does_not() {
        let dir = tempfile::tempdir().unwrap();
        let keyring = Keyring::open(dir.path()).unwrap();
        let newest = || keyring.seals().newest().map(|key| format!("{key:?}"));
        assert!(keyring.turn(None).unwrap(), "existing data is not encrypted yet");
        assert_eq!(newest().as_deref(), Some("Key(1)"));
        keyring.settle().unwrap();
        assert!(!keyring.turn(None).unwrap());
        assert!(keyring.turn(Some(key(1))).unwrap(), "the old key was stored in plaintext");
        keyring.settle().unwrap();
        for lock in [Some(key(2)), None] {
            assert!(!keyring.turn(lock).unwrap());
            assert_eq!((newest().as_deref(), keyring.unlock_key()), (Some("Key(2)"), lock));
        }
        assert!(!Keyring::open(dir.path()).unwrap().is_locked());
        keyring.forget().unwrap();
        assert!(!keyring.path.exists() && newest().is_none());
    }
}
