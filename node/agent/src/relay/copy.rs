//! Converts requests to copy files into or out of a container as a tar archive.

use cluster_api::pb;
use cluster_archive::{CopyOperation, CopySource};

/// Converts a request to copy files out of a container.
pub(super) fn from_container(wanted: pb::CopyOut) -> CopyOperation {
    CopyOperation::Out { path: wanted.path.into(), name: wanted.name.into(), follow: wanted.follow }
}

/// Converts a request to copy files into a container.
pub(super) fn to_container(wanted: pb::CopyIn) -> CopyOperation {
    let source = wanted.source.map(|source| CopySource { name: source.name.into(), contents: source.contents });
    CopyOperation::In { path: wanted.path.into(), source }
}
