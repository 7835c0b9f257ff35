//! Control methods to create, update, remove and list services.

use std::sync::Arc;

use cluster_api::convert::FieldError;
use cluster_api::pb;
use cluster_api::status::{ApiError, ApiErrorKind, code};
use cluster_decide::job_progress;
use cluster_decide::networking::routes::labels;
use cluster_decide::planning::influence::Target;
use cluster_decide::planning::moved_variables::with_placeholders;
use cluster_decide::planning::release::{check_update_stops_no_migration, rollback};
use cluster_decide::planning::{revision, second_writers, temporary_stack};
use cluster_decide::queries::adopted_hosts;
use cluster_decide::services::counts;
use cluster_decide::storage::volume::rollbacks::removal_warnings;
use cluster_decide::validate::{self, Problem};
use cluster_state::View;
use cluster_types::{
    Author, Change, Object, ObjectKey, Revision, RolloutAction, Service, ServiceCounts, ServiceId, ServiceSpec, ServiceState, ServiceStep,
    Version,
};

use super::caller::Requester;
use super::conflicts::Conflicts;
use super::pin::{keep_platforms, pin};
use super::stack::outcome::refused;
use super::{blocking, diagnosis, image_volumes, page, reference, required, versioned_file};
use crate::core::{Core, Freshness};
use crate::request::IdempotencyKey;

/// Creates a service. Its spec must be valid, and its name must not be in use.
pub(super) async fn create(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::CreateServiceRequest,
) -> Result<pb::CreateServiceResponse, ApiError> {
    let view = core.read_current().await?;
    let mut spec = parse_spec(&view, request.spec)?;
    // A one-off container must find the uploaded files where its stack keeps them.
    cluster_decide::planning::stack::locate_uploads(&view, &mut spec.task.container);
    by.authorize(&view, [Target::Service(&spec)])?;
    let id: ServiceId = key.object_id();
    let mut warnings = Vec::new();
    if view.service(id).is_none() {
        warnings = prepare_spec(&view, &mut spec, None)?;
        warnings.extend(pin(core, &mut spec, None, request.resolve).await);
        warnings.extend(image_volumes::apply(core, &mut spec, None).await);
        second_writers::check_service(&view, &spec).map_err(refused)?;
        warnings.extend(second_writers::protect_databases(&view, &mut spec));
        warnings.extend(removal_warnings(&view, None, &spec));
    }
    let service = Service::new(id, spec, by.author(request.message)?);
    let view = core.propose(key, vec![Change::Create(Object::Service(Arc::new(service)))]).await?;
    Ok(pb::CreateServiceResponse { service: Some(current_message(&view, id)?), warnings })
}

/// Replaces the spec of a service.
pub(super) async fn update(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::UpdateServiceRequest,
) -> Result<pb::UpdateServiceResponse, ApiError> {
    let view = core.read_current().await?;
    let mut spec = parse_spec(&view, request.spec)?;
    let service = reference::service(&view, &request.reference)?;
    keep_platforms(&mut spec, Some(service));
    let mut warnings = prepare_spec(&view, &mut spec, Some(service))?;
    if (ServiceSpec { mode: service.spec.mode, ..spec.clone() }) != *service.spec {
        by.authorize(&view, [&*service.spec, &spec].map(Target::Service))?;
    }
    warnings.extend(pin(core, &mut spec, Some(service), request.resolve).await);
    warnings.extend(image_volumes::apply(core, &mut spec, Some(service)).await);
    check_replacement(&view, service, &spec)?;
    warnings.extend(removal_warnings(&view, Some(service), &spec));
    let expect = if request.expect == 0 { service.meta.version } else { Version(request.expect) };
    let id = service.id;
    let resubmitted =
        (request.always_advance && spec == *service.spec).then(|| cluster_decide::planning::resubmission::step(&view, service));
    let object = Object::Service(Arc::new(Service::new(id, spec, by.author(request.message)?)));
    let steps = resubmitted.flatten().map(|step| Change::Service(id, step));
    let view = core.propose(key, [Change::Update { object, expect }].into_iter().chain(steps).collect()).await?;
    Ok(pb::UpdateServiceResponse { service: Some(current_message(&view, id)?), warnings })
}

