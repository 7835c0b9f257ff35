//! The gRPC service for cluster images, used by the nodes' registries and by users.
//! `decide::images` determines which caller may change what.

mod login;
mod mirror;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use cluster_api::callers::CallerKind;
use cluster_api::pb::images_server::Images;
use cluster_api::pb::list_own_images_request::What;
use cluster_api::status::{ApiError, code};
use cluster_api::{ApiErrorKind, Caller, FieldError, pb};
use cluster_decide::planning::influence::Target;
use cluster_decide::planning::scope::{Scope, repository_of};
use cluster_decide::storage::images::{self, ImageActor, ManifestPush, ManifestRef, NotOwnerError, TagOverview};
use cluster_decide::validate;
use cluster_state::View;
use cluster_types::{Change, Manifest, Named, NamedKind, NodeId, Object, ObjectKey, TokenLimits};
use tonic::{Request, Response, Status};

use super::caller::Requester;
use super::{ControlService, named, page, response_with_freshness};
use crate::core::Core;
use crate::request::IdempotencyKey;
use crate::scope;

/// How many times a change is retried after a conflict with a concurrent write.
const MAX_CONFLICT_RETRIES: u32 = 5;
/// The maximum number of missing blobs in one response. The node requests the rest later.
const MAX_MISSING_BLOBS: usize = 2_000;

#[tonic::async_trait]
impl Images for ControlService {
    async fn find_image(&self, request: Request<pb::FindImageRequest>) -> Result<Response<pb::FindImageResponse>, Status> {
        let pb::FindImageRequest { repository, tag, digest, vouched, limits } = request.into_inner();
        let (view, freshness) = self.core.read().await;
        check_readable(&view, &repository)?;
        let is_pinned = !digest.is_empty();
        // A node passes the limits of a build. A limited token could use them to learn which digests exist.
        let limits = limits.filter(|_| scope::limits().is_none());
        let of_token = limits.clone().map(|limits| Arc::new(TokenLimits::from(limits)));
        if is_pinned && Scope::new(&view, of_token).hides_content(&BTreeSet::from([digest.as_str()])) {
            return Err(ApiError::denied("the image belongs to another stack").into());
        }
        let (wanted, stacks) = (tag_or_digest(tag, digest)?, Vec::from_iter(limits.iter().flat_map(|it| &it.stacks).map(String::as_str)));
        let found =
            if vouched { images::find_verified(&view, &repository, &wanted, &stacks) } else { images::find(&view, &repository, &wanted) };
        let manifest = found.map(Into::into);
        // A manager that has just restarted may not know the image yet, but another one may.
        if manifest.is_none() && is_pinned && matches!(freshness, crate::core::Freshness::Stale) {
            return Err(ApiError::unavailable("this manager does not know the image, and has no leader to ask").into());
        }
        Ok(response_with_freshness((pb::FindImageResponse { manifest }, freshness)))
    }

    async fn list_own_images(&self, request: Request<pb::ListOwnImagesRequest>) -> Result<Response<pb::ListOwnImagesResponse>, Status> {
        let (view, freshness) = self.core.read().await;
        check_readable(&view, &request.get_ref().repository)?;
        Ok(response_with_freshness((list(&view, request.get_ref()), freshness)))
    }

    async fn show_images(&self, _: Request<pb::ShowImagesRequest>) -> Result<Response<pb::ShowImagesResponse>, Status> {
        let (view, freshness) = self.core.read().await;
        let own = scope::of(&view);
        let visible = images::overview(&view).filter(|kept| own.may_read_repository(repository_of(&kept.tag.name)));
        let images = visible.map(|mut kept| {
            kept.services.retain(|service| own.has_spec(&service.spec));
            image_summary(&kept)
        });
        let images = images.collect();
        Ok(response_with_freshness((pb::ShowImagesResponse { images }, freshness)))
    }

