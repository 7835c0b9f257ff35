//! Control methods to create, update, remove and list secrets and configs. A new version is rolled
//! out as an update of each service that uses it. No response ever contains the content of a
//! secret.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_api::status::{ApiError, ApiErrorKind, code};
use cluster_api::{FieldError, pb};
use cluster_decide::planning::influence::Target;
use cluster_decide::planning::release::check_no_migration_is_stopped;
use cluster_decide::validate;
use cluster_state::View;
use cluster_types::{
    Change, FileKind, FileMount, FileVersion, Meta, Named, NamedContent, NamedId, NamedStep, Object, Service, ServiceSpec, ServiceStep,
    VersionedFile,
};

use super::caller::Requester;
use super::stack::outcome::refused;
use super::{named, page, reference};
use crate::core::{Core, Freshness};
use crate::request::IdempotencyKey;

/// Creates a secret or config with its first version.
pub(super) async fn create(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::CreateValueRequest,
) -> Result<pb::CreateValueResponse, ApiError> {
    let kind = parse_kind(request.kind)?;
    validate_data(kind, request.is_template, &request.data)?;
    let (id, author) = (key.object_id(), by.author(String::new())?);
    let content = NamedContent::Value(VersionedFile { kind, is_template: request.is_template, versions: Vec::new() });
    let labels = request.labels.into_iter().collect();
    let made = Named { meta: Meta::default(), id, name: request.name, labels, author: author.clone(), content };
    named::validate_new(&*core.read_current().await?, &made)?;
    let write = Change::Named(id, NamedStep::Write { number: 1, author, data: request.data.into() });
    let view = core.propose(key, vec![Change::Create(Object::Named(Arc::new(made))), write]).await?;
    let made = view.named(id).ok_or_else(|| ApiError::not_found(kind.noun(), &id.to_string()))?;
    Ok(pb::CreateValueResponse { value: Some(file_message(&view, made)) })
}

/// Adds a version, unless the latest one has the same content. Then updates all services that do
/// not use the latest version, including services that an earlier attempt failed to update.
pub(super) async fn write(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::WriteValueRequest,
) -> Result<pb::WriteValueResponse, ApiError> {
    let kind = parse_kind(request.kind)?;
    let author = by.author(request.message)?;
    let mut view = core.read_current().await?;
    let named = Arc::clone(reference::named(&view, kind.into(), &request.reference)?);
    let NamedContent::Value(values) = &named.content else { return Err(ApiError::not_found(kind.noun(), &request.reference)) };
    validate_data(kind, values.is_template, &request.data)?;
    // A service may execute a file that is mounted into it, so the caller must be authorized for
    // every service that uses this file.
    by.authorize(&view, services_using(&view, named.id).map(|service| Target::Service(&service.spec)))?;
    let newest = values.newest().map(|value| (value.number, value.data.bytes())).unwrap_or_default();
    let is_new = newest.1 != request.data;
    let number = newest.0 + u64::from(is_new);
    if request.plan_only {
        return Ok(pb::WriteValueResponse { value: Some(file_message(&view, &named)), is_new, services: Vec::new() });
    }
    let behind = |service: &&Arc<Service>| !request.only_write && uses_other_version(&service.spec, named.id, number);
    check_no_migration_is_stopped(&view, services_using(&view, named.id).filter(behind)).map_err(refused)?;
    if is_new {
        let step = NamedStep::Write { number, author: author.clone(), data: request.data.into() };
        view = core.propose(key, vec![Change::Named(named.id, step)]).await?;
    }
    let services: Vec<Arc<Service>> = services_using(&view, named.id).filter(behind).cloned().collect();
    let renew =
        |service: &Arc<Service>| Change::Service(service.id, ServiceStep::Renew { object: named.id, number, author: author.clone() });
    if !services.is_empty() {
        view = core.propose(key.for_attempt(1), services.iter().map(renew).collect()).await?;
    }
    let value = view.named(named.id).map(|named| file_message(&view, named));
    Ok(pb::WriteValueResponse { value, is_new, services: services.iter().map(|service| service.spec.name.clone()).collect() })
}

