//! Secrets and configs: named, versioned data that is mounted into containers as files.
//!
//! A service pins the version that its containers get, just as it pins an image by digest. A new
//! version therefore rolls out like any other change, and a rollback restores the old one. Access
//! control is implemented elsewhere; this module only ensures that debug output shows nothing but
//! the size of the data.

use std::fmt;
use std::sync::Arc;

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Author, ContainerSpec, NamedId, NamedKind, TaskId, Timestamp};

/// Whether a versioned file is a secret or a config. The kind determines who can read it and where
/// it is mounted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FileKind {
    /// Readable only by the containers that mount it.
    Secret,
    /// Readable by anyone who can read the cluster's state.
    Config,
}

impl FileKind {
    /// All kinds.
    pub const ALL: [Self; 2] = [Self::Secret, Self::Config];

    /// Returns the name of the kind as shown to users, as in `cluster secret`.
    #[must_use]
    pub fn noun(self) -> &'static str {
        match self {
            Self::Secret => "secret",
            Self::Config => "config",
        }
    }

    /// Returns the maximum content size. The limits are the same as in Swarm.
    #[must_use]
    pub fn max_bytes(self) -> usize {
        match self {
            Self::Secret => 500 << 10,
            Self::Config => 1_000 << 10,
        }
    }
}

impl From<FileKind> for NamedKind {
    fn from(kind: FileKind) -> Self {
        Self::File(kind)
    }
}

/// Sensitive bytes. They are reference-counted instead of copied, and never printed.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Payload(Arc<[u8]>);

impl Payload {
    /// Returns the bytes.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }
}

impl From<Vec<u8>> for Payload {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes.into())
    }
}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Payload({} bytes)", self.0.len())
    }
}

impl Serialize for Payload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Payload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_byte_buf(PayloadVisitor)
    }
}

struct PayloadVisitor;

impl<'de> Visitor<'de> for PayloadVisitor {
    type Value = Payload;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("bytes")
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Payload, E> {
        Ok(Payload(bytes.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Payload, A::Error> {
        let mut bytes = Vec::new();
        while let Some(byte) = items.next_element()? {
            bytes.push(byte);
        }
        Ok(bytes.into())
    }
}

/// One version of a secret or config.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileVersion {
    /// The version number, starting at 1. It is never reused while the object exists.
    pub number: u64,
    /// The creation time.
    pub at: Timestamp,
    /// The author and message of the change.
    pub author: Author,
    /// The content.
    pub data: Payload,
}

/// A secret or config with its stored versions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VersionedFile {
    /// Whether this is a secret or a config.
    pub kind: FileKind,
    /// Whether the content is a template that is rendered for each task.
    #[serde(default)]
    pub is_template: bool,
    /// The versions, oldest first. Older versions are kept only while they are in use.
    pub versions: Vec<FileVersion>,
}

impl VersionedFile {
    /// Returns the newest version.
    #[must_use]
    pub fn newest(&self) -> Option<&FileVersion> {
        self.versions.last()
    }

    /// Returns the version with the given number.
    #[must_use]
    pub fn version(&self, number: u64) -> Option<&FileVersion> {
        self.versions.iter().find(|value| value.number == number)
    }
}

/// A version of a secret or config, mounted as a file in a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileMount {
    /// Whether this is a secret or a config.
    pub kind: FileKind,
    /// The id of the secret or config.
    pub object: NamedId,
    /// The name of the secret or config, for display.
    pub name: String,
    /// The version number.
    pub number: u64,
    /// Absolute path in the container.
    pub target: String,
    /// Owner of the file.
    pub uid: u32,
    /// The file's group.
    pub gid: u32,
    /// The file's permissions.
    pub mode: u32,
    /// If true, the content is not mounted as a file. Instead it is a chunk of a tar archive that
    /// seeds the new volume at `target`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fills: bool,
}

/// The default directory for secrets in a container.
const SECRETS_DIR: &str = "/run/secrets";

impl FileMount {
    /// Creates a world-readable mount of the newest version of the named secret or config. A
    /// relative `target` is resolved as in Docker.
    #[must_use]
    pub fn newest(kind: FileKind, name: &str, target: &str) -> Self {
        let target = match (target.starts_with('/'), kind) {
            (true, _) => target.to_owned(),
            (false, FileKind::Secret) => format!("{SECRETS_DIR}/{target}"),
            (false, FileKind::Config) => format!("/{target}"),
        };
        Self { kind, object: NamedId::from_bits(0), name: name.to_owned(), number: 0, target, uid: 0, gid: 0, mode: 0o444, fills: false }
    }
}

impl fmt::Display for FileMount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}@{}", self.kind.noun(), self.name, self.number)
    }
}

/// Identifies the content of a secret or config that is sent to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileKey {
    /// The secret or config.
    pub object: NamedId,
    /// The version number.
    pub number: u64,
    /// For a template, the task for which it was rendered.
    pub task: Option<TaskId>,
}

/// The content of a secret or config, as it is sent to a node and held in the node's memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileContent {
    /// The key.
    pub key: FileKey,
    /// The content.
    pub data: Payload,
}

impl crate::SyncItem for FileContent {
    type Key = FileKey;

    fn key(&self) -> FileKey {
        self.key
    }

    fn append_chunk(&mut self, part: &Self) {
        self.data = [self.data.bytes(), part.data.bytes()].concat().into();
    }
}

impl ContainerSpec {
    /// Returns whether the container mounts any version of `object`.
    #[must_use]
    pub fn uses(&self, object: NamedId) -> bool {
        self.values.iter().any(|mount| mount.object == object)
    }

    /// Changes all mounts of `object` to version `number`.
    pub fn set_file_version(&mut self, object: NamedId, number: u64) {
        self.values.iter_mut().filter(|mount| mount.object == object).for_each(|mount| mount.number = number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payload_is_written_as_bytes_and_never_printed() {
        let payload = Payload::from(b"hunter2 \xff".to_vec());
        let written = serde_json::to_vec(&payload).unwrap();
        assert_eq!(serde_json::from_slice::<Payload>(&written).unwrap(), payload);
        assert_eq!(format!("{payload:?}"), "Payload(9 bytes)");
    }
}
