//! Pins a service to the digest that its image tag refers to when the service is created or
//! updated. The tag is looked up in the cluster registry first, then in the registry that the image
//! name refers to. Pinning makes the tasks run the same image on every host and after every
//! restart, and turns a new image under the same tag into an ordinary spec change. The image's
//! platforms are recorded for the scheduler.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use cluster_api::pb::Resolve;
use cluster_api::status::{ApiError, ApiErrorKind, code};
use cluster_decide::queries::ownership::stack_of_spec;
use cluster_decide::storage::images;
use cluster_state::View;
use cluster_types::image::without_pin;
use cluster_types::{ImageRef, Platform, REGISTRY_PORT, Service, ServiceSpec};
use futures::future::join_all;
use tokio::sync::OnceCell;

use crate::core::Core;
use crate::tag_resolver::{LookupFailure, TagResolution};

/// Pins the image in `spec`. `of` is the service that is being updated, or `None` for a new
/// service. A failed lookup is returned as a warning, as in Docker.
pub(super) async fn pin(core: &Core, spec: &mut ServiceSpec, of: Option<&Service>, how: i32) -> Option<String> {
    let how = Resolve::try_from(how).unwrap_or_default();
    let is_unchanged = of.is_some_and(|old| image_of(old) == spec.task.container.image);
    let is_left_to_nodes = how == Resolve::Never || (how == Resolve::Changed && is_unchanged);
    if is_left_to_nodes && !has_limited_tag(&core.raft.view(), spec) {
        keep_platforms(spec, of);
        return None;
    }
    Box::pin(async { Resolver::new(core).await.pin(spec, of).await }).await.map(|failed| failed.warning)
}

/// Returns whether a service names a tag that a limited token has set for its stack. A node does not resolve such
/// a tag, because it looks names up for all stacks alike.
fn has_limited_tag(view: &View, spec: &ServiceSpec) -> bool {
    let Ok(image) = spec.task.container.image.parse::<ImageRef>() else { return false };
    let is_short_name = image.digest.is_none() && !image.is_cluster_registry();
    is_short_name
        && images::tag_of(view, &image).is_some_and(images::is_limited)
        && images::resolve_tag(view, &image, stack_of_spec(spec)).is_some()
}

/// Pins the images of a stack's services, looking up each image reference only once. Returns the
/// warnings.
///
/// # Errors
/// Fails if a registry rejects a lookup. Otherwise the deploy would report success while the stack
/// keeps running its old images.
pub(super) async fn pin_stack(
    core: &Core,
    services: Vec<(&mut ServiceSpec, Option<&Service>)>,
    how: Resolve,
) -> Result<Vec<String>, ApiError> {
    let resolver = Resolver::new(core).await;
    let failed = join_all(services.into_iter().map(|(spec, old)| resolver.pin_in_stack(spec, old, how))).await;
    let refusals = distinct(failed.iter().flatten().filter_map(|failed| failed.refusal.clone()));
    if refusals.is_empty() {
        return Ok(distinct(failed.into_iter().flatten().map(|failed| failed.warning)));
    }
    let hint = "fix the cause and try again, or keep the services' current images with --resolve-image changed";
    Err(ApiError::new(ApiErrorKind::Precondition, code::IMAGE, refusals.join("; ")).hint(hint))
}

/// Copies the image's platforms from the current spec if the image is unchanged, because clients do
/// not send them. Returns whether the image is unchanged.
pub(super) fn keep_platforms(spec: &mut ServiceSpec, of: Option<&Service>) -> bool {
    let same = of.filter(|old| image_of(old) == spec.task.container.image);
    spec.task.placement.image_platforms = same.map(|old| old.spec.task.placement.image_platforms.clone()).unwrap_or_default();
    same.is_some()
}

fn image_of(service: &Service) -> &str {
    &service.spec.task.container.image
}

fn distinct(texts: impl Iterator<Item = String>) -> Vec<String> {
    let mut texts: Vec<String> = texts.collect();
    texts.sort();
    texts.dedup();
    texts
}

/// A tag that could not be resolved.
struct Unresolved {
    /// A warning that states why the lookup failed and which image the service runs instead.
    warning: String,
    /// The error message, if the failure is serious enough to abort a stack deploy.
    refusal: Option<String>,
}

/// Caches lookups by image reference, so that each runs only once even if several services use the
/// image.
struct Memo<T>(Mutex<HashMap<String, Arc<OnceCell<T>>>>);

impl<T: Clone> Memo<T> {
    async fn get(&self, image: &ImageRef, lookup: impl Future<Output = T>) -> T {
        let cell = Arc::clone(self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(image.to_string()).or_default());
        cell.get_or_init(|| lookup).await.clone()
    }
}

/// Resolves images for one request, and caches the results.
struct Resolver<'c> {
    core: &'c Core,
    view: Arc<View>,
    meanings: Memo<TagResolution>,
    platforms: Memo<Vec<Platform>>,
}

impl<'c> Resolver<'c> {
    async fn new(core: &'c Core) -> Self {
        Self { core, view: core.read().await.0, meanings: Memo(Mutex::default()), platforms: Memo(Mutex::default()) }
    }

