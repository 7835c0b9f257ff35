//! Control methods to create, update, remove and list services.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_api::convert::FieldError;
use cluster_api::pb;
use cluster_api::status::{ApiError, Kind, code};
use cluster_decide::job_progress;
use cluster_decide::revision;
use cluster_decide::routes::labels;
use cluster_decide::validate::{self, Problem};
use cluster_state::View;
use cluster_types::{Author, Change, Object, ObjectKey, Revision, Service, ServiceId, ServiceSpec, ServiceStep, Task, Version};

use super::by::By;
use super::conflicts::Conflicts;
use super::pin::{keep_platforms, pin};
use super::{image_volumes, needed, page, reference, value};
use crate::core::{Core, Freshness};
use crate::request::Key;
use crate::tally::ServiceTally;

/// Creates a service. Its spec must be valid, and its name must not be in use.
pub(super) async fn create(
    core: &Core,
    key: Key,
    by: &By,
    request: pb::CreateServiceRequest,
) -> Result<pb::CreateServiceResponse, ApiError> {
    let view = core.read_current().await?;
    let mut spec = spec(&view, request.spec)?;
    by.may_touch(&spec)?;
    let id: ServiceId = key.made();
    let mut warnings = Vec::new();
    if view.service(id).is_none() {
        warnings = accept(&view, &mut spec, None)?;
        warnings.extend(pin(core, &mut spec, None, request.resolve).await);
        warnings.extend(image_volumes::warning(core, &spec, None).await);
    }
    let service = Service::new(id, spec, by.author(request.message)?);
    let view = core.propose(key, vec![Change::Create(Object::Service(Arc::new(service)))]).await?;
    Ok(pb::CreateServiceResponse { service: Some(created(&view, id)?), warnings })
}

/// Replaces the spec of a service.
pub(super) async fn update(
    core: &Core,
    key: Key,
    by: &By,
    request: pb::UpdateServiceRequest,
) -> Result<pb::UpdateServiceResponse, ApiError> {
    let view = core.read_current().await?;
    let mut spec = spec(&view, request.spec)?;
    let service = reference::service(&view, &request.reference)?;
    keep_platforms(&mut spec, Some(service));
    let mut warnings = accept(&view, &mut spec, Some(service))?;
    if (ServiceSpec { mode: service.spec.mode, ..spec.clone() }) != *service.spec {
        [&*service.spec, &spec].into_iter().try_for_each(|spec| by.may_touch(spec))?;
    }
    warnings.extend(pin(core, &mut spec, Some(service), request.resolve).await);
    warnings.extend(image_volumes::warning(core, &spec, Some(service)).await);
    let expect = if request.expect == 0 { service.meta.version } else { Version(request.expect) };
    let id = service.id;
    let object = Object::Service(Arc::new(Service::new(id, spec, by.author(request.message)?)));
    let view = core.propose(key, vec![Change::Update { object, expect }]).await?;
    Ok(pb::UpdateServiceResponse { service: Some(created(&view, id)?), warnings })
}

/// Rolls a service back to a revision in its history. Revision 0 selects the newest earlier
/// revision that differs from the current spec.
pub(super) async fn roll_back(
    core: &Core,
    key: Key,
    by: &By,
    request: pb::RollBackServiceRequest,
) -> Result<pb::RollBackServiceResponse, ApiError> {
    let view = core.read_current().await?;
    let service = reference::service(&view, &request.reference)?;
    let id = service.id;
    if view.request(key.request()).is_none() {
        let to = found(&view, service, request.to)?;
        [Some(&service.spec), view.spec(id, to)].into_iter().flatten().try_for_each(|spec| by.may_touch(spec))?;
        let step = ServiceStep::RollBack { from: service.spec_version, to, author: by.author(request.message)? };
        let view = core.propose(key, vec![Change::Service(id, step)]).await?;
        return Ok(pb::RollBackServiceResponse { service: Some(created(&view, id)?) });
    }
    Ok(pb::RollBackServiceResponse { service: Some(created(&view, id)?) })
}

fn found(view: &View, service: &Service, number: u64) -> Result<Version, ApiError> {
    revision::find(view, service, number).ok_or_else(|| {
        let name = &service.spec.name;
        let message = match number {
            0 => format!("service `{name}` has no earlier revision to roll back to"),
            number => format!("service `{name}` has no revision {number}"),
        };
        ApiError::new(Kind::NotFound, code::NOT_FOUND, message).hint(format!("`cluster service history {name}` lists its revisions"))
    })
}

/// Pauses, resumes or promotes the update in progress.
pub(super) async fn steer(core: &Core, key: Key, request: pb::SteerUpdateRequest) -> Result<pb::SteerUpdateResponse, ApiError> {
    let steer = pb::Steer::try_from(request.steer).map_err(|_| FieldError::new("steer", "is not a known value"))?.into();
    let view = core.read_current().await?;
    let service = reference::service(&view, &request.reference)?;
    let id = service.id;
    let view = core.propose(key, vec![Change::Service(id, ServiceStep::Steer(service.spec_version, steer))]).await?;
    Ok(pb::SteerUpdateResponse { service: Some(created(&view, id)?) })
}

/// Removes a service. The leader loop then stops and removes its tasks.
pub(super) async fn remove(core: &Core, key: Key, request: pb::RemoveServiceRequest) -> Result<pb::RemoveServiceResponse, ApiError> {
    let view = core.read_current().await?;
    let id = match reference::service(&view, &request.reference) {
        Ok(service) => service.id,
        Err(error) if error.kind == Kind::NotFound && view.request(key.request()).is_some() => {
            return Ok(pb::RemoveServiceResponse { id: request.reference });
        }
        Err(error) => return Err(error),
    };
    core.propose(key, vec![Change::Remove { key: ObjectKey::Service(id), expect: None }]).await?;
    Ok(pb::RemoveServiceResponse { id: id.to_string() })
}