    async fn prune_own_images(&self, request: Request<pb::PruneOwnImagesRequest>) -> Result<Response<pb::PruneOwnImagesResponse>, Status> {
        let by = Requester::of(&self.core, &request)?;
        let key = IdempotencyKey::from_header("PruneOwnImages", request.metadata());
        let now = self.core.clock.now();
        let before = self.core.read_current().await?;
        propose_with_retry(&self.core, key, |view| Ok(images::prune(view, now))).await?;
        let after = self.core.read().await.0;
        let is_gone = |manifest: &&Named| after.named_by_name(NamedKind::Manifest, &manifest.name).is_none();
        let gone: Vec<String> = images::unused(&before, now).into_iter().filter(is_gone).map(|manifest| manifest.name.clone()).collect();
        tracing::info!(target: "audit", method = "PruneOwnImages", caller = %by, gone = gone.len(), "images");
        Ok(Response::new(pb::PruneOwnImagesResponse { gone }))
    }

    async fn publish_image(&self, request: Request<pb::PublishImageRequest>) -> Result<Response<pb::PublishImageResponse>, Status> {
        let (word, by) = (change_source(&request, request.get_ref().by_operator)?, Requester::of(&self.core, &request)?);
        let key = IdempotencyKey::from_header("PublishImage", request.metadata());
        let asked = publication(request.into_inner())?;
        let author = by.author(String::new())?;
        propose_with_retry(&self.core, key, |view| {
            let mut ids = (1..).map(|number| key.for_attempt(number).object_id());
            let decided = images::publish(view, &asked, word, &author, || ids.next().unwrap_or_else(|| key.object_id()));
            let changes = authorize_tags(&by, view, decided)?;
            check_content_received(view, &asked, &changes).map(|()| changes)
        })
        .await?;
        tracing::info!(target: "audit", method = "PublishImage", caller = %by, repository = asked.repository, tags = ?asked.tags, "images");
        Ok(Response::new(pb::PublishImageResponse {}))
    }

    async fn adopt_image(&self, request: Request<pb::AdoptImageRequest>) -> Result<Response<pb::AdoptImageResponse>, Status> {
        let (key, by) = (IdempotencyKey::from_header("AdoptImage", request.metadata()), Requester::of(&self.core, &request)?);
        let manifest = mirror::mirror(&self.core, key, &by, request.into_inner()).await?;
        Ok(Response::new(pb::AdoptImageResponse { manifest }))
    }

    async fn set_login(&self, request: Request<pb::SetLoginRequest>) -> Result<Response<pb::SetLoginResponse>, Status> {
        let by = Requester::of(&self.core, &request)?;
        let key = IdempotencyKey::of("SetLogin", &request);
        let token_server = login::set(&self.core, key, &by, request.into_inner()).await?.unwrap_or_default();
        Ok(Response::new(pb::SetLoginResponse { token_server }))
    }

    async fn remove_login(&self, request: Request<pb::RemoveNamedRequest>) -> Result<Response<pb::RemoveNamedResponse>, Status> {
        let by = Requester::of(&self.core, &request)?;
        let key = IdempotencyKey::of("RemoveLogin", &request);
        tracing::info!(target: "audit", method = "RemoveLogin", caller = %by, registry = request.get_ref().reference, "images");
        Ok(Response::new(named::remove(&self.core, key, NamedKind::Credentials, request.into_inner()).await?))
    }

    async fn list_logins(&self, request: Request<pb::ListNamedRequest>) -> Result<Response<pb::ListNamedResponse>, Status> {
        Ok(response_with_freshness(named::list(&self.core, NamedKind::Credentials, request.into_inner()).await?))
    }

    async fn find_login(&self, request: Request<pb::FindLoginRequest>) -> Result<Response<pb::FindLoginResponse>, Status> {
        let (view, freshness) = self.core.read().await;
        Ok(response_with_freshness((login::find(&view, &request.get_ref().registry), freshness)))
    }

