//! Invariant: every tag points to an existing manifest, even with concurrent tagging and removal.
//! Also, nodes cannot change the list of blobs of a manifest that a user pushed.

use cluster_decide::storage::images::{self, ManifestRef};
use cluster_state::{Applied, View};
use cluster_types::{Named, NamedKind, Object};

use super::CheckResult;
use crate::leader::true_blobs;

pub(super) fn follow(applied: &Applied, view: &View) -> CheckResult {
    let is_image =
        |object: &Object| matches!(object, Object::Named(named) if named.content.tag().is_some() || named.content.manifest().is_some());
    if !applied.events.iter().any(|event| is_image(&event.object)) {
        return Ok(());
    }
    let is_true = |manifest: &Named| {
        let needs = manifest.name.split_once('@').map(|(_, digest)| true_blobs(digest));
        !images::is_verified(manifest) || manifest.content.manifest().map(|manifest| &manifest.blobs) == needs.as_ref()
    };
    if let Some(belied) = view.named_of(NamedKind::Manifest, "").find(|manifest| !is_true(manifest)) {
        return Err(format!("the blobs of {} differ from those that its user pushed", belied.name));
    }
    view.named_of(NamedKind::Tag, "").try_for_each(|tag| {
        let meaning = tag.name.rsplit_once(':').zip(tag.content.tag());
        let is_there = meaning
            .is_some_and(|((repository, _), tag)| images::find(view, repository, &ManifestRef::Digest(tag.digest.clone())).is_some());
        if is_there { Ok(()) } else { Err(format!("{} points to a deleted manifest", tag.name)) }
    })
}
