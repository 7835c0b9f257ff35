//! Which images a limited token may read, and which tags it may change.
//!
//! A node finds an image by its digest alone, so a reference is judged by its content as well as by its name.

use std::collections::{BTreeMap, BTreeSet};

use cluster_types::{Author, ImageRef, Named, NamedKind, ServiceSpec};

use super::{Scope, repository_of};
use crate::planning::release::Refusal;
use crate::queries::ownership::{stack_of_named, stack_of_spec};
use crate::storage::images;

impl Scope<'_> {
    /// Returns whether the caller may read and run the images of a repository. That excludes those that other
    /// stacks have built or run, unless one of its own stacks does too or its limits name them. Copies of external
    /// images are shared.
    #[must_use]
    pub fn may_read_repository(&self, repository: &str) -> bool {
        if self.limits.as_ref().is_none_or(|limits| limits.images.iter().any(|name| name == repository)) {
            return true;
        }
        let named = self.named_after_own(repository, None);
        let builders = Vec::from_iter(images::tags(self.view, repository).filter_map(stack_of_named).map(|stack| self.has_stack(stack)));
        if named == Some(true) && !builders.contains(&false) {
            return true;
        }
        let runs = |spec: &ServiceSpec| spec.task.container.image.parse::<ImageRef>().is_ok_and(|it| it.cluster_repository() == repository);
        let users = Vec::from_iter(self.view.services().filter(|it| runs(&it.spec)).map(|it| self.has_spec(&it.spec)));
        let front = format!("{repository}@");
        let mut manifests = self.view.named_of(NamedKind::Manifest, &front).take_while(|named| named.name.starts_with(&front));
        let is_private = manifests.any(|named| named.content.manifest().is_some_and(|manifest| manifest.origin.is_none()));
        !is_private || users.contains(&true) || builders.contains(&true) || named.is_none() && users.is_empty() && builders.is_empty()
    }

    /// Returns the cluster's repositories that the caller may not read.
    #[must_use]
    pub fn hidden_repositories(&self) -> Vec<String> {
        let all = BTreeSet::from_iter(self.view.named_of(NamedKind::Manifest, "").map(|named| repository_of(&named.name)));
        all.into_iter().filter(|repository| !self.may_read_repository(repository)).map(str::to_owned).collect()
    }

    /// Returns whether one of these manifests, image IDs or layers is only in repositories that the caller may not read.
    #[must_use]
    pub fn hides_content(&self, digests: &BTreeSet<&str>) -> bool {
        if !self.is_limited() {
            return false;
        }
        let mut holders: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for named in self.view.named_of(NamedKind::Manifest, "") {
            let Some(((repository, own), manifest)) = named.name.split_once('@').zip(named.content.manifest()) else { continue };
            for digest in manifest.blobs.iter().map(|blob| blob.digest.as_str()).chain([own]).filter(|it| digests.contains(it)) {
                holders.entry(digest).or_default().insert(repository);
            }
        }
        holders.values().any(|repositories| !repositories.iter().any(|repository| self.may_read_repository(repository)))
    }

    /// Describes the images of a spec that the caller may not run.
    pub(super) fn hidden_images(&self, spec: &ServiceSpec) -> Vec<String> {
        let container = &spec.task.container;
        let references = container.uploads().map(|(_, upload)| &upload.image).chain([&container.image]);
        references.filter_map(|reference| self.hidden_image(reference, stack_of_spec(spec))).collect()
    }

    fn hidden_image(&self, reference: &str, stack: Option<&str>) -> Option<String> {
        let image: ImageRef = reference.parse().ok()?;
        let repository = image.cluster_repository();
        if !self.may_read_repository(&repository) {
            return Some(format!("the image {repository}, which needs a token with --image {repository}"));
        }
        if let Some(digest) = image.digest.as_deref().filter(|digest| self.hides_content(&BTreeSet::from([*digest]))) {
            return Some(format!("the image {digest}, whose files belong to another stack and need a token with --image"));
        }
        // A node that has no image with such a name takes any whose ID begins with it.
        let may_be_id = reference.strip_prefix("sha256:").unwrap_or(reference).bytes().all(|byte| byte.is_ascii_hexdigit());
        (may_be_id && images::resolve_tag(self.view, &image, stack).is_none())
            .then(|| format!("the image ID {reference}, which may be that of another stack's image: write NAME:TAG instead"))
    }

    /// Checks that the caller may move or delete a tag that is named after one of its stacks. Every stack may rely on
    /// an image that a user without limits has imported or pushed, whatever its name is.
    ///
    /// # Errors
    /// The tag is that of such an image.
    pub fn check_tag_change(&self, tag: &Named, caller: &Author) -> Result<(), Refusal> {
        let is_own_build = stack_of_named(tag).is_some_and(|stack| self.has_stack(stack));
        if !self.is_limited() || images::is_limited(tag) || is_own_build || tag.author.by == caller.by {
            return Ok(());
        }
        let name = &tag.name;
        Err(Refusal::new(
            format!("other stacks may run the image {name}, which it has not built or pushed"),
            format!("choose another tag, or ask an operator to free this one: cluster image rm {name}"),
        ))
    }
}
