//! The interface to the files of one repository.

use std::collections::BTreeMap;
use std::ops::Range;

use async_trait::async_trait;
use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use cluster_api::pb::RepositoryFile;

/// The size of each file of one kind, by name.
pub type Listing = BTreeMap<String, u64>;

/// A file in a repository. Its name is valid, so its path cannot leave the repository.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    pub(crate) kind: RepositoryFile,
    pub(crate) name: String,
}

impl File {
    /// Validates the name of a file.
    ///
    /// # Errors
    /// The name is not a SHA-256 hash, or is not empty for the config file.
    pub fn new(kind: RepositoryFile, name: &str) -> Result<Self, String> {
        let is_hash = name.len() == 64 && name.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        let is_valid = if kind == RepositoryFile::FileConfig { name.is_empty() } else { is_hash };
        is_valid.then(|| Self { kind, name: name.to_owned() }).ok_or_else(|| "the name of a repository file is not valid".to_owned())
    }

    /// Returns the path within the repository, in restic's layout.
    #[must_use]
    pub fn path(&self) -> String {
        match self.kind {
            RepositoryFile::FileConfig => directory(self.kind).to_owned(),
            RepositoryFile::FilePack => format!("{}/{}/{}", directory(self.kind), &self.name[..2], self.name),
            _ => format!("{}/{}", directory(self.kind), self.name),
        }
    }

    /// Returns whether `data` is the content that the file's name stands for.
    pub(crate) fn matches(&self, data: &[u8]) -> bool {
        self.kind == RepositoryFile::FileConfig || sha256_hex(data) == self.name
    }
}

/// Returns the directory that holds the files of a kind.
pub(crate) fn directory(kind: RepositoryFile) -> &'static str {
    match kind {
        RepositoryFile::FileConfig => "config",
        RepositoryFile::FileKey => "keys",
        RepositoryFile::FileSnapshot => "snapshots",
        RepositoryFile::FileIndex => "index",
        RepositoryFile::FilePack => "data",
        RepositoryFile::FileLock => "locks",
    }
}

/// Returns the SHA-256 hash of `data` in hexadecimal, which is the name of a file with that content.
#[must_use]
pub fn sha256_hex(data: &[u8]) -> String {
    sha256(data).map(|byte| format!("{byte:02x}")).concat()
}

/// Returns the SHA-256 hash of `data`. On CPUs without SHA instructions, AWS-LC is much faster than `sha2`.
#[must_use]
pub fn sha256(data: &[u8]) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, data).as_ref());
    hash
}

/// Stores the files of one repository. All errors are messages for users.
#[async_trait]
pub trait Store: Send + Sync {
    /// Lists the files of a kind.
    async fn list(&self, kind: RepositoryFile) -> Result<Listing, String>;

    /// Reads a file or a part of it. Returns `None` if the file does not exist.
    async fn get(&self, file: &File, range: Option<Range<u64>>) -> Result<Option<Bytes>, String>;

    /// Writes a file atomically. It is durable when this returns.
    async fn put(&self, file: &File, data: Bytes) -> Result<(), String>;

    /// Deletes a file, if it exists.
    async fn delete(&self, file: &File) -> Result<(), String>;

    /// Returns a URL from which a file can be read for a short time, if the store has URLs.
    fn read_link(&self, _: &File) -> Option<String> {
        None
    }

    /// Returns a URL at which a file can be created for a short time, if the store has URLs. Fails if
    /// the file exists.
    async fn create_link(&self, _: &File) -> Result<Option<String>, String> {
        Ok(None)
    }
}
