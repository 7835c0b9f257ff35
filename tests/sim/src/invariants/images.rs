//! Invariant: every tag points to an existing manifest, even with concurrent tagging and removal.
//! Also, nodes cannot change the list of blobs of a manifest that a user pushed.

use cluster_decide::images::{self, Wanted};
use cluster_state::{Applied, View};
use cluster_types::{Named, NamedKind, Object};

use super::Found;
use crate::leader::needs;

pub(super) fn follow(applied: &Applied, view: &View) -> Found {
    let is_image =
        |object: &Object| matches!(object, Object::Named(named) if named.content.tag().is_some() || named.content.manifest().is_some());
    if !applied.events.iter().any(|event| is_image(&event.object)) {
        return Ok(());
    }
    let is_true = |manifest: &Named| {
        let needs = manifest.name.split_once('@').map(|(_, digest)| needs(digest));
        !images::is_vouched(manifest) || manifest.content.manifest().map(|manifest| &manifest.blobs) == needs.as_ref()
    };
    if let Some(belied) = view.named_of(NamedKind::Manifest, "").find(|manifest| !is_true(manifest)) {
        return Err(format!("the blobs of {} differ from those that its user pushed", belied.name));
    }
    view.named_of(NamedKind::Tag, "").try_for_each(|tag| {
        let meaning = tag.name.rsplit_once(':').zip(tag.content.tag());
        let is_there =
            meaning.is_some_and(|((repository, _), tag)| images::find(view, repository, &Wanted::Digest(tag.digest.clone())).is_some());
        if is_there { Ok(()) } else { Err(format!("{} points to a deleted manifest", tag.name)) }
    })
}
