//! Converts requests to copy files into or out of a container as a tar archive.

use cluster_api::pb;
use cluster_archive::{Copy, Source};

/// Converts a request to copy files out of a container.
pub(super) fn out(wanted: pb::CopyOut) -> Copy {
    Copy::Out { path: wanted.path.into(), name: wanted.name.into(), follow: wanted.follow }
}

/// Converts a request to copy files into a container.
pub(super) fn into(wanted: pb::CopyIn) -> Copy {
    let source = wanted.source.map(|source| Source { name: source.name.into(), contents: source.contents });
    Copy::In { path: wanted.path.into(), source }
}