/// Rolls a service back to a revision in its history. Revision 0 selects the newest earlier
/// revision that differs from the current spec.
pub(super) async fn roll_back(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::RollBackServiceRequest,
) -> Result<pb::RollBackServiceResponse, ApiError> {
    let view = core.read_current().await?;
    let service = reference::service(&view, &request.reference)?;
    let id = service.id;
    if view.request(key.request()).is_none() {
        let to = find_revision(&view, service, request.to)?;
        by.authorize(&view, [Some(&service.spec), view.spec(id, to)].into_iter().flatten().map(|spec| Target::Service(spec)))?;
        view.spec(id, to).map_or(Ok(()), |earlier| rollback::check_service(&service.spec, earlier)).map_err(refused)?;
        view.spec(id, to).map_or(Ok(()), |earlier| check_replacement(&view, service, earlier))?;
        check_no_release_waits(&view, service)?;
        check_no_job_blocks(&view, service, to)?;
        let author = by.author(request.message)?;
        let changes = rollback::plan_service(&view, service, to, &author, key.request().bits()).map_err(refused)?;
        let warnings = view.spec(id, to).map(|spec| removal_warnings(&view, Some(service), spec)).unwrap_or_default();
        let view = core.propose(key, changes).await?;
        return Ok(pb::RollBackServiceResponse { service: Some(current_message(&view, id)?), warnings });
    }
    Ok(pb::RollBackServiceResponse { service: Some(current_message(&view, id)?), warnings: Vec::new() })
}

/// Checks that another spec for a service puts no data at risk.
fn check_replacement(view: &View, service: &Arc<Service>, spec: &ServiceSpec) -> Result<(), ApiError> {
    second_writers::check_service(view, spec).and_then(|()| check_update_stops_no_migration(view, service, spec)).map_err(refused)
}

fn check_no_job_blocks(view: &View, service: &Service, to: Version) -> Result<(), ApiError> {
    let Some(job) = revision::blocking_job(view, service, to).map(|job| &job.spec.name) else { return Ok(()) };
    let (name, number) = (&service.spec.name, service.revision_of(to));
    let message = format!("cannot roll `{name}` back to revision {number}: the job `{job}` has not completed for that revision");
    Err(ApiError::precondition(message)
        .hint(format!("correct the job and deploy again, or choose another revision: cluster service history {name}")))
}

fn check_no_release_waits(view: &View, job: &Service) -> Result<(), ApiError> {
    let Some(other) = revision::waiting_release(view, job).map(|service| &service.spec.name) else { return Ok(()) };
    let message =
        format!("cannot roll back `{}`: its earlier version would start the update of `{other}` that waits for it", job.spec.name);
    Err(ApiError::precondition(message).hint(format!("roll that back first: cluster service rollback {other}")))
}

fn find_revision(view: &View, service: &Service, number: u64) -> Result<Version, ApiError> {
    revision::find(view, service, number).ok_or_else(|| {
        let name = &service.spec.name;
        let message = match number {
            0 => format!("service `{name}` has no earlier revision to roll back to"),
            number => format!("service `{name}` has no revision {number}"),
        };
        ApiError::new(ApiErrorKind::NotFound, code::NOT_FOUND, message)
            .hint(format!("`cluster service history {name}` lists its revisions"))
    })
}

/// Pauses, resumes or promotes the update in progress.
pub(super) async fn control_update(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::ControlUpdateRequest,
) -> Result<pb::ControlUpdateResponse, ApiError> {
    let rollout_action = pb::Steer::try_from(request.steer).map_err(|_| FieldError::new("steer", "is not a known value"))?.into();
    let view = core.read_current().await?;
    let service = reference::service(&view, &request.reference)?;
    by.authorize(&view, [Target::Service(&service.spec)])?;
    let id = service.id;
    let outcome = core.propose(key, vec![Change::Service(id, ServiceStep::Control(service.spec_version, rollout_action))]).await;
    let explain =
        |error: ApiError| if error.code == code::PRECONDITION { control_refusal(&service.spec.name, rollout_action) } else { error };
    let view = outcome.map_err(explain)?;
    Ok(pb::ControlUpdateResponse { service: Some(current_message(&view, id)?) })
}

