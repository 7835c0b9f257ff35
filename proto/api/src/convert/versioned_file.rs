//! Conversions for secrets and configs: their mounts, the content sent to nodes, and the metadata
//! shown to users.

use std::sync::Arc;

use cluster_types::{FileContent, FileKey, FileKind, FileMount, FileVersion, NamedId, Payload, SyncUpdate, Timestamp, VersionedFile};

use super::{FieldError, list, parsed, required, same_values, variant};
use crate::pb;

same_values!(FileKind, pb::ValueKind: Secret = Secret, Config = Config);

/// The placeholder id of a mount that refers to its object by name.
const BY_NAME: NamedId = NamedId::from_bits(0);

impl From<&FileMount> for pb::ValueMount {
    fn from(mount: &FileMount) -> Self {
        Self {
            kind: pb::ValueKind::from(mount.kind).into(),
            object: if mount.object == BY_NAME { String::new() } else { mount.object.to_string() },
            name: mount.name.clone(),
            number: mount.number,
            target: mount.target.clone(),
            uid: mount.uid,
            gid: mount.gid,
            mode: mount.mode,
            fills: mount.fills,
        }
    }
}

impl TryFrom<pb::ValueMount> for FileMount {
    type Error = FieldError;

    fn try_from(mount: pb::ValueMount) -> Result<Self, FieldError> {
        Ok(Self {
            kind: variant::<pb::ValueKind, _>("kind", mount.kind)?,
            object: if mount.object.is_empty() { BY_NAME } else { parsed("object", &mount.object)? },
            name: mount.name,
            number: mount.number,
            target: mount.target,
            uid: mount.uid,
            gid: mount.gid,
            mode: mount.mode,
            fills: mount.fills,
        })
    }
}

impl From<&VersionedFile> for pb::Values {
    fn from(values: &VersionedFile) -> Self {
        let version = |value: &FileVersion| pb::ValueVersion {
            number: value.number,
            at_ms: value.at.0,
            author: Some((&value.author).into()),
            size: value.data.bytes().len() as u64,
        };
        Self {
            kind: pb::ValueKind::from(values.kind).into(),
            is_template: values.is_template,
            versions: values.versions.iter().map(version).collect(),
            users: Vec::new(),
        }
    }
}

impl From<&FileKey> for pb::ValueKey {
    fn from(key: &FileKey) -> Self {
        Self { object: key.object.to_string(), number: key.number, task: key.task.map(|task| task.to_string()) }
    }
}

impl TryFrom<pb::ValueKey> for FileKey {
    type Error = FieldError;

    fn try_from(key: pb::ValueKey) -> Result<Self, FieldError> {
        let task = key.task.map(|task| parsed("task", &task)).transpose()?;
        Ok(Self { object: parsed("object", &key.object)?, number: key.number, task })
    }
}

impl TryFrom<pb::NodeValue> for FileContent {
    type Error = FieldError;

    fn try_from(value: pb::NodeValue) -> Result<Self, FieldError> {
        Ok(Self { key: required("key", value.key)?, data: value.data.into() })
    }
}

/// Decodes one chunk. The caller must handle `more`.
impl TryFrom<pb::ValuePiece> for SyncUpdate<FileContent> {
    type Error = FieldError;

    fn try_from(piece: pb::ValuePiece) -> Result<Self, FieldError> {
        Ok(Self {
            full: piece.full,
            put: list("put", piece.put)?.into_iter().map(Arc::new).collect(),
            remove: list("remove", piece.remove)?,
        })
    }
}

/// The content of the versions is not sent, so it is empty after decoding.
impl TryFrom<pb::Values> for VersionedFile {
    type Error = FieldError;

    fn try_from(values: pb::Values) -> Result<Self, FieldError> {
        let version = |value: pb::ValueVersion| FileVersion {
            number: value.number,
            at: Timestamp(value.at_ms),
            author: value.author.map(Into::into).unwrap_or_default(),
            data: Payload::default(),
        };
        Ok(Self {
            kind: variant::<pb::ValueKind, _>("kind", values.kind)?,
            is_template: values.is_template,
            versions: values.versions.into_iter().map(version).collect(),
        })
    }
}
