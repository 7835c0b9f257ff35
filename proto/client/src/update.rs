//! Changes to a service: updates, scaling, rollbacks and actions on a rollout. Each function
//! returns as soon as the managers have accepted the change. Its result includes a goal, which the
//! caller can pass to [`crate::wait::wait`].

use cluster_api::pb;
use cluster_types::{Revision, Service, ServiceMode, ServiceSpec, TaskSpec, Version};

use crate::wait::progress::WaitGoal;
use crate::{Client, Exit, Failure, ServiceView, call_with_timeout, request_id, service_from_response};

/// The maximum number of attempts when an update conflicts with a concurrent one.
const MAX_ATTEMPTS: usize = 3;

/// Options for submitting an update.
#[derive(Debug, Clone, Copy)]
pub struct UpdateOptions<'a> {
    /// The reason for the change, recorded in the history.
    pub message: &'a str,
    /// The version that the service must still have.
    pub check: Option<u64>,
    /// Whether to resolve the image tag to a digest.
    pub resolve: pb::Resolve,
}

/// A change that the managers have accepted.
#[derive(Debug, Clone)]
pub struct Accepted {
    /// The goal to wait for until the change has taken effect.
    pub goal: WaitGoal,
    /// The number of replicas before the change, or 0 for a global service.
    pub previous_replicas: u64,
    /// Warnings about parts of the change that were not applied as specified.
    pub warnings: Vec<String>,
}

/// A rollback that the managers have accepted.
#[derive(Debug, Clone)]
pub struct RollbackStarted {
    /// The goal to wait for until the rollback has taken effect.
    pub goal: WaitGoal,
    /// The revision before the rollback.
    pub from: Option<Revision>,
    /// The revision that the rollback created.
    pub to: Option<Revision>,
    /// The managers' warnings about the restored spec.
    pub warnings: Vec<String>,
}

/// Applies `edit` to the service's current spec and submits the result. After a conflict, retries
/// with the latest spec.
pub async fn update_spec(
    client: &Client,
    reference: &str,
    how: UpdateOptions<'_>,
    edit: impl Fn(&ServiceSpec) -> Result<ServiceSpec, Failure>,
) -> Result<Accepted, Failure> {
    // If the caller expects a specific version, do not retry after a conflict, because only that
    // version may be changed.
    let mut tries = if how.check.is_some() { 1 } else { MAX_ATTEMPTS };
    loop {
        let service = client.one::<ServiceView>(reference).await?;
        let ended = client.ended_task_ids(&service).await?;
        let spec = edit(service.spec())?;
        keep_canaries(&service.service, &spec)?;
        let request = pb::UpdateServiceRequest {
            reference: service.service.id.to_string(),
            expect: how.check.unwrap_or(service.service.meta.version.0),
            spec: Some((&spec).into()),
            request_id: request_id(),
            message: how.message.to_owned(),
            resolve: how.resolve.into(),
            always_advance: false,
        };
        tries -= 1;
        let response = match call_with_timeout(client.control().update_service(request)).await {
            Err(failure) if failure.exit == Exit::Conflict && tries > 0 => continue,
            response => response?,
        };
        let forced = spec.task.force_update != service.spec().task.force_update;
        let run = forced.then(|| service.service.job.as_ref().map_or(0, |job| job.iteration) + 1);
        let goal = WaitGoal { ended, run, ..goal_of_change(&service, &service_from_response(response.service)?) };
        return Ok(Accepted { goal, previous_replicas: service.spec().mode.tasks().unwrap_or_default(), warnings: response.warnings });
    }
}

/// Refuses a restart that would give all replicas the containers of the canaries without a promotion.
fn keep_canaries(service: &Service, new: &ServiceSpec) -> Result<(), Failure> {
    let (name, old) = (&service.spec.name, &service.spec.task);
    let is_restart = new.task.force_update != old.force_update && TaskSpec { force_update: old.force_update, ..new.task.clone() } == *old;
    if !is_restart || !service.holds_canaries() || new.update.canary > 0 {
        return Ok(());
    }
    Err(Failure::new("E0420", format!("cannot restart {name}: all replicas would get the release of its canaries, which is not promoted"))
        .fix(format!("update all replicas: cluster rollout promote {name}"))
        .fix(format!("or remove the canaries: cluster service rollback {name}")))
}