fn control_refusal(name: &str, action: RolloutAction) -> ApiError {
    let needed = match action {
        RolloutAction::Pause => "no update in progress",
        RolloutAction::Resume => "no paused update",
        RolloutAction::Promote => "no canaries that wait for a promotion",
    };
    ApiError::precondition(format!("service {name} has {needed}"))
        .hint(format!("see what has become of its last update: cluster why {name}"))
}

/// Removes a service. The leader loop then stops and removes its tasks.
pub(super) async fn remove(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::RemoveServiceRequest,
) -> Result<pb::RemoveServiceResponse, ApiError> {
    let view = core.read_current().await?;
    let id = match reference::service(&view, &request.reference) {
        Ok(service) => by.authorize(&view, [Target::Service(&service.spec)]).map(|()| service.id)?,
        Err(error) if error.kind == ApiErrorKind::NotFound && view.request(key.request()).is_some() => {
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
    let after = page::parse_token::<ServiceId>(&request.page_token)?;
    let (view, freshness) = core.read().await;
    let (conflicts, own) = (Conflicts::of(&view), crate::scope::of(&view));
    let only = reference::service(&view, &request.reference).ok().filter(|_| !request.reference.is_empty());
    let snapshot = request.with_health.then(|| diagnosis::snapshot(core, &view, only));
    let message = |service: &Arc<Service>| {
        let health = snapshot.as_ref().and_then(|snapshot| diagnosis::health(snapshot, service));
        (service.id, pb::Service { health, ..service_message(&view, service, &conflicts) })
    };
    let page = if request.reference.is_empty() {
        let rest = view.services().skip_while(|service| after.is_some_and(|after| service.id <= after));
        page::first_page(rest.filter(|service| own.has_spec(&service.spec)).map(message))
    } else if let Some(service) = at_spec_version(&view, &request.reference).filter(|service| own.has_spec(&service.spec)) {
        page::first_page(std::iter::once((service.id, (&service).into())))
    } else {
        page::first_page(std::iter::once(message(reference::service(&view, &request.reference)?)))
    };
    Ok((pb::ListServicesResponse { services: page.items, next_page_token: page.next }, freshness))
}

/// Resolves `ID@VERSION`. A spec is kept while a revision or a task refers to it, even after its
/// service was removed.
fn at_spec_version(view: &View, reference: &str) -> Option<Service> {
    let (id, version) = reference.split_once('@')?;
    let (id, spec_version) = (id.parse().ok()?, Version(version.parse().ok()?));
    Some(Service { spec_version, ..Service::new(id, with_placeholders(view, view.spec(id, spec_version)?), Author::default()) })
}

/// Builds the API message for a service, with its state, task counts, warnings and history.
fn service_message(view: &View, service: &Service, conflicts: &Conflicts<'_>) -> pb::Service {
    let counts @ ServiceCounts { running, desired: wanted, completions: (completed, _), .. } = counts::of(view, service);
    let progress = job_progress(view, service);
    let progress = progress.map(|job| pb::JobProgress { completed: job.completed, running: job.running, wanted: job.wanted });
    let progress = progress.or((completed > 0).then_some(pb::JobProgress { completed, running, wanted }));
    let (port_conflicts, updated, history) = (conflicts.of_service(service), counts::updated_tasks(view, service), history(view, service));
    let state = Some(pb::ServiceState::from(ServiceState::of(service, counts)).into());
    let has_failing_node = conflicts.has_failing_node(service);
    pb::Service { running, wanted, updated, port_conflicts, has_failing_node, progress, history, state, ..service.into() }
}

/// Returns the revisions of a service, each with its image.
fn history(view: &View, service: &Service) -> Vec<pb::Revision> {
    let image = |version| view.spec(service.id, version).map(|spec| spec.task.container.image.clone()).unwrap_or_default();
    let message = |revision: &Revision| pb::Revision { image: image(revision.spec_version), ..revision.into() };
    service.history.iter().map(message).collect()
}

pub(super) fn current_message(view: &View, id: ServiceId) -> Result<pb::Service, ApiError> {
    let service = view.service(id).ok_or_else(|| ApiError::not_found("service", &id.to_string()))?;
    Ok(service_message(view, service, &Conflicts::of(view)))
}

/// Like [`check_spec`], but leaves the count of an autoscaled service to the autoscaler.
pub(super) fn prepare_spec(view: &View, spec: &mut ServiceSpec, of: Option<&Service>) -> Result<Vec<String>, ApiError> {
    let (requested, mut warnings) = (spec.mode, check_spec(view, spec, of)?);
    cluster_decide::services::autoscale::keep_count(of.map(|service| &*service.spec), spec);
    if spec.mode != requested && of.is_some_and(|service| service.spec.mode != requested) {
        warnings.push(format!("the number of replicas is ignored, because {} is autoscaled", spec.name));
    }
    Ok(warnings)
}

/// Adds the routes defined by a spec's labels and validates the spec, either as a new service or as
/// an update of `of`. Returns the warnings.
pub(super) fn check_spec(view: &View, spec: &mut ServiceSpec, of: Option<&Service>) -> Result<Vec<String>, ApiError> {
    // The Docker API does not know the Compose settings, and must not remove them.
    if spec.compose().is_none() {
        spec.task.container.compose = of.and_then(|service| service.spec.task.container.compose.clone());
    }
    // Check the scope before the validation, whose errors name other services.
    crate::scope::of(view).check_spec(spec).map_err(|reason| crate::scope::denied(&reason))?;
    let has_traefik_labels = spec.labels.keys().chain(spec.task.container.labels.keys()).any(|key| key.starts_with("traefik."));
    let mut notes = if has_traefik_labels { blocking::run(|| labels::apply(view, spec)) } else { labels::apply(view, spec) };
    temporary_stack::check_service(view, spec).map_err(refused)?;
    if of.is_none_or(|old| old.spec.task.container.mounts != spec.task.container.mounts) {
        temporary_stack::mark_volumes_if_preview(view, spec);
    }
    if let Some(stack) = adopted_hosts::stack_or_origin(spec).map(str::to_owned) {
        notes.extend(adopted_hosts::complete(view, &stack, spec).map_err(ApiError::precondition)?);
    }
    let check = || of.map_or_else(|| validate::service(spec), |service| validate::update(&service.spec, spec));
    let may_have_patterns = !spec.routes.is_empty() || !spec.settings.alerts.log_patterns.is_empty();
    let mut problems = if may_have_patterns { blocking::run(check) } else { check() };
    problems.extend(validate::service_in_cluster(view, spec, of.map(|service| service.id)));
    reject_problems(problems)?;
    if of.is_none() {
        check_name_free(view, &spec.name)?;
    }
    Ok(notes)
}

/// Converts a spec from a request, and resolves its references to secrets and configs.
pub(super) fn parse_spec(view: &View, spec: Option<pb::ServiceSpec>) -> Result<ServiceSpec, ApiError> {
    let mut spec = required("spec", spec)?;
    if let Some(stored) = view.service_by_name(&spec.name) {
        spec.keep_settings(&stored.spec.settings);
    }
    let mut spec = ServiceSpec::try_from(spec).map_err(|error| error.within("spec"))?;
    versioned_file::resolve(view, &mut spec)?;
    Ok(spec)
}

/// Returns an error that lists all validation problems with their fields, if there are any.
fn reject_problems(problems: Vec<Problem>) -> Result<(), ApiError> {
    if problems.is_empty() {
        return Ok(());
    }
    Err(ApiError::invalid(problems.into_iter().map(|problem| FieldError::new(problem.field, problem.reason).within("spec")).collect()))
}

/// Checks that the name is free before proposing, which catches most conflicts. The state machine
/// performs the authoritative check when it applies the change.
fn check_name_free(view: &View, name: &str) -> Result<(), ApiError> {
    match view.service_by_name(name) {
        Some(holder) => {
            let message = format!("the name `{name}` is taken by service {}", holder.id.short());
            Err(ApiError::new(ApiErrorKind::Conflict, code::NAME_TAKEN, message)
                .hint("choose another name, or update the existing service with `cluster service update`"))
        }
        None => Ok(()),
    }
}
