//! Conversions for manifests and tags. Digests are validated where they are used, because a
//! registry accepts more digest algorithms than image references do.

use cluster_types::{Blob, Manifest, Tag};

use super::{FieldError, parsed};
use crate::pb;

impl From<&Blob> for pb::Blob {
    fn from(blob: &Blob) -> Self {
        Self { digest: blob.digest.clone(), size: blob.size }
    }
}

impl From<pb::Blob> for Blob {
    fn from(blob: pb::Blob) -> Self {
        Self { digest: blob.digest, size: blob.size }
    }
}

impl From<&Manifest> for pb::Manifest {
    fn from(manifest: &Manifest) -> Self {
        Self {
            media_type: manifest.media_type.clone(),
            size: manifest.size,
            blobs: manifest.blobs.iter().map(Into::into).collect(),
            subject: manifest.subject.clone(),
            artifact_type: manifest.artifact_type.clone(),
            config: manifest.config.clone(),
            origin: manifest.origin.clone(),
        }
    }
}

impl From<pb::Manifest> for Manifest {
    fn from(manifest: pb::Manifest) -> Self {
        Self {
            media_type: manifest.media_type,
            size: manifest.size,
            blobs: manifest.blobs.into_iter().map(Into::into).collect(),
            subject: manifest.subject,
            artifact_type: manifest.artifact_type,
            config: manifest.config,
            origin: manifest.origin,
            // Only the managers set `node`, so it is never taken from a message.
            node: None,
        }
    }
}

impl From<&Tag> for pb::Tag {
    fn from(tag: &Tag) -> Self {
        Self { digest: tag.digest.clone(), node: tag.node.map(|node| node.to_string()).unwrap_or_default() }
    }
}

impl TryFrom<pb::Tag> for Tag {
    type Error = FieldError;

    fn try_from(tag: pb::Tag) -> Result<Self, FieldError> {
        let node = if tag.node.is_empty() { None } else { Some(parsed("node", &tag.node)?) };
        Ok(Self { digest: tag.digest, node })
    }
}