    /// Pins the image of one service in a stack. `how` only limits lookups in external registries.
    /// Tags in the cluster registry are always resolved, so that a newly built image is always
    /// deployed.
    async fn pin_in_stack(&self, spec: &mut ServiceSpec, of: Option<&Service>, how: Resolve) -> Option<Unresolved> {
        let named: ImageRef = spec.task.container.image.parse().ok()?;
        let has_tag = |old: &&Service| {
            let old = image_of(old).parse::<ImageRef>();
            named.digest.is_none() && old.is_ok_and(|old| ImageRef { digest: None, ..old } == named)
        };
        let same = of.filter(has_tag);
        let is_in_cluster = images::resolve_tag(&self.view, &named, stack_of_spec(spec)).is_some();
        if how == Resolve::Always || (how == Resolve::Changed && same.is_none()) || is_in_cluster {
            return self.pin(spec, of).await;
        }
        if let Some(old) = same {
            image_of(old).clone_into(&mut spec.task.container.image);
        }
        keep_platforms(spec, of);
        None
    }

    async fn pin(&self, spec: &mut ServiceSpec, of: Option<&Service>) -> Option<Unresolved> {
        let stack = stack_of_spec(spec).map(str::to_owned);
        let failed = self.resolve(&mut spec.task.container.image, of.map(image_of), stack.as_deref()).await;
        if !keep_platforms(spec, of) && failed.is_none() {
            spec.task.placement.image_platforms = self.platforms_of(&spec.task.container.image).await.unwrap_or_default();
        }
        failed
    }

    async fn platforms_of(&self, image: &str) -> Option<Vec<Platform>> {
        let mut image: ImageRef = image.parse().ok()?;
        // Look up an image that was built in the cluster in the cluster registry, so that its
        // private name is not sent to Docker Hub.
        if images::is_cluster_built(&self.view, &image, image.digest.as_deref()?) {
            image = ImageRef { registry: format!("localhost:{REGISTRY_PORT}"), repository: image.cluster_repository(), ..image };
        }
        Some(self.platforms.get(&image, self.core.tags.as_ref()?.platforms(&image)).await)
    }

    /// Adds the digest to `image`. If the lookup fails, falls back to the service's current image,
    /// then to the image on the leader's host, and finally to the unpinned tag.
    async fn resolve(&self, image: &mut String, old: Option<&str>, stack: Option<&str>) -> Option<Unresolved> {
        let named: ImageRef = image.parse().ok().filter(|named: &ImageRef| named.digest.is_none())?;
        let pinned = |digest| ImageRef { digest: Some(digest), ..named.clone() }.familiar();
        let meaning = match images::resolve_tag(&self.view, &named, stack) {
            Some(digest) => TagResolution::Digest(digest),
            None => self.meanings.get(&named, self.core.tags.as_ref()?.resolve(&named)).await,
        };
        let (failure, reason, here) = match meaning {
            TagResolution::Digest(digest) => {
                *image = pinned(digest);
                return None;
            }
            TagResolution::Unresolved { failure, reason, here } => (failure, reason, here),
        };
        let tag = named.familiar();
        let before = old.filter(|old| *old != tag && without_pin(old) == tag);
        let (next, so) = match (before, here) {
            (Some(before), _) => (before.to_owned(), "the service keeps its current image"),
            (None, Some(digest)) => (pinned(digest), "all hosts will run the image that the leader's host has under that name"),
            (None, None) => (image.clone(), "each host will resolve the tag itself, so hosts may run different images"),
        };
        *image = next;
        if let Some(node) = images::unverified_tag_owner(&self.view, &named).and_then(|node| self.view.node(node)) {
            return Some(Unresolved { warning: unverified_warning(&tag, &node.description.hostname, so), refusal: None });
        }
        let substitute = image.split_once('@').map(|(_, digest)| digest);
        let is_fatal = match failure {
            LookupFailure::Unreachable => false,
            LookupFailure::NotFound => substitute.is_none(),
            // Docker Hub responds with 401 for an unknown repository, so a rejection is expected,
            // and not fatal, for an image that was built in the cluster.
            LookupFailure::Refused => !substitute.is_some_and(|digest| images::is_cluster_built(&self.view, &named, digest)),
        };
        let is_withheld = images::tag_of(&self.view, &named).is_some_and(images::is_limited);
        let reason = if is_withheld { format!("{reason}; {}", limited_tag_advice(&tag)) } else { reason };
        let refusal = is_fatal.then(|| format!("cannot resolve image {tag}: {reason}"));
        Some(Unresolved { warning: format!("could not resolve image {tag} ({reason}): {so}"), refusal })
    }
}

fn limited_tag_advice(tag: &str) -> String {
    format!(
        "the cluster's image with that name was set by a token for other stacks, which would choose what this service runs; \
         if you trust it, use the name localhost:{REGISTRY_PORT}/{tag}"
    )
}

fn unverified_warning(tag: &str, host: &str, so: &str) -> String {
    let own = format!("localhost:{REGISTRY_PORT}/{tag}");
    format!(
        "{tag} is unverified, because it was pushed without credentials by {host}, which is not a manager. A \
         short name does not resolve to an unverified image, so {so}. To run the pushed image on all hosts, use \
         the name {own}, or verify it on a manager: cluster image tag {own} {tag}"
    )
}
