//! Mirrors an image that a service uses from an external registry. The nodes can then fetch it from
//! each other, and it stays available when that registry is down.

use cluster_api::{ApiError, FieldError, pb};
use cluster_decide::storage::images::{self, ImageActor, ManifestPush, ManifestRef};
use cluster_state::View;
use cluster_types::{ImageRef, Manifest};

use super::{authorize_tags, propose_with_retry};
use crate::control::caller::Requester;
use crate::core::Core;
use crate::request::IdempotencyKey;

/// Records an external image's manifest and returns the stored manifest. Returns `None` if the
/// image is unknown and is not eligible for mirroring.
pub(super) async fn mirror(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::AdoptImageRequest,
) -> Result<Option<pb::Named>, ApiError> {
    let pb::AdoptImageRequest { registry, repository, digest } = request;
    let named = format!("{registry}/{repository}@{digest}").parse::<ImageRef>();
    let image = named.map_err(|error| FieldError::new("repository", error.to_string()))?;
    let (repository, wanted) = (image.cluster_repository(), ManifestRef::Digest(digest.clone()));
    let first = digest.split_once(':').and_then(|(_, digits)| digits.chars().next()?.to_digit(16)).unwrap_or_default();
    let _turn = match core.adoptions.get(first as usize) {
        Some(turn) => turn.lock().await,
        None => return Ok(None),
    };
    let view = core.read_current().await?;
    let known = images::find(&view, &repository, &wanted);
    if known.is_some_and(images::is_verified) || !images::may_mirror(&view, &image) {
        return Ok(known.map(Into::into));
    }
    let Some(registries) = &core.tags else { return Ok(known.map(Into::into)) };
    // Fall back to the manifest that a node published only if the registry cannot provide one.
    let manifest = match (registries.fetch_manifest(&image).await, known) {
        (Ok(manifest), _) => manifest,
        (Err(_), Some(known)) => return Ok(Some(known.into())),
        (Err(reason), None) => return Err(ApiError::unavailable(reason)),
    };
    let manifest = Manifest { origin: Some(format!("{}/{}", image.registry, image.repository)), ..manifest };
    let asked =
        ManifestPush { repository: repository.clone(), tags: Vec::new(), digest, manifest, stack: String::new(), limited_to: Vec::new() };
    let author = by.author(String::new())?;
    // The digest was verified here, so the manifest is as trusted as one pushed by a user.
    let decide = |view: &View| authorize_tags(by, view, images::publish(view, &asked, ImageActor::User, &author, || key.object_id()));
    propose_with_retry(core, key, decide).await?;
    let view = core.read_current().await?;
    Ok(images::find(&view, &repository, &wanted).map(Into::into))
}
