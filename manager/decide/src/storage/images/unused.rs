//! Finds unused manifests. A manifest is in use if a tag points to it, a service runs it or may
//! roll back to it, a manifest in use lists it, or its subject is in use.

use std::collections::BTreeSet;

use cluster_state::View;
use cluster_types::{Change, Named, NamedKind, ObjectKey, ServiceSpec, Timestamp};

/// How long a new manifest is protected from pruning, because it may be part of a push in progress.
const GRACE_MS: u64 = 60 * 60 * 1000;
/// The maximum number of manifests removed by one call.
const MAX_PRUNE_BATCH: usize = 1_000;

/// Returns the digests that a service is pinned to: of its image, and of its large local files.
pub(crate) fn pinned_digests(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    let container = &spec.task.container;
    let images = container.uploads().map(|(_, upload)| &upload.image).chain([&container.image]);
    images.filter_map(|image| Some(image.split_once('@')?.1))
}

/// Returns the changes that remove up to 1,000 unused manifests. Call it again to remove more.
#[must_use]
pub fn prune(view: &View, now: Timestamp) -> Vec<Change> {
    let gone = unused(view, now).into_iter().take(MAX_PRUNE_BATCH);
    gone.map(|manifest| Change::Remove { key: ObjectKey::Named(manifest.id), expect: Some(manifest.meta.version) }).collect()
}

/// Returns the unused manifests.
#[must_use]
pub fn unused(view: &View, now: Timestamp) -> Vec<&Named> {
    let tags = view.named_of(NamedKind::Tag, "").filter_map(|tag| Some(tag.content.tag()?.digest.as_str()));
    let mut needed: BTreeSet<&str> = tags.chain(view.specs().flat_map(|spec| pinned_digests(spec))).collect();
    let mut rest: Vec<(&str, &Named)> = Vec::new();
    for manifest in view.named_of(NamedKind::Manifest, "") {
        match manifest.name.split_once('@') {
            Some((_, digest)) if manifest.meta.updated.0.saturating_add(GRACE_MS) > now.0 => {
                needed.insert(digest);
                rest.push((digest, manifest));
            }
            Some((_, digest)) => rest.push((digest, manifest)),
            None => {}
        }
    }
    // Keep every manifest that a needed manifest lists, and every manifest whose subject is needed.
    loop {
        let before = rest.len();
        rest.retain(|(digest, manifest)| {
            let Some(content) = manifest.content.manifest() else { return false };
            let is_needed = needed.contains(digest) || content.subject.as_deref().is_some_and(|subject| needed.contains(subject));
            if is_needed {
                needed.extend(content.blobs.iter().map(|blob| blob.digest.as_str()).chain([*digest]));
            }
            !is_needed
        });
        if rest.len() == before {
            return rest.into_iter().map(|(_, manifest)| manifest).collect();
        }
    }
}