    async fn withdraw_image(&self, request: Request<pb::WithdrawImageRequest>) -> Result<Response<pb::WithdrawImageResponse>, Status> {
        let (word, by) = (change_source(&request, request.get_ref().by_operator)?, Requester::of(&self.core, &request)?);
        let key = IdempotencyKey::from_header("WithdrawImage", request.metadata());
        let pb::WithdrawImageRequest { repository, tag, digest, .. } = request.into_inner();
        let wanted = tag_or_digest(tag, digest)?;
        check_readable(&self.core.raft.view(), &repository)?;
        let decide = |view: &View| authorize_tags(&by, view, images::delete(view, &repository, &wanted, word));
        let found = propose_with_retry(&self.core, key, decide).await?;
        tracing::info!(target: "audit", method = "WithdrawImage", caller = %by, repository, found, "images");
        Ok(Response::new(pb::WithdrawImageResponse { found }))
    }

    async fn list_keepers(&self, _: Request<pb::ListKeepersRequest>) -> Result<Response<pb::ListKeepersResponse>, Status> {
        let (view, freshness) = self.core.read().await;
        let is_manager = |node| view.node(node).is_some_and(|node| node.manager.is_some());
        let holder = |((node, address), (_, for_peers)): ((NodeId, SocketAddr), (NodeId, SocketAddr))| pb::Keeper {
            overlay_address: if for_peers == address { String::new() } else { for_peers.to_string() },
            node: node.to_string(),
            address: address.to_string(),
            is_manager: is_manager(node),
        };
        let holders = images::blob_holders(&view).zip(images::peer_registries(&view)).map(holder);
        let root_pem = view.cluster().map(|cluster| cluster.trusted_roots()).unwrap_or_default();
        Ok(response_with_freshness((pb::ListKeepersResponse { keepers: holders.collect(), root_pem }, freshness)))
    }

    async fn review_content(&self, request: Request<pb::ReviewContentRequest>) -> Result<Response<pb::ReviewContentResponse>, Status> {
        let node =
            Caller::from_request(&request)?.node.ok_or_else(|| Status::permission_denied("only a node can reconcile its image content"))?;
        if request.get_ref().is_short {
            let (now, key) = (self.core.clock.now(), IdempotencyKey::from_header("ReviewContent", request.metadata()));
            propose_with_retry(&self.core, key, |view| Ok(images::prune(view, now))).await?;
        }
        let has: BTreeSet<String> = request.into_inner().has.into_iter().collect();
        let review = images::reconcile_blobs(&*self.core.read_current().await?, node, &has);
        let missing = review.missing.iter().take(MAX_MISSING_BLOBS).map(Into::into).collect();
        Ok(Response::new(pb::ReviewContentResponse { missing, unneeded: review.unneeded, foreign: review.foreign }))
    }
}

fn check_readable(view: &View, repository: &str) -> Result<(), ApiError> {
    if scope::of(view).may_read_repository(repository) { Ok(()) } else { Err(scope::denied("the image belongs to another stack")) }
}

/// Keeps a limited token from reading another stack's image by listing its digests in a repository of its own.
fn check_content_received(view: &View, asked: &ManifestPush, changes: &[Change]) -> Result<(), ApiError> {
    let digests: BTreeSet<&str> = asked.manifest.blobs.iter().map(|blob| blob.digest.as_str()).chain([asked.digest.as_str()]).collect();
    if !scope::of(view).hides_content(&digests) {
        return Ok(());
    }
    // A registry answers the error below by publishing the content, which it must not do in a foreign repository.
    scope::check_changes(view, changes)?;
    Err(ApiError::precondition(format!("no node has received all content of {} for {}", asked.digest, asked.repository))
        .hint("push the image with its layers to the registry of an upgraded node"))
}

