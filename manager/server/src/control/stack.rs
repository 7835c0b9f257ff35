//! Deploys a stack: all services and networks of an application at once. `cluster_decide::planning::stack`
//! computes the changes. Secrets and configs are written beforehand, and the services refer to
//! their latest versions.

mod options;
pub(super) mod outcome;

use std::collections::{BTreeMap, BTreeSet};

use cluster_api::status::{ApiError, ApiErrorKind, code};
use cluster_api::{FieldError, pb};
use cluster_decide::base::stack_objects::belongs_to;
use cluster_decide::planning::influence::Target;
use cluster_decide::planning::release::queue;
use cluster_decide::planning::stack::{self, Baseline, StackService, StackSpec};
use cluster_decide::planning::{release, second_writers};
use cluster_decide::storage::images;
use cluster_decide::validate::Problem;
use cluster_state::View;
use cluster_types::{FileKind, ImageRef, NamedAttachment, NetworkSpec, STACK_LABEL, Service, Version};

use self::options::Options;
use self::outcome::{Outcome, refused, step_message};
use super::caller::Requester;
use super::pin::pin_stack;
use super::volume::standby;
use super::{ControlService, blocking, image_volumes, named, network, service};
use crate::core::Core;
use crate::request::IdempotencyKey;
use crate::scope;

/// The maximum number of services named in an error.
const MAX_SERVICES_IN_ERROR: usize = 10;
/// The maximum number of attempts when a plan conflicts with the leader's own changes.
const MAX_ATTEMPTS: u32 = 4;

/// Deploys a stack, or only returns the plan if the request asks for that.
pub(super) async fn deploy(
    control: &ControlService,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::DeployStackRequest,
) -> Result<pb::DeployStackResponse, ApiError> {
    let core = &*control.core;
    if request.name.is_empty() {
        return Err(FieldError::new("name", "is missing").into());
    }
    let (view, name, seed) = (core.read_current().await?, &request.name, key.request().bits());
    scope::check_stack(&view, name)?;
    let baseline = Baseline::of(&view, name);
    if is_applied(&view, key) {
        return Ok(Outcome::applied(&view, key).into_response(baseline));
    }
    let (author, options) = (by.author(request.message.clone())?, Options::parse(&view, &request)?);
    let seen = Baseline { index: Version(request.seen), revisions: request.seen_revisions.clone().into_iter().collect() };
    let decide = |view: &View, desired: &StackSpec| {
        check_turn(view, name, request.ticket)?;
        check_unchanged(view, name, &seen)?;
        authorize(by, view, desired)?;
        options.check_name(view, desired)?;
        let plan = blocking::run(|| stack::plan(view, desired, &author, seed)).map_err(validation_error)?;
        options.record(view, desired, plan, &author, (core.clock.now(), seed))
    };
    let (view, written) = stack::with_versioned_files(&view, name, &planned_files(&request)?, seed).map_err(validation_error)?;
    let mut desired = parse_request(&view, &request)?;
    let mut warnings = blocking::run(|| desired.apply_labels(&view));
    warnings.extend(options.prepare(&view, &mut desired)?);
    // Validate first, so that an invalid request causes no registry lookups.
    decide(&view, &desired)?;
    let unbuilt = unbuilt_images(&view, &request, &desired);
    let how = request.resolve.map_or(pb::Resolve::Always, |_| request.resolve());
    warnings.extend(pin_all(core, &view, &mut desired, how, &unbuilt).await?);
    warnings.extend(image_volumes::inspect(core, &mut desired, &unbuilt).await);
    desired.keep_networks(&view);
    warnings.extend(desired.name_volumes(&view));
    warnings.extend(desired.complete_services(&view).map_err(validation_error)?);
    if options.is_preview() {
        desired.mark_preview_volumes();
    }
    warnings.extend(standby::requests::plan(control, &view, &Vec::from_iter(desired.services.iter().map(|it| &it.spec))).await?);
    let decide = |view: &View| protect_data(view, &request, decide(view, &desired)?);
    let mut outcome = if request.plan_only { decide(&view)? } else { apply(core, key, name, decide).await? };
    if let Some(change) = queue::join(&view, name).filter(|_| request.enqueue && request.ticket == 0 && outcome.awaited_job.is_some()) {
        outcome.ticket = queue::newest(&*core.propose(IdempotencyKey::random(), vec![change]).await?, name).unwrap_or_default().0;
    }
    outcome.steps.splice(0..0, written.iter().map(step_message));
    outcome.warnings.extend(warnings);
    Ok(outcome.without_secrets(&view, name).into_response(baseline))
}

