//! The clients that may connect to this host's Docker API port, stored in a file like SSH's
//! `authorized_keys`. `cluster context docker` writes the file, and the listener reads it.
//!
//! A certificate is accepted only while its digest is in the list. Removing the digest revokes it
//! permanently, and the CA key alone does not grant access.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use cluster_types::Timestamp;
use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};

use super::authority::{Authority, ClientCredentials};
use cluster_host::files::replace;

/// An authorized client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Client {
    /// The name that the operator gave the client.
    pub name: String,
    /// The host name or address that the client connects to.
    pub host: String,
    /// Whether the client has read-only access.
    pub read_only: bool,
    /// When the client's certificate was issued.
    pub created: Timestamp,
    /// When the client's access expires, or `None` if it never does.
    pub expires: Option<Timestamp>,
}

/// The content of the file.
#[derive(Serialize, Deserialize)]
pub(super) struct ClientsFile {
    pub(super) authority: Authority,
    /// The clients, keyed by certificate digest.
    pub(super) clients: BTreeMap<String, Client>,
    /// The hostnames and addresses in the server certificate. Entries are never removed, so that a
    /// revoked client can still complete the handshake and receive an error message.
    pub(super) hosts: BTreeSet<String>,
}

/// The client list of one host.
pub struct Clients {
    data_dir: PathBuf,
}

impl Clients {
    /// Returns the client list of the daemon that uses this data directory.
    #[must_use]
    pub fn new(data_dir: &Path) -> Self {
        Self { data_dir: data_dir.to_owned() }
    }

    /// Returns all clients, including expired ones.
    ///
    /// # Errors
    /// The list cannot be read.
    pub fn all(&self) -> io::Result<Vec<Client>> {
        Ok(self.read()?.map(|list| list.clients.into_values().collect()).unwrap_or_default())
    }

    /// Adds a client and returns its credentials, or `None` if the name is already in use.
    ///
    /// # Errors
    /// The list cannot be written, or the client's host name is invalid.
    pub fn add(&self, client: Client) -> io::Result<Option<ClientCredentials>> {
        self.update(|list| {
            if list.clients.values().any(|known| known.name == client.name) {
                return Ok(None);
            }
            list.hosts.insert(client.host.clone());
            // Validate the hostname now by building the server configuration. A name that is not
            // valid in a certificate would break the port for all clients.
            list.authority.server_config(&list.hosts)?;
            let (credentials, digest) = list.authority.issue_client(&client.name)?;
            list.clients.insert(digest, client);
            Ok(Some(credentials))
        })
    }

    /// Removes a client, and returns whether it existed.
    ///
    /// # Errors
    /// The list cannot be written.
    pub fn revoke(&self, name: &str) -> io::Result<bool> {
        self.update(|list| Ok(list.clients.extract_if(.., |_, client| client.name == name).count() > 0))
    }

    /// Returns a value that changes whenever the file does.
    pub(super) fn file_version(&self) -> Option<(u64, i64, i64)> {
        fs::metadata(self.file()).ok().map(|file| (file.ino(), file.ctime(), file.ctime_nsec()))
    }

    pub(super) fn read(&self) -> io::Result<Option<ClientsFile>> {
        match fs::read(self.file()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.data_dir.is_dir() => Ok(None),
            bytes => Ok(Some(serde_json::from_slice(&bytes?)?)),
        }
    }

    fn update<T>(&self, change: impl FnOnce(&mut ClientsFile) -> anyhow::Result<T>) -> io::Result<T> {
        // Lock the whole read-modify-write, so that a concurrent command cannot write back a client
        // that was just revoked.
        let lock = File::open(&self.data_dir)?;
        flock(&lock, FlockOperation::LockExclusive)?;
        let first = || {
            Authority::new()
                .map(|authority| ClientsFile { authority, clients: BTreeMap::new(), hosts: BTreeSet::new() })
                .map_err(io::Error::other)
        };
        let mut list = self.read()?.map_or_else(first, Ok)?;
        let outcome = change(&mut list).map_err(io::Error::other)?;
        replace(&self.file(), &serde_json::to_vec(&list)?)?;
        Ok(outcome)
    }

    fn file(&self) -> PathBuf {
        self.data_dir.join("docker-clients.json")
    }
}
