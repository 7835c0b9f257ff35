//! Stores the node's identity: its certificate, private key, root certificate and the addresses
//! that it received when it joined. The file has mode 0600 and is in the data directory, which has
//! mode 0700.
//!
//! The file is replaced atomically. A manager's private key is encrypted like its Raft log (see
//! [`Keyring`]), so an attacker who has the disk but cannot open the keyring cannot impersonate the
//! manager.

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

/// The associated data that binds the encrypted key to this use.
const ENCRYPTION_CONTEXT: &[u8] = b"identity";

/// The persistent identity of a node in its cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredIdentity {
    /// The node's certificate, as PEM.
    pub certificate: String,
    /// The node's private key, as PKCS #8 PEM.
    pub key: String,
    /// The cluster's root certificate, as PEM.
    pub root: String,
    /// The address at which other nodes reach this node.
    pub advertise: SocketAddr,
    /// The node's Raft ID, if it is a Raft member.
    pub raft_id: Option<u64>,
    /// The most recently known manager addresses.
    pub managers: Vec<String>,
    /// The incarnation of the recovery that this node performed, or 0 if it performed none.
    /// Managers of an older incarnation are ignored.
    #[serde(default)]
    pub incarnation: u64,
    /// The first advertised address that was found on an interface of this host. A worker
    /// advertises a different address only while the host does not have the preferred one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preferred_address: Option<IpAddr>,
    /// The DNS name and port through which the node joined, if it was given a name. The node tries it
    /// after the known addresses, so that it finds managers that have moved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manager_name: Option<String>,
}

/// Omits the private key.
impl std::fmt::Debug for StoredIdentity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "StoredIdentity({})", self.advertise)
    }
}

/// The file that stores the node's identity.
#[derive(Debug, Clone)]
pub struct IdentityStore {
    path: PathBuf,
    seals: KeySet,
    /// Serializes writes.
    writing: Arc<Mutex<()>>,
}

impl IdentityStore {
    /// Creates the store for a data directory. `keyring` must belong to the same directory.
    #[must_use]
    pub fn new(data_dir: &Path, keyring: &Keyring) -> Self {
        Self { path: data_dir.join("identity.json"), seals: keyring.key_set().clone(), writing: Arc::default() }
    }

    /// Loads the identity, or returns `None` if the node is not in a cluster.
    ///
    /// # Errors
    /// The file is unreadable, malformed or accessible to other users, or its key is encrypted and
    /// the manager is locked.
    pub fn load(&self) -> io::Result<Option<StoredIdentity>> {
        let Some(mut stored) = self.read()? else { return Ok(None) };
        if stored["key"].is_array() {
            let sealed: Vec<u8> = serde_json::from_value(stored["key"].take())?;
            let opened = self.seals.decrypt(ENCRYPTION_CONTEXT, &sealed).map_err(|error| self.decrypt_error(error))?;
            stored["key"] = String::from_utf8_lossy(&opened).into();
        }
        serde_json::from_value(stored).map(Some).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    fn decrypt_error(&self, error: DecryptError) -> io::Error {
        let why = if self.seals.newest().is_none() { "this manager is locked; run `cluster unlock`".to_owned() } else { error.to_string() };
        io::Error::new(io::ErrorKind::PermissionDenied, format!("failed to decrypt the node's key: {why}"))
    }

    /// Returns whether the node is a Raft member. This works while the manager is locked.
    ///
    /// # Errors
    /// The file is unreadable, malformed or accessible to other users.
    pub fn is_raft_member(&self) -> io::Result<bool> {
        Ok(self.read()?.is_some_and(|stored| stored["raft_id"].is_u64()))
    }

    /// Returns the node's certificate as PEM, if it is in a cluster. This works while the manager is locked.
    ///
    /// # Errors
    /// The file is unreadable, malformed or accessible to other users.
    pub fn certificate(&self) -> io::Result<Option<String>> {
        Ok(self.read()?.map(|mut stored| serde_json::from_value(stored["certificate"].take())).transpose()?)
    }

    fn read(&self) -> io::Result<Option<Value>> {
        let metadata = match fs::metadata(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            metadata => metadata?,
        };
        if metadata.permissions().mode() & 0o077 != 0 {
            let text = format!(
                "{} contains the node's private key but is accessible to other users: restrict it with chmod 600",
                self.path.display()
            );
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
        }
        let text = fs::read_to_string(&self.path)?;
        serde_json::from_str(&text).map(Some).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    /// Saves the identity atomically.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save(&self, identity: &StoredIdentity) -> io::Result<()> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        self.write(identity)
    }

    /// Re-encrypts the private key with the newest key of the keyring.
    ///
    /// # Errors
    /// The file cannot be read or written.
    pub(crate) fn reencrypt(&self) -> io::Result<()> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        self.load()?.map_or(Ok(()), |identity| self.write(&identity))
    }