/// Lists all services, ordered by id, or the one that the request refers to. The reference
/// `ID@VERSION` returns only that spec version of the service.
pub(super) async fn list(core: &Core, request: pb::ListServicesRequest) -> Result<(pb::ListServicesResponse, Freshness), ApiError> {
    let after = page::after::<ServiceId>(&request.page_token)?;
    let (view, freshness) = core.read().await;
    let conflicts = Conflicts::of(&view);
    let message = |service: &Arc<Service>| (service.id, message(&view, service, &conflicts));
    let page = if request.reference.is_empty() {
        page::cut(view.services().skip_while(|service| after.is_some_and(|after| service.id <= after)).map(message))
    } else if let Some(service) = as_it_was(&view, &request.reference) {
        page::cut(std::iter::once((service.id, (&service).into())))
    } else {
        page::cut(std::iter::once(message(reference::service(&view, &request.reference)?)))
    };
    Ok((pb::ListServicesResponse { services: page.items, next_page_token: page.next }, freshness))
}

/// Resolves `ID@VERSION`. A spec is kept while a revision or a task refers to it, even after its
/// service was removed.
fn as_it_was(view: &View, reference: &str) -> Option<Service> {
    let (id, version) = reference.split_once('@')?;
    let (id, spec_version) = (id.parse().ok()?, Version(version.parse().ok()?));
    Some(Service { spec_version, ..Service::new(id, ServiceSpec::clone(view.spec(id, spec_version)?), Author::default()) })
}

/// Builds the API message for a service, with its task counts, warnings and history.
fn message(view: &View, service: &Service, conflicts: &Conflicts<'_>) -> pb::Service {
    let ServiceTally { wanted, serving: running, .. } = ServiceTally::of(view, service);
    let updated = service.update.as_ref().map_or(0, |_| updated(view, service));
    let progress = job_progress(view, service);
    let progress = progress.map(|job| pb::JobProgress { completed: job.completed, running: job.running, wanted: job.wanted });
    let port_conflicts = conflicts.of_service(service);
    pb::Service { running, wanted, updated: updated as u64, port_conflicts, progress, history: history(view, service), ..service.into() }
}

/// Returns the number of serving tasks that match the current spec. Tasks created before a scaling
/// still match.
fn updated(view: &View, service: &Service) -> usize {
    let mut is_current = BTreeMap::new();
    let serves = |task: &&Arc<Task>| {
        let compare = || view.spec_of(task).is_some_and(|spec| spec.task == service.spec.task && spec.ports == service.spec.ports);
        task.is_wanted() && task.status.is_serving() && *is_current.entry(task.spec_version).or_insert_with(compare)
    };
    view.tasks_of_service(service.id).filter(serves).count()
}

/// Returns the revisions of a service, each with its image.
fn history(view: &View, service: &Service) -> Vec<pb::Revision> {
    let image = |version| view.spec(service.id, version).map(|spec| spec.task.container.image.clone()).unwrap_or_default();
    let message = |revision: &Revision| pb::Revision { image: image(revision.spec_version), ..revision.into() };
    service.history.iter().map(message).collect()
}

fn created(view: &View, id: ServiceId) -> Result<pb::Service, ApiError> {
    let service = view.service(id).ok_or_else(|| ApiError::not_found("service", &id.to_string()))?;
    Ok(message(view, service, &Conflicts::of(view)))
}

/// Adds the routes defined by a spec's labels and validates the spec, either as a new service or as
/// an update of `of`. Returns the warnings.
pub(super) fn accept(view: &View, spec: &mut ServiceSpec, of: Option<&Service>) -> Result<Vec<String>, ApiError> {
    let (notes, mut problems) = labels::honour(view, spec, None);
    problems.extend(of.map_or_else(|| validate::service(spec), |service| validate::update(&service.spec, spec)));
    problems.extend(validate::service_in(view, spec, of.map(|service| service.id)));
    sound(problems)?;
    if of.is_none() {
        free(view, &spec.name)?;
    }
    Ok(notes)
}

/// Converts a spec from a request, and resolves its references to secrets and configs.
pub(super) fn spec(view: &View, spec: Option<pb::ServiceSpec>) -> Result<ServiceSpec, ApiError> {
    let spec = needed("spec", spec)?;
    let mut spec = ServiceSpec::try_from(spec).map_err(|error| error.within("spec"))?;
    value::resolve(view, &mut spec)?;
    Ok(spec)
}

/// Returns an error that lists all validation problems with their fields, if there are any.
fn sound(problems: Vec<Problem>) -> Result<(), ApiError> {
    if problems.is_empty() {
        return Ok(());
    }
    Err(ApiError::invalid(problems.into_iter().map(|problem| FieldError::new(problem.field, problem.reason).within("spec")).collect()))
}

/// Checks the name before proposing, which catches most conflicts. Apply performs the authoritative
/// check.
fn free(view: &View, name: &str) -> Result<(), ApiError> {
    match view.service_by_name(name) {
        Some(holder) => {
            let message = format!("the name `{name}` is taken by service {}", holder.id.short());
            Err(ApiError::new(Kind::Conflict, code::NAME_TAKEN, message)
                .hint("choose another name, or update the existing service with `cluster service update`"))
        }
        None => Ok(()),
    }
}
