//! Referential integrity for cluster images: a tag must point to an existing manifest, and a
//! manifest cannot be removed while a tag points to it. Called by [`crate::apply`].

use cluster_types::{Named, NamedId, NamedKind, ObjectKey, Rejection};

use crate::State;

impl State {
    /// Checks that the manifest a tag points to exists.
    pub(crate) fn check_tag(&self, named: &Named) -> Result<(), Rejection> {
        let Some(tag) = named.content.tag() else { return Ok(()) };
        let repository = named.name.split(':').next().unwrap_or_default();
        let manifest = (NamedKind::Manifest, format!("{repository}@{}", tag.digest));
        match self.named.index().get(&manifest) {
            Some(_) => Ok(()),
            None => Err(Rejection::Refused { key: ObjectKey::Named(named.id), reason: format!("{} no longer exists", manifest.1) }),
        }
    }

    /// Checks that no tag points to this manifest.
    pub(crate) fn check_untagged(&self, id: NamedId) -> Result<(), Rejection> {
        let Some(manifest) = self.named.get(id).filter(|named| named.content.manifest().is_some()) else { return Ok(()) };
        let Some((repository, digest)) = manifest.name.split_once('@') else { return Ok(()) };
        // `;` sorts directly after `:`, so this range covers all tags of the repository.
        let tags = self.named.index().range((NamedKind::Tag, format!("{repository}:"))..=(NamedKind::Tag, format!("{repository};")));
        let means = |named: &&Named| named.content.tag().is_some_and(|tag| tag.digest == digest);
        match tags.filter_map(|id| self.named.get(id)).map(|named| &**named).find(means) {
            Some(tag) => Err(Rejection::Refused { key: ObjectKey::Named(id), reason: format!("tag {} points to it", tag.name) }),
            None => Ok(()),
        }
    }
}