/// Replaces the labels of a secret or config.
pub(super) async fn label(core: &Core, key: IdempotencyKey, request: pb::LabelValueRequest) -> Result<pb::LabelValueResponse, ApiError> {
    let view = core.read_current().await?;
    let old = reference::named(&view, parse_kind(request.kind)?.into(), &request.reference)?;
    let mut new = Named { labels: request.labels.into_iter().collect(), ..Named::clone(old) };
    // An update keeps the stored versions, which may not fit in one entry.
    if let NamedContent::Value(values) = &mut new.content {
        values.versions.clear();
    }
    named::reject_problems(validate::named(&new))?;
    core.propose(key, vec![Change::Update { object: Object::Named(Arc::new(new)), expect: cluster_types::Version(request.expect) }])
        .await?;
    Ok(pb::LabelValueResponse {})
}

fn services_using(view: &View, object: NamedId) -> impl Iterator<Item = &Arc<Service>> {
    view.services().filter(move |service| service.spec.task.container.uses(object))
}

fn uses_other_version(spec: &ServiceSpec, object: NamedId, number: u64) -> bool {
    spec.task.container.values.iter().any(|mount| mount.object == object && mount.number != number)
}

/// Removes a secret or config that is not in use.
pub(super) async fn remove(core: &Core, key: IdempotencyKey, request: pb::RemoveValueRequest) -> Result<pb::RemoveNamedResponse, ApiError> {
    let kind = parse_kind(request.kind)?;
    let view = core.read_current().await?;
    if let Ok(named) = reference::named(&view, kind.into(), &request.reference) {
        let users: Vec<&str> = services_using(&view, named.id).map(|service| service.spec.name.as_str()).collect();
        if !users.is_empty() {
            return Err(in_use_error(kind, &named.name, &users));
        }
        // The releases that need a config keep a copy, whichever stack they belong to.
        let copies = cluster_decide::queries::releases::keep_config(&view, named.id);
        if !copies.is_empty() {
            crate::scope::within(None, core.propose(IdempotencyKey::random(), copies)).await?;
        }
    }
    named::remove(core, key, kind.into(), pb::RemoveNamedRequest { reference: request.reference, request_id: String::new() }).await
}

fn in_use_error(kind: FileKind, name: &str, users: &[&str]) -> ApiError {
    let noun = kind.noun();
    let message = format!("{noun} `{name}` is used by {}", users.join(", "));
    let first = users.first().copied().unwrap_or_default();
    ApiError::new(ApiErrorKind::Precondition, code::PRECONDITION, message)
        .hint(format!("remove it from the service first: cluster service update --{noun}-rm {name} {first}"))
}

/// Lists all secrets or configs by name, or the one that the request refers to, with the services
/// that use them.
pub(super) async fn list(core: &Core, request: pb::ListValuesRequest) -> Result<(pb::ListNamedResponse, Freshness), ApiError> {
    let kind = parse_kind(request.kind)?.into();
    let (view, freshness) = core.read().await;
    let item = |named: &Arc<Named>| (named.name.clone(), file_message(&view, named));
    let page = if request.reference.is_empty() {
        page::first_page(reference::all_named(&view, kind, &request.page_token).map(item))
    } else {
        page::first_page(std::iter::once(item(reference::named(&view, kind, &request.reference)?)))
    };
    Ok((pb::ListNamedResponse { items: page.items, next_page_token: page.next }, freshness))
}

fn file_message(view: &View, named: &Named) -> pb::Named {
    let mut message = pb::Named::from(named);
    if let Some(pb::named::Content::Value(values)) = &mut message.content {
        let versions: BTreeMap<&str, u64> = services_using(view, named.id).flat_map(|service| used_versions(service, named.id)).collect();
        values.users = versions.into_iter().map(|(service, number)| pb::ValueUser { service: service.to_owned(), number }).collect();
    }
    message
}

