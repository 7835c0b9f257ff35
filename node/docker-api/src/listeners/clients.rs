//! Who may come to this host's port for docker's clients: a list on its disk, as ssh has one. `cluster context docker` writes it, the port reads it.
//!
//! A certificate counts while its digest is in the list. So one is revoked for good by taking it out, and the authority's key alone opens nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use cluster_types::Timestamp;
use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};

use super::authority::{Authority, Papers};
use cluster_host::files::replace;

/// One who may come.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Client {
    /// What the operator calls him.
    pub name: String,
    /// The name or address by which he knows this host.
    pub host: String,
    /// Whether he may only read.
    pub read_only: bool,
    /// When he got his certificate.
    pub created: Timestamp,
    /// When it ends by itself; none is never.
    pub expires: Option<Timestamp>,
}

/// What is in the file.
#[derive(Serialize, Deserialize)]
pub(super) struct List {
    pub(super) authority: Authority,
    /// By the digests of their certificates.
    pub(super) clients: BTreeMap<String, Client>,
    /// The names of this host. They stay, so that who was revoked gets far enough to be told.
    pub(super) hosts: BTreeSet<String>,
}

/// The list of one host.
pub struct Clients {
    data_dir: PathBuf,
}

impl Clients {
    /// That of the daemon with this data directory.
    #[must_use]
    pub fn of(data_dir: &Path) -> Self {
        Self { data_dir: data_dir.to_owned() }
    }

    /// All of them, also those whose time is over.
    ///
    /// # Errors
    /// When the list cannot be read.
    pub fn all(&self) -> io::Result<Vec<Client>> {
        Ok(self.read()?.map(|list| list.clients.into_values().collect()).unwrap_or_default())
    }

    /// Lets one more come. None when his name is taken.
    ///
    /// # Errors
    /// When the list cannot be written, or his host is no name.
    pub fn add(&self, client: Client) -> io::Result<Option<Papers>> {
        self.change(|list| {
            if list.clients.values().any(|known| known.name == client.name) {
                return Ok(None);
            }
            list.hosts.insert(client.host.clone());
            // A name that no certificate can have would close the port to all.
            list.authority.server(&list.hosts)?;
            let (papers, digest) = list.authority.client(&client.name)?;
            list.clients.insert(digest, client);
            Ok(Some(papers))
        })
    }

    /// Takes one out, and says whether he was there.
    ///
    /// # Errors
    /// When the list cannot be written.
    pub fn revoke(&self, name: &str) -> io::Result<bool> {
        self.change(|list| Ok(list.clients.extract_if(.., |_, client| client.name == name).count() > 0))
    }

    /// Is another after each change.
    pub(super) fn edition(&self) -> Option<(u64, i64, i64)> {
        fs::metadata(self.file()).ok().map(|file| (file.ino(), file.ctime(), file.ctime_nsec()))
    }

    pub(super) fn read(&self) -> io::Result<Option<List>> {
        match fs::read(self.file()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.data_dir.is_dir() => Ok(None),
            bytes => Ok(Some(serde_json::from_slice(&bytes?)?)),
        }
    }

    fn change<T>(&self, change: impl FnOnce(&mut List) -> anyhow::Result<T>) -> io::Result<T> {
        // Two commands at once must not bring back whom one of them has revoked.
        let lock = File::open(&self.data_dir)?;
        flock(&lock, FlockOperation::LockExclusive)?;
        let first = || {
            Authority::new().map(|authority| List { authority, clients: BTreeMap::new(), hosts: BTreeSet::new() }).map_err(io::Error::other)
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
