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
const ENCRYPTION_CONTEXT: &[u8] = b"keyring";

/// The keyring of one data directory. Clones share the same keys.
#[derive(Clone)]
pub struct Keyring {
    path: PathBuf,
    seals: KeySet,
    state: Arc<Mutex<State>>,
}

enum State {
    Open(UnlockedKeys),
    Locked(Locked),
}

/// The decrypted keys. This is also the file format when there is no unlock key.
#[derive(Clone, Default, Serialize, Deserialize)]
struct UnlockedKeys {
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
enum KeyringFile {
    Locked(Locked),
    Open(UnlockedKeys),
}

/// An error in unlocking the keyring.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnlockError {
    /// The keyring was locked with a different key.
    #[error("this manager was locked with another key: the correct key ends in -{wanted}, but the given key ends in -{given}")]
    WrongKey {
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
                KeyringFile::Locked(locked) => State::Locked(locked),
                KeyringFile::Open(ring) => State::Open(ring),
            },
            Err(error) if error.kind() == io::ErrorKind::NotFound => State::Open(UnlockedKeys::default()),
            Err(error) => return Err(error),
        };
        let keyring = Self { path, seals: KeySet::default(), state: Arc::new(Mutex::new(state)) };
        keyring.update_key_set();
        Ok(keyring)
    }

    /// Returns the key set for encryption and decryption. It reflects later changes to the keyring.
    #[must_use]
    pub fn key_set(&self) -> &KeySet {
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
    pub fn unlock(&self, key: UnlockKey) -> Result<(), UnlockError> {
        let mut state = self.state();
        let State::Locked(locked) = &*state else { return Ok(()) };
        if locked.locked_with != key.checksum() {
            return Err(UnlockError::WrongKey { wanted: locked.locked_with.clone(), given: key.checksum() });
        }
        let bytes = wrapping_key(key).decrypt(ENCRYPTION_CONTEXT, &locked.ring).ok_or(UnlockError::Damaged)?;
        let ring: UnlockedKeys = serde_json::from_slice(&bytes).map_err(|_| UnlockError::Damaged)?;
        *state = State::Open(UnlockedKeys { lock: Some(key), ..ring });
        drop(state);
        self.update_key_set();
        Ok(())
    }

    /// Returns the unlock key, if the keyring has one and is currently unlocked.
    pub fn unlock_key(&self) -> Option<UnlockKey> {
        self.ring().ok()?.lock
    }

    /// Creates the first key of a manager that has no data yet, so that everything it writes is
    /// encrypted.
    pub(crate) fn initialize(&self, lock: Option<UnlockKey>) -> io::Result<()> {
        self.save(UnlockedKeys { keys: vec![DataKey::generate_next(&[])], settled: true, lock })
    }

    /// Sets, changes or removes the unlock key. Enabling autolock also adds a new data key, because
    /// the previous one was stored in plaintext and may exist in copies of the disk. Returns
    /// whether data must be re-encrypted.
    pub(crate) fn set_unlock_key(&self, lock: Option<UnlockKey>) -> io::Result<bool> {
        let mut ring = self.ring()?;
        let is_new = ring.keys.is_empty() || (ring.lock.is_none() && lock.is_some());
        if is_new {
            ring.keys.push(DataKey::generate_next(&ring.keys));
            ring.settled = false;
        }
        let is_unsettled = !ring.settled;
        if is_new || ring.lock != lock {
            self.save(UnlockedKeys { lock, ..ring })?;
        }
        Ok(is_unsettled)
    }

    /// Records that all data is encrypted with the last key.
    pub(crate) fn mark_reencrypted(&self) -> io::Result<()> {
        self.save(UnlockedKeys { settled: true, ..self.ring()? })
    }

    /// Deletes the keys. The data that they encrypted must already be deleted or decrypted.
    ///
    /// # Errors
    /// The file exists and cannot be removed.
    pub(crate) fn remove(&self) -> io::Result<()> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        *self.state() = State::Open(UnlockedKeys::default());
        self.update_key_set();
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ring(&self) -> io::Result<UnlockedKeys> {
        match &*self.state() {
            State::Open(ring) => Ok(ring.clone()),
            State::Locked(_) => Err(io::Error::new(io::ErrorKind::PermissionDenied, "this manager is locked: run `cluster unlock`")),
        }
    }

    /// Saves the keys and then starts using them, so that no data is encrypted with a key that a
    /// crash could lose.
    fn save(&self, ring: UnlockedKeys) -> io::Result<()> {
        let stored = match ring.lock {
            Some(key) => KeyringFile::Locked(Locked {
                locked_with: key.checksum(),
                ring: wrapping_key(key).encrypt(ENCRYPTION_CONTEXT, &serde_json::to_vec(&ring)?),
            }),
            None => KeyringFile::Open(ring.clone()),
        };
        replace(&self.path, &serde_json::to_vec(&stored)?)?;
        *self.state() = State::Open(ring);
        self.update_key_set();
        Ok(())
    }

    /// Copies the current keys to the shared key set.
    fn update_key_set(&self) {
        let ring = self.ring().unwrap_or_default();
        self.seals.replace(ring.keys.iter().map(|key| EncryptionKey::new(key.number, &key.secret)), ring.settled);
    }
}

