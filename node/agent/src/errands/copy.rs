//! Files that are copied into and out of a container, as a tar.

use cluster_api::pb;
use cluster_archive::{Copy, Source};

/// What comes out.
pub(super) fn out(wanted: pb::CopyOut) -> Copy {
    Copy::Out { path: wanted.path.into(), name: wanted.name.into(), follow: wanted.follow }
}

/// What goes in.
pub(super) fn into(wanted: pb::CopyIn) -> Copy {
    let source = wanted.source.map(|source| Source { name: source.name.into(), contents: source.contents });
    Copy::In { path: wanted.path.into(), source }
}
