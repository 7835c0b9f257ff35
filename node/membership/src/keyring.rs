//! The keys that seal a manager's disk: its log, its snapshots and its identity's private key. They are in one file beside that identity, open, or
//! under a lock that only the cluster's unlock key opens (autolock). So a lock, another one or none is one file that is replaced as a whole.
//!
//! Keys are never thrown away while the manager has its seat: whatever a crash leaves can be read. Who wants the disk to be how is said by the
//! cluster's state ([`crate::encryption`]).

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cluster_raft::{EncryptionKey, KeySet};
use cluster_types::UnlockKey;
use serde::{Deserialize, Serialize};

use cluster_host::files::replace;

/// What the keys are locked for: what else the same key may ever seal does not pass for them.
const PLACE: &[u8] = b"keyring";

/// The keyring of one data directory. A clone is the same one.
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

/// The keys; as they are in the file while they are open.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Ring {
    /// The last one seals.
    keys: Vec<DataKey>,
    /// Whether nothing on the disk is open, or sealed with another key than the last.
    settled: bool,
    /// What they are under.
    #[serde(skip)]
    lock: Option<UnlockKey>,
}

#[derive(Clone, Serialize, Deserialize)]
struct DataKey {
    number: u32,
    secret: [u8; 32],
}

/// The same under a lock.
#[derive(Clone, Serialize, Deserialize)]
struct Locked {
    /// Which unlock key it was: its checksum.
    locked_with: String,
    ring: Vec<u8>,
}

/// The file.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Stored {
    Locked(Locked),
    Open(Ring),
}

/// Why a key does not open the lock.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WrongKey {
    /// It is another one.
    #[error("this manager was locked with another key: that one ends in -{wanted}, and this one in -{given}")]
    Other {
        /// The checksum of the right key.
        wanted: String,
        /// The checksum of this one.
        given: String,
    },
    /// The file does not open.
    #[error("the keyring is damaged: it does not open with its own key")]
    Damaged,
}

impl Keyring {
    /// The keyring below a data directory; an empty one when there is none.
    ///
    /// # Errors
    /// When it is there and cannot be read.
    pub fn open(data_dir: &Path) -> io::Result<Self> {
        let path = data_dir.join("keyring.json");
        let state = match fs::read(&path) {
            Ok(bytes) => match serde_json::from_slice(&bytes).map_err(|_| io::Error::other("keyring.json is damaged"))? {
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

    /// What seals and opens with its keys, as they are from now on.
    #[must_use]
    pub fn seals(&self) -> &KeySet {
        &self.seals
    }

    /// Whether nothing can be opened before [`Keyring::unlock`].
    #[must_use]
    pub fn is_locked(&self) -> bool {
        matches!(&*self.state(), State::Locked(_))
    }

    /// Opens the lock, in memory: on the disk it stays.
    ///
    /// # Errors
    /// When it is another one's key.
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

    /// What it is locked with, while it is open all the same.
    pub fn unlock_key(&self) -> Option<UnlockKey> {
        self.ring().ok()?.lock
    }

    /// The first key of a manager whose disk is empty: all that it will write is sealed.
    pub(crate) fn begin(&self, lock: Option<UnlockKey>) -> io::Result<()> {
        self.keep(Ring { keys: vec![DataKey::after(&[])], settled: true, lock })
    }

    /// Puts the keys under a lock, another one or none. The first lock brings a new key: the one before lay open on the disk, and may be in copies of
    /// it. Gives whether there is something to be sealed anew.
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

    /// All is sealed with the last key.
    pub(crate) fn settle(&self) -> io::Result<()> {
        self.keep(Ring { settled: true, ..self.ring()? })
    }

    /// Throws the keys away: what they sealed is gone, or open again.
    ///
    /// # Errors
    /// When the file is there and stays.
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
            State::Locked(_) => Err(io::Error::new(io::ErrorKind::PermissionDenied, "this manager is locked: cluster unlock")),
        }
    }

    /// On the disk first: nothing may be sealed with a key that a crash takes away.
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

    /// Gives the keys to all who seal.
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
        assert!(keyring.turn(None).unwrap(), "what there is, is open");
        assert_eq!(newest().as_deref(), Some("Key(1)"));
        keyring.settle().unwrap();
        assert!(!keyring.turn(None).unwrap());
        assert!(keyring.turn(Some(key(1))).unwrap(), "the old key lay open");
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