/// Returns the goal to wait for after a change. To decide whether tasks will be replaced, it
/// compares the specs that the managers stored instead of the submitted spec, because a tag may
/// resolve to the same digest as before.
fn goal_of_change(before: &ServiceView, after: &ServiceView) -> WaitGoal {
    let replaces_tasks = after.spec().task != before.spec().task || after.spec().ports != before.spec().ports;
    let version = after.service.spec_version;
    WaitGoal { name: after.name().to_owned(), version, floor: replaces_tasks.then_some(version), ..WaitGoal::default() }
}

/// Sets the number of replicas in one request.
/// `check` is the version that the service must still have.
pub async fn scale(client: &Client, reference: &str, replicas: u64, message: &str, check: Option<u64>) -> Result<Accepted, Failure> {
    let request = pb::ScaleServiceRequest {
        reference: reference.to_owned(),
        replicas,
        expect: check.unwrap_or_default(),
        message: message.to_owned(),
        request_id: request_id(),
    };
    match call_with_timeout(client.control().scale_service(request)).await {
        Ok(response) => {
            let view = service_from_response(response.service)?;
            let (version, since) = (view.service.spec_version, Version(response.index));
            let goal = WaitGoal { name: view.name().to_owned(), version, since, ..WaitGoal::default() };
            Ok(Accepted { goal, previous_replicas: response.previous_replicas, warnings: response.warnings })
        }
        Err(failure) => Err(client.suggest::<ServiceView>(reference, failure).await),
    }
}

/// Returns a spec's mode with another number of replicas, or an error for a global service.
pub fn scaled(spec: &ServiceSpec, replicas: u64) -> Result<ServiceMode, Failure> {
    spec.mode.scaled(replicas).ok_or_else(|| {
        Failure::new("E0202", format!("cannot scale {}: it is a global service, which runs one task per node", spec.name))
            .fix("select its nodes with labels and --constraint-add instead")
    })
}

/// Rolls a service back to revision `to`, or to the previous revision.
pub async fn roll_back(client: &Client, reference: &str, to: Option<u64>, message: String) -> Result<RollbackStarted, Failure> {
    let mut before = client.one::<ServiceView>(reference).await?;
    let ended = client.ended_task_ids(&before).await?;
    let reference = before.service.id.to_string();
    let request = pb::RollBackServiceRequest { reference, to: to.unwrap_or(0), message, request_id: request_id() };
    let pb::RollBackServiceResponse { service, warnings } = call_with_timeout(client.control().roll_back_service(request)).await?;
    let mut after = service_from_response(service)?;
    let goal = WaitGoal { ended, rollback: true, ..goal_of_change(&before, &after) };
    Ok(RollbackStarted { goal, from: before.service.history.pop(), to: after.service.history.pop(), warnings })
}

/// Pauses, resumes or promotes the update in progress.
pub async fn control_update(client: &Client, reference: &str, how: pb::Steer) -> Result<ServiceView, Failure> {
    let request = pb::ControlUpdateRequest { reference: reference.to_owned(), steer: how.into(), request_id: request_id() };
    match call_with_timeout(client.control().control_update(request)).await {
        Ok(last_action) => service_from_response(last_action.service),
        Err(failure) => Err(client.suggest::<ServiceView>(reference, failure).await),
    }
}

/// Returns the goal for waiting on the service's current update. Tasks that have already ended are
/// not counted as failures of that update.
pub async fn current_update_goal(client: &Client, view: &ServiceView) -> Result<WaitGoal, Failure> {
    let update = view.service.update.as_ref();
    Ok(WaitGoal {
        name: view.name().to_owned(),
        version: view.service.spec_version,
        floor: update.map(|update| update.target),
        ended: client.ended_task_ids(view).await?,
        rollback: update.is_some_and(|update| update.state.is_rollback()),
        ..WaitGoal::default()
    })
}