fn image_summary(kept: &TagOverview<'_>) -> pb::KeptImage {
    let (tag, manifest) = (kept.tag.content.tag(), kept.manifest.content.manifest());
    pb::KeptImage {
        name: kept.tag.name.clone(),
        digest: tag.map(|tag| tag.digest.clone()).unwrap_or_default(),
        id: manifest.and_then(|manifest| manifest.config.clone()).unwrap_or_default(),
        size: manifest.iter().flat_map(|manifest| &manifest.blobs).map(|blob| blob.size).sum(),
        pushed_ms: kept.tag.meta.updated.0,
        nodes: kept.nodes.iter().map(|node| node.description.hostname.clone()).collect(),
        services: kept.services.iter().map(|service| service.spec.name.clone()).collect(),
        loose: tag.is_some_and(|tag| tag.node.is_some()),
    }
}

/// Returns whether a change is made by a user or by a node. As elsewhere, a manager's daemon may
/// act on behalf of any user who can open its socket.
fn change_source<T>(request: &Request<T>, by_operator: bool) -> Result<ImageActor, Status> {
    let caller = Caller::from_request(request)?;
    match (caller.kind, caller.node) {
        (CallerKind::Operator | CallerKind::Deployer, _) => Ok(ImageActor::User),
        (CallerKind::Manager, _) if by_operator => Ok(ImageActor::User),
        (_, Some(node)) => Ok(ImageActor::Node(node)),
        (_, None) => Err(Status::permission_denied("this change requires a user or node identity")),
    }
}

/// Returns the decided changes, if the caller may change every tag among them.
fn authorize_tags(by: &Requester, view: &View, decided: Result<Vec<Change>, NotOwnerError>) -> Result<Vec<Change>, ApiError> {
    let changes = decided.map_err(|foreign| denied(&foreign))?;
    let changed = changes.iter().filter_map(|change| match change {
        Change::Create(Object::Named(named)) | Change::Update { object: Object::Named(named), .. } => Some(named),
        Change::Remove { key: ObjectKey::Named(id), .. } => view.named(*id),
        _ => None,
    });
    by.authorize(view, changed.filter(|named| named.content.tag().is_some()).map(|tag| Target::Tag(&tag.name)))?;
    let (own, author) = (scope::of(view), by.author(String::new())?);
    for change in &changes {
        if let ObjectKey::Named(id) = change.key()
            && let Some(tag) = view.named(id).filter(|named| named.content.tag().is_some())
        {
            own.check_tag_change(tag, &author).map_err(scope::refused)?;
        }
    }
    Ok(changes)
}

/// Computes changes from the current state and proposes them, retrying if the state changed in the
/// meantime. Returns whether there was anything to change.
async fn propose_with_retry(
    core: &Core,
    key: IdempotencyKey,
    decide: impl Fn(&View) -> Result<Vec<Change>, ApiError>,
) -> Result<bool, ApiError> {
    for times in 0.. {
        let changes = decide(&*core.read_current().await?)?;
        if changes.is_empty() {
            return Ok(times > 0);
        }
        validate_changes(&changes)?;
        match core.propose(key.for_attempt(times), changes).await {
            // In the meantime, a manifest may have been removed, or an untagged one may have been
            // tagged.
            Err(error)
                if matches!(error.kind, ApiErrorKind::Conflict | ApiErrorKind::NotFound | ApiErrorKind::Precondition)
                    && times < MAX_CONFLICT_RETRIES => {}
            proposed => return proposed.map(|_| true),
        }
    }
    Ok(false)
}

fn validate_changes(changes: &[Change]) -> Result<(), ApiError> {
    let written = changes.iter().filter_map(|change| match change {
        Change::Create(Object::Named(named)) | Change::Update { object: Object::Named(named), .. } => Some(named),
        _ => None,
    });
    named::reject_problems(written.flat_map(|named| validate::named(named)).collect())
}

fn denied(foreign: &NotOwnerError) -> ApiError {
    let error = ApiError::new(ApiErrorKind::Denied, code::DENIED, foreign.to_string());
    error.hint("create a token on a manager and use it as the password for `docker login`: cluster token create --role deploy NAME")
}