/// Refuses a deploy that has waited for a job, once a newer one has arrived.
fn check_turn(view: &View, name: &str, ticket: u64) -> Result<(), ApiError> {
    if ticket == 0 {
        return Ok(());
    }
    let replaced = |refusal: release::Refusal| ApiError::new(ApiErrorKind::Conflict, code::CHANGED, refusal.what).hint(refusal.hint);
    queue::check_turn(view, name, Version(ticket)).map_err(replaced)
}

/// Refuses a complete plan that puts data at risk. A running job only delays the deploy, so a plan names it instead.
fn protect_data(view: &View, request: &pb::DeployStackRequest, mut outcome: Outcome) -> Result<Outcome, ApiError> {
    second_writers::check_plan(view, &outcome.plan).map_err(refused)?;
    // Removing a whole stack is the way to give its jobs up.
    if request.services.is_empty() {
        return Ok(outcome);
    }
    if request.plan_only {
        outcome.awaited_job = release::interrupted_job(view, &outcome.plan).map(|job| job.spec.name.clone());
    } else if let Err(refusal) = release::check_no_job_is_stopped(view, &outcome.plan) {
        return Err(ApiError::new(ApiErrorKind::Precondition, code::JOB_RUNNING, refusal.what).hint(refusal.hint));
    }
    Ok(outcome)
}

/// Plans against the latest state and proposes the plan. Returns no steps if the request has already been applied.
pub(super) async fn apply(
    core: &Core,
    key: IdempotencyKey,
    name: &str,
    decide: impl Fn(&View) -> Result<Outcome, ApiError>,
) -> Result<Outcome, ApiError> {
    // Registry lookups are slow, so another deploy of the stack may have run meanwhile. Serialize
    // deploys and plan again, because two independent plans would produce a mix of both stacks.
    let _turn = core.deploys.lock().await;
    let mut attempt = 0;
    loop {
        let view = core.read_after_writes().await?;
        if is_applied(&view, key) {
            return Ok(Outcome::applied(&view, key));
        }
        let outcome = decide(&view)?;
        if outcome.plan.changes.is_empty() {
            return Ok(outcome);
        }
        let Err(error) = core.propose(key.for_attempt(attempt), outcome.plan.changes.clone()).await else { return Ok(outcome) };
        let current = core.read_current().await?;
        if is_applied(&current, key) {
            return Ok(outcome);
        }
        // Report a conflict if a service was changed after the state was read.
        check_unchanged(&current, name, &Baseline::of(&view, name))?;
        attempt += 1;
        // Retry after a conflict. The leader may have given the last release its result, or may have changed or
        // pruned an object whose pruning mark the plan changes.
        if attempt == MAX_ATTEMPTS || !matches!(error.kind, ApiErrorKind::Conflict | ApiErrorKind::NotFound) {
            return Err(error);
        }
    }
}

/// Returns whether any attempt of the request has taken effect.
pub(super) fn is_applied(view: &View, key: IdempotencyKey) -> bool {
    let mut attempts = (0..MAX_ATTEMPTS).filter_map(|attempt| view.request(key.for_attempt(attempt).request()));
    attempts.any(|outcomes| outcomes.iter().all(Result::is_ok))
}

/// Checks that the caller is authorized for the requested services, and for those that the deploy
/// replaces or removes.
fn authorize(by: &Requester, view: &View, desired: &StackSpec) -> Result<(), ApiError> {
    let is_listed = |service: &Service| desired.services.iter().any(|listed| listed.spec.name == service.spec.name);
    let old = view.services().filter(|service| belongs_to(service, &desired.name) && (!desired.keeps(service) || is_listed(service)));
    by.authorize(view, desired.services.iter().map(|service| &service.spec).chain(old.map(|service| &*service.spec)).map(Target::Service))
}

/// Returns the existing service that has the same name as `service`, if it belongs to the stack.
fn existing_service<'v>(view: &'v View, desired: &StackSpec, service: &StackService) -> Option<&'v Service> {
    view.service_by_name(&service.spec.name).filter(|known| belongs_to(known, &desired.name)).map(|known| &**known)
}

/// Returns the images that the stack builds itself and that the cluster does not have yet. Their
/// names are private, so they are never looked up in a registry.
fn unbuilt_images(view: &View, request: &pb::DeployStackRequest, desired: &StackSpec) -> BTreeSet<String> {
    let built = request.services.iter().zip(&desired.services).filter(|(asked, _)| asked.is_built);
    let is_missing =
        |image: &&String| image.parse::<ImageRef>().is_ok_and(|image| images::resolve_tag(view, &image, Some(&desired.name)).is_none());
    built.map(|(_, service)| &service.spec.task.container.image).filter(is_missing).cloned().collect()
}