impl DataKey {
    fn generate_next(keys: &[Self]) -> Self {
        Self { number: keys.last().map_or(1, |last| last.number + 1), secret: rand::random() }
    }
}

fn wrapping_key(key: UnlockKey) -> EncryptionKey {
    EncryptionKey::new(0, &key.bits())
}

#[cfg(test)]
mod released_data;

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn key(number: u8) -> UnlockKey {
        UnlockKey::new([number; 32])
    }

    #[test]
    fn a_locked_keyring_unlocks_only_with_the_correct_key() {
        let dir = tempfile::tempdir().unwrap();
        let keyring = Keyring::open(dir.path()).unwrap();
        assert!(keyring.key_set().newest().is_none());
        keyring.initialize(Some(key(1))).unwrap();
        let sealed = keyring.key_set().newest().unwrap().encrypt(b"", b"x");
        assert_eq!(fs::metadata(&keyring.path).unwrap().permissions().mode() & 0o777, 0o600);

        let again = Keyring::open(dir.path()).unwrap();
        assert!(again.is_locked() && again.key_set().newest().is_none() && again.set_unlock_key(None).is_err());
        let wrong = again.unlock(key(2)).unwrap_err();
        assert_eq!(wrong, UnlockError::WrongKey { wanted: key(1).checksum(), given: key(2).checksum() });
        again.unlock(key(1)).unwrap();
        assert_eq!(again.key_set().decrypt(b"", &sealed), Ok(b"x".to_vec()));
        assert_eq!(again.unlock_key(), Some(key(1)));
    }

    #[test]
    fn the_first_lock_rotates_the_encryption_key_and_changing_the_unlock_key_does_not() {
        let dir = tempfile::tempdir().unwrap();
        let keyring = Keyring::open(dir.path()).unwrap();
        let newest = || keyring.key_set().newest().map(|key| format!("{key:?}"));
        assert!(keyring.set_unlock_key(None).unwrap(), "existing data is not encrypted yet");
        assert_eq!(newest().as_deref(), Some("Key(1)"));
        keyring.mark_reencrypted().unwrap();
        assert!(!keyring.set_unlock_key(None).unwrap());
        assert!(keyring.set_unlock_key(Some(key(1))).unwrap(), "the old key was stored in plaintext");
        keyring.mark_reencrypted().unwrap();
        for lock in [Some(key(2)), None] {
            assert!(!keyring.set_unlock_key(lock).unwrap());
            assert_eq!((newest().as_deref(), keyring.unlock_key()), (Some("Key(2)"), lock));
        }
        assert!(!Keyring::open(dir.path()).unwrap().is_locked());
        keyring.remove().unwrap();
        assert!(!keyring.path.exists() && newest().is_none());
    }
}