fn used_versions(service: &Service, object: NamedId) -> impl Iterator<Item = (&str, u64)> {
    let mounts = service.spec.task.container.values.iter().filter(move |mount| mount.object == object);
    mounts.map(|mount| (service.spec.name.as_str(), mount.number))
}

/// Returns the content of a version of a config.
pub(super) async fn read(core: &Core, request: pb::ReadConfigRequest) -> Result<(pb::ReadConfigResponse, Freshness), ApiError> {
    let (view, freshness) = core.read().await;
    let named = reference::named(&view, FileKind::Config.into(), &request.reference)?;
    let value = find_version(named, request.number)?;
    Ok((pb::ReadConfigResponse { data: value.data.bytes().to_vec(), number: value.number }, freshness))
}

/// Returns the version with the given number, or the latest version for 0.
fn find_version(named: &Named, number: u64) -> Result<&FileVersion, ApiError> {
    let NamedContent::Value(values) = &named.content else { return Err(ApiError::not_found("version", &named.name)) };
    let found = if number == 0 { values.newest() } else { values.version(number) };
    found.ok_or_else(|| {
        let kept: Vec<String> = values.versions.iter().map(|value| value.number.to_string()).collect();
        let message = format!("{} `{}` has no version {number}", values.kind.noun(), named.name);
        ApiError::new(ApiErrorKind::NotFound, code::NOT_FOUND, message).hint(format!("available versions: {}", kept.join(", ")))
    })
}

/// Resolves a spec's secret and config references: looks up ids by name, and selects the latest
/// version where none is given.
pub(super) fn resolve(view: &View, spec: &mut ServiceSpec) -> Result<(), ApiError> {
    spec.task.container.values.iter_mut().try_for_each(|mount| resolve_mount(view, mount))
}

/// Fails if any secret or config is missing, and names all of those.
pub(super) fn check_all_exist<'s>(view: &View, specs: impl Iterator<Item = &'s pb::ServiceSpec>) -> Result<(), ApiError> {
    let specs = specs.filter_map(|spec| ServiceSpec::try_from(spec.clone()).ok());
    let errors = specs.flat_map(|spec| spec.task.container.values).filter_map(|mut mount| resolve_mount(view, &mut mount).err());
    let missing = errors.filter(|error| error.kind == ApiErrorKind::NotFound);
    let distinct = BTreeMap::from_iter(missing.map(|error| (error.message.clone(), error)));
    let merge = |all: ApiError, next: ApiError| ApiError { message: format!("{}; {}", all.message, next.message), ..all };
    distinct.into_values().reduce(merge).map_or(Ok(()), Err)
}

fn resolve_mount(view: &View, mount: &mut FileMount) -> Result<(), ApiError> {
    let noun = mount.kind.noun();
    let named = if mount.object == NamedId::from_bits(0) {
        let create = format!("create it first: cluster {noun} create {} FILE", mount.name);
        // A stack may have been given a file that is not its own. The check of the whole spec decides that.
        view.named_by_name(mount.kind.into(), &mount.name)
            .map_or_else(|| reference::named(view, mount.kind.into(), &mount.name), Ok)
            .map_err(|error| if error.kind == ApiErrorKind::NotFound { error.hint(create) } else { error })?
    } else {
        view.named(mount.object).ok_or_else(|| ApiError::not_found(noun, &mount.name))?
    };
    (mount.object, mount.name) = (named.id, named.name.clone());
    mount.number = find_version(named, mount.number)?.number;
    Ok(())
}

fn parse_kind(kind: i32) -> Result<FileKind, ApiError> {
    Ok(pb::ValueKind::try_from(kind).map_err(|_| FieldError::new("kind", "is not a known value"))?.into())
}

fn validate_data(kind: FileKind, is_template: bool, data: &[u8]) -> Result<(), ApiError> {
    named::reject_problems(validate::value(kind, is_template, data))
}