    /// Writes the file. The private key is encrypted only while the node is a Raft member, because
    /// the keyring that decrypts it is removed when the node leaves the Raft group.
    fn write(&self, identity: &StoredIdentity) -> io::Result<()> {
        let mut stored = serde_json::to_value(identity)?;
        if let Some(key) = self.seals.newest().filter(|_| identity.raft_id.is_some()) {
            stored["key"] = json!(key.encrypt(ENCRYPTION_CONTEXT, identity.key.as_bytes()));
        }
        replace(&self.path, &serde_json::to_vec(&stored)?)
    }

    /// Removes the identity, after which the node is no longer in a cluster.
    ///
    /// # Errors
    /// The file exists and cannot be removed.
    pub fn remove(&self) -> io::Result<()> {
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
            manager_name: None,
        }
    }

    fn store(dir: &Path) -> IdentityStore {
        IdentityStore::new(dir, &Keyring::open(dir).unwrap())
    }

    #[test]
    fn only_a_managers_key_is_encrypted() {
        let dir = tempfile::tempdir().unwrap();
        let keyring = Keyring::open(dir.path()).unwrap();
        let store = IdentityStore::new(dir.path(), &keyring);
        keyring.initialize(Some(UnlockKey::new([1; 32]))).unwrap();
        let identity = StoredIdentity { key: "what only this node has".to_owned(), ..identity() };
        for (raft_id, is_open) in [(Some(3), false), (None, true)] {
            let identity = StoredIdentity { raft_id, ..identity.clone() };
            store.save(&identity).unwrap();
            assert_eq!(store.load().unwrap(), Some(identity));
            assert_eq!(fs::read_to_string(&store.path).unwrap().contains("what only this node has"), is_open);
            let locked = self::store(dir.path());
            assert_eq!((locked.load().is_ok(), locked.is_raft_member().unwrap()), (is_open, !is_open));
        }
    }

    #[test]
    fn an_identity_is_saved_with_private_permissions_and_can_be_removed() {
        let dir = tempfile::tempdir().unwrap();
        let store = store(dir.path());
        assert_eq!(store.load().unwrap(), None);
        store.save(&identity()).unwrap();
        assert_eq!(store.load().unwrap(), Some(identity()));
        fs::set_permissions(dir.path().join("identity.json"), fs::Permissions::from_mode(0o644)).unwrap();
        assert!(store.load().unwrap_err().to_string().contains("chmod 600"));
        store.remove().unwrap();
        store.remove().unwrap();
        assert_eq!(store.load().unwrap(), None);
    }

    #[test]
    fn the_identity_of_each_earlier_version_is_read() {
        for written in cluster_golden::golden_paths("identity.json") {
            let dir = tempfile::tempdir().unwrap();
            let store = store(dir.path());
            fs::copy(&written, &store.path).unwrap();
            fs::set_permissions(&store.path, fs::Permissions::from_mode(0o600)).unwrap();
            assert!(!store.load().unwrap().unwrap().managers.is_empty(), "{}", written.display());
        }
    }
}