fn tag_or_digest(tag: String, digest: String) -> Result<ManifestRef, FieldError> {
    match (tag.is_empty(), digest.is_empty()) {
        (false, true) => Ok(ManifestRef::Tag(tag)),
        (true, false) => Ok(ManifestRef::Digest(digest)),
        _ => Err(FieldError::new("tag", "exactly one of tag and digest is required")),
    }
}

fn publication(request: pb::PublishImageRequest) -> Result<ManifestPush, FieldError> {
    let manifest = request.manifest.ok_or_else(|| FieldError::new("manifest", "is missing"))?.into();
    // Ignore any origin in the request. Managers download content from an image's origin, so only a
    // manager may set it.
    let manifest = Manifest { origin: None, ..manifest };
    let limited_to = scope::limits().map(|limits| limits.stacks.clone()).unwrap_or_default();
    Ok(ManifestPush {
        repository: request.repository,
        tags: request.tags,
        digest: request.digest,
        manifest,
        stack: request.stack,
        limited_to,
    })
}

fn list(view: &View, request: &pb::ListOwnImagesRequest) -> pb::ListOwnImagesResponse {
    let most = if request.most == 0 { usize::MAX } else { request.most as usize };
    let kind = match request.what() {
        What::Tags => NamedKind::Tag,
        What::Manifests => NamedKind::Manifest,
        What::Repositories => return repositories(view, &request.after, most),
    };
    let (mark, repository) = (if kind == NamedKind::Tag { ':' } else { '@' }, request.repository.as_str());
    let front = if repository.is_empty() { String::new() } else { format!("{repository}{mark}") };
    let after = if request.after.is_empty() { front.clone() } else { format!("{front}{}", request.after) };
    let speaks = |named: &&Named| {
        let Some(manifest) = named.content.manifest() else { return true };
        let needs = |content: &str| named.name.ends_with(content) || manifest.blobs.iter().any(|blob| blob.digest == content);
        (request.subject.is_empty() || manifest.subject.as_deref() == Some(&request.subject))
            && (request.content.is_empty() || needs(&request.content))
    };
    let all = || view.named_of(kind, &after).map(|named| &**named).take_while(|named| named.name.starts_with(&front)).filter(speaks);
    // Callers look up manifests by blob to get the blob's size. A node may have misreported that
    // size, so return only verified manifests if there are any.
    let is_settled = !request.content.is_empty() && all().any(images::is_verified);
    let own = scope::of(view);
    let all = all().filter(|named| (!is_settled || images::is_verified(named)) && own.may_read_repository(repository_of(&named.name)));
    let page = page::first_page(all.map(|named| (named.name.clone(), pb::Named::from(named))));
    let more = !page.next.is_empty() || page.items.len() > most;
    let items = page.items.into_iter().take(most).collect();
    pb::ListOwnImagesResponse { items, repositories: Vec::new(), more }
}

/// Lists the repositories that have a manifest. Seeks directly to the next repository instead of
/// iterating over all manifests.
fn repositories(view: &View, after: &str, most: usize) -> pb::ListOwnImagesResponse {
    // Manifest names have the form `repository@digest`. `A` sorts directly after `@`, so this key
    // comes after all manifests of the repository.
    let beyond = |name: &str| format!("{name}A");
    let next = |name: &String| {
        let manifest = view.named_of(NamedKind::Manifest, &beyond(name)).next()?;
        Some(manifest.name.split('@').next()?.to_owned())
    };
    let first = if after.is_empty() { next(&String::new()) } else { next(&after.to_owned()) };
    let own = scope::of(view);
    let mut names = std::iter::successors(first, next).filter(|name| own.may_read_repository(name));
    let repositories: Vec<String> = names.by_ref().take(most.min(cluster_types::limits::MAX_PAGE_OBJECTS)).collect();
    pb::ListOwnImagesResponse { items: Vec::new(), more: names.next().is_some(), repositories }
}
