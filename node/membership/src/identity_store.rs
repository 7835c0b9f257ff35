//! The node's identity on disk: certificate, key, root and what it was told when it joined. Below the data directory, 0700, files 0600.
//!
//! A whole identity is there or none: it is written to a file beside and renamed. The key of a manager is sealed as its log is ([`Keyring`]): who
//! has the disk but not what opens that, cannot speak as the manager.

use std::fs;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use cluster_host::files::replace;
use cluster_raft::KeySet;
use cluster_raft::encryption::DecryptError;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::keyring::Keyring;

/// What the key is sealed for.
const PLACE: &[u8] = b"identity";

/// What a node knows of itself and its cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredIdentity {
    /// Its certificate, PEM.
    pub certificate: String,
    /// Its key, PKCS #8 PEM.
    pub key: String,
    /// The cluster's root certificate, PEM.
    pub root: String,
    /// Under which address others reach it.
    pub advertise: SocketAddr,
    /// Its seat in the Raft group, when it has one.
    pub raft_id: Option<u64>,
    /// Managers to talk to, the newest known set.
    pub managers: Vec<String>,
    /// Of the recovery that this node was the heir of; 0 for none. Managers of an older one have no say here.
    #[serde(default)]
    pub incarnation: u64,
    /// The first advertised address that was seen on an interface of this host. A worker advertises another one only while this one is gone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preferred_address: Option<IpAddr>,
}

/// Hides the key.
impl std::fmt::Debug for StoredIdentity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "StoredIdentity({})", self.advertise)
    }
}

/// Where it is kept.
#[derive(Debug, Clone)]
pub struct IdentityStore {
    path: PathBuf,
    seals: KeySet,
    /// Held by who writes.
    writing: Arc<Mutex<()>>,
}

impl IdentityStore {
    /// The store below a data directory, with the keyring of the same.
    #[must_use]
    pub fn new(data_dir: &Path, keyring: &Keyring) -> Self {
        Self { path: data_dir.join("identity.json"), seals: keyring.seals().clone(), writing: Arc::default() }
    }

    /// The identity, if the node is in a cluster.
    ///
    /// # Errors
    /// When the file is there but cannot be read, is not an identity, is open to others, or its key is sealed and the manager locked.
    pub fn load(&self) -> io::Result<Option<StoredIdentity>> {
        let Some(mut stored) = self.read()? else { return Ok(None) };
        if stored["key"].is_array() {
            let sealed: Vec<u8> = serde_json::from_value(stored["key"].take())?;
            let opened = self.seals.decrypt(PLACE, &sealed).map_err(|error| self.unreadable(error))?;
            stored["key"] = String::from_utf8_lossy(&opened).into();
        }
        serde_json::from_value(stored).map(Some).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    fn unreadable(&self, error: DecryptError) -> io::Error {
        let why = if self.seals.newest().is_none() { "this manager is locked: cluster unlock".to_owned() } else { error.to_string() };
        io::Error::new(io::ErrorKind::PermissionDenied, format!("the node's key cannot be read: {why}"))
    }

    /// Whether the node has a seat among the managers. No key is needed for that.
    ///
    /// # Errors
    /// As [`IdentityStore::load`].
    pub fn has_seat(&self) -> io::Result<bool> {
        Ok(self.read()?.is_some_and(|stored| stored["raft_id"].is_u64()))
    }

    fn read(&self) -> io::Result<Option<Value>> {
        let metadata = match fs::metadata(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            metadata => metadata?,
        };
        if metadata.permissions().mode() & 0o077 != 0 {
            let text = format!("{} holds the node's key but is open to others: chmod 600 it", self.path.display());
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
        }
        let text = fs::read_to_string(&self.path)?;
        serde_json::from_str(&text).map(Some).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    /// Writes the identity, all or nothing.
    ///
    /// # Errors
    /// When the disk refuses; the old one stays then.
    pub fn save(&self, identity: &StoredIdentity) -> io::Result<()> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        self.write(identity)
    }

    /// Seals the key anew, with the newest of the keyring.
    ///
    /// # Errors
    /// When the disk refuses; the old one stays then.
    pub(crate) fn renew_seal(&self) -> io::Result<()> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        self.load()?.map_or(Ok(()), |identity| self.write(&identity))
    }

    /// A node without a seat keeps its key open: its keyring goes with its log.
    fn write(&self, identity: &StoredIdentity) -> io::Result<()> {
        let mut stored = serde_json::to_value(identity)?;
        if let Some(key) = self.seals.newest().filter(|_| identity.raft_id.is_some()) {
            stored["key"] = json!(key.encrypt(PLACE, identity.key.as_bytes()));
        }
        replace(&self.path, &serde_json::to_vec(&stored)?)
    }

    /// Forgets it: the node is in no cluster.
    ///
    /// # Errors
    /// When the file is there and stays.
    pub fn forget(&self) -> io::Result<()> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::UnlockKey;

    use super::*;

    fn identity() -> StoredIdentity {
        StoredIdentity {
            certificate: "c".to_owned(),
            key: "k".to_owned(),
            root: "r".to_owned(),
            advertise: "10.0.0.1:4740".parse().unwrap(),
            raft_id: Some(3),
            managers: vec!["10.0.0.1:4740".to_owned()],
            incarnation: 0,
            preferred_address: None,
        }
    }

    fn store(dir: &Path) -> IdentityStore {
        IdentityStore::new(dir, &Keyring::open(dir).unwrap())
    }

    #[test]
    fn the_key_of_a_manager_is_sealed_and_that_of_a_worker_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let keyring = Keyring::open(dir.path()).unwrap();
        let store = IdentityStore::new(dir.path(), &keyring);
        keyring.begin(Some(UnlockKey::new([1; 32]))).unwrap();
        let identity = StoredIdentity { key: "what only this node has".to_owned(), ..identity() };
        for (raft_id, is_open) in [(Some(3), false), (None, true)] {
            let identity = StoredIdentity { raft_id, ..identity.clone() };
            store.save(&identity).unwrap();
            assert_eq!(store.load().unwrap(), Some(identity));
            assert_eq!(fs::read_to_string(&store.path).unwrap().contains("what only this node has"), is_open);
            let locked = self::store(dir.path());
            assert_eq!((locked.load().is_ok(), locked.has_seat().unwrap()), (is_open, !is_open));
        }
    }

    #[test]
    fn an_identity_is_kept_private_and_forgotten() {
        let dir = tempfile::tempdir().unwrap();
        let store = store(dir.path());
        assert_eq!(store.load().unwrap(), None);
        store.save(&identity()).unwrap();
        assert_eq!(store.load().unwrap(), Some(identity()));
        fs::set_permissions(dir.path().join("identity.json"), fs::Permissions::from_mode(0o644)).unwrap();
        assert!(store.load().unwrap_err().to_string().contains("chmod 600"));
        store.forget().unwrap();
        store.forget().unwrap();
        assert_eq!(store.load().unwrap(), None);
    }

    #[test]
    fn the_identity_of_each_earlier_version_is_read() {
        for written in cluster_golden::written("identity.json") {
            let dir = tempfile::tempdir().unwrap();
            let store = store(dir.path());
            fs::copy(&written, &store.path).unwrap();
            fs::set_permissions(&store.path, fs::Permissions::from_mode(0o600)).unwrap();
            assert!(!store.load().unwrap().unwrap().managers.is_empty(), "{}", written.display());
        }
    }
}