async fn pin_all(
    core: &Core,
    view: &View,
    desired: &mut StackSpec,
    how: pb::Resolve,
    unbuilt: &BTreeSet<String>,
) -> Result<Vec<String>, ApiError> {
    let known: Vec<Option<&Service>> = desired.services.iter().map(|service| existing_service(view, desired, service)).collect();
    let specs = desired.services.iter_mut().map(|service| &mut service.spec).zip(known);
    pin_stack(core, specs.filter(|(spec, _)| !unbuilt.contains(&spec.task.container.image)).collect(), how).await
}

fn validation_error(problems: Vec<Problem>) -> ApiError {
    ApiError::invalid(problems.into_iter().map(named::field_error).collect())
}

/// Returns the secrets and configs that the client intends to write before deploying. Only a
/// plan-only request may list them, because a real deploy needs them to exist already.
fn planned_files(request: &pb::DeployStackRequest) -> Result<Vec<(FileKind, String)>, ApiError> {
    if !request.plan_only && !request.values.is_empty() {
        return Err(FieldError::new("values", "are only allowed in a plan: write the secrets and configs before deploying").into());
    }
    parse_files("values.kind", &request.values)
}

fn parse_files(field: &str, values: &[pb::StackValue]) -> Result<Vec<(FileKind, String)>, ApiError> {
    let read = |value: &pb::StackValue| {
        let kind = pb::ValueKind::try_from(value.kind).map_err(|_| FieldError::new(field, "is not a known value"))?;
        Ok((kind.into(), value.name.clone()))
    };
    values.iter().map(read).collect()
}

/// Checks that the stack has not changed since `seen`, so that a deploy applies exactly the
/// plan that the user reviewed.
pub(super) fn check_unchanged(view: &View, name: &str, seen: &Baseline) -> Result<(), ApiError> {
    let changed = if seen.index == Version::default() { Vec::new() } else { seen.changed_services(view, name) };
    let changed: Vec<&str> = changed.iter().map(String::as_str).collect();
    let Some(changed) = network::join_truncated(&changed, MAX_SERVICES_IN_ERROR) else { return Ok(()) };
    let message = format!("stack {name} was changed by another request after the plan was made: {changed}");
    Err(ApiError::new(ApiErrorKind::Conflict, code::CHANGED, message).hint("review the new plan: cluster plan"))
}

fn parse_request(view: &View, request: &pb::DeployStackRequest) -> Result<StackSpec, ApiError> {
    let labels: BTreeMap<String, String> = [(STACK_LABEL.to_owned(), request.name.clone())].into();
    let network = |spec: &pb::NetworkSpec| -> Result<NetworkSpec, FieldError> {
        let mut spec = NetworkSpec::try_from(spec.clone())?;
        spec.labels.extend(labels.clone());
        Ok(spec)
    };
    let service = |wanted: &pb::StackService| -> Result<StackService, ApiError> {
        let mut spec = service::parse_spec(view, wanted.spec.clone())?;
        spec.labels.extend(labels.clone());
        let networks = wanted.networks.iter().cloned().map(NamedAttachment::try_from).collect::<Result<_, _>>()?;
        if wanted.default_update && !spec.mode.is_job() {
            spec.settings.release = None;
            spec.release_policy_mut();
        }
        let volumes_from = wanted.volumes_from.clone().into_iter().collect();
        let (keeps_scale, has_build, is_background) = (wanted.keep_scale, wanted.has_build, wanted.is_background);
        Ok(StackService { spec, networks, keeps_scale, forces_scale: false, image_volumes: None, volumes_from, has_build, is_background })
    };
    let services = request.services.iter().map(service).collect::<Result<_, _>>().or_else(|first| {
        super::versioned_file::check_all_exist(view, request.services.iter().filter_map(|service| service.spec.as_ref())).and(Err(first))
    });
    Ok(StackSpec {
        name: request.name.clone(),
        networks: request.networks.iter().map(network).collect::<Result<_, _>>()?,
        services: services?,
        keeps_others: request.keep_others,
        kept_services: request.keep_services.clone(),
        prune_except: request.prune.as_ref().map(|prune| parse_files("prune.keep.kind", &prune.keep)).transpose()?,
    })
}
