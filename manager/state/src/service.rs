//! Applies service steps and maintains a service's spec history. [`crate::apply`] calls these
//! functions on a copy of the object; an error is the reason for the rejection.
//!
//! Every spec change bumps the spec version, even if only the replica count changes. That does not
//! replace any tasks, because the rollout compares task templates. Scaling does not create a
//! revision, because a replica count is never rolled back.

use std::sync::Arc;

use cluster_types::{
    Author, JobStatus, Revision, RolloutAction, Scaling, Service, ServiceSpec, ServiceStep, UpdateConfig, UpdateState, UpdateStatus,
    Version, limits,
};

use crate::revisions::Revisions;
use crate::table::Stamp;
use crate::versioned_files::spec_with_version;

/// Applies one step to a service. `revisions` provides the specs that it can be rolled back to.
pub(crate) fn step(service: &mut Service, step: &ServiceStep, revisions: &Revisions, stamp: Stamp) -> Result<(), String> {
    match step {
        ServiceStep::Update(status) => {
            check_current(service, status.target)?;
            check_actions_seen(service, status)?;
        }
        ServiceStep::Job(job) => check_job_progress(service, job)?,
        ServiceStep::Endpoint(_) | ServiceStep::Unplaced(_) => {}
        ServiceStep::Judged(judgment) => {
            if let Some(version) = judgment.versions().find(|version| revisions.get(service.id, *version).is_none()) {
                return Err(format!("spec version {} is no longer kept", version.0));
            }
        }
        ServiceStep::RollBack { from, to, author } => {
            check_current(service, *from)?;
            let spec = revisions.get(service.id, *to).ok_or_else(|| format!("spec version {} is not in its history", to.0))?;
            roll_back(service, *to, &Arc::clone(spec), author, stamp)?;
            // Clear the update status of a job. Jobs have no rolling updates; the restored spec
            // starts a new run instead.
            service.update = service.update.take().filter(|_| !service.spec.mode.is_job());
        }
        ServiceStep::Renew { object, number, author } => {
            let spec = Arc::new(spec_with_version(service, *object, *number)?);
            let was_restored = service.is_restored_job();
            update_spec(service, &spec, author, stamp)?;
            // The earlier version of a migration may be unable to run on the current data.
            if was_restored {
                skip_run(service, stamp);
            }
        }
        ServiceStep::Restored { is_undo, runs, revision } => mark_restored(service, revisions, (*is_undo, *runs), *revision, stamp)?,
        ServiceStep::Judge { target, verdict, promotes } => {
            check_current(service, *target)?;
            apply_canary_verdict(service, verdict, *promotes, stamp)?;
        }
        ServiceStep::Control(target, rollout_action) => {
            check_current(service, *target)?;
            apply_rollout_action(service, *rollout_action, stamp)?;
        }
    }
    step.apply_to(service);
    Ok(())
}

fn check_current(service: &Service, version: Version) -> Result<(), String> {
    if version == service.spec_version {
        return Ok(());
    }
    Err(format!("the update to spec version {} is out of date: the current version is {}", version.0, service.spec_version.0))
}

/// Rejects a status that was computed before the latest pause, resume or promote action. The action
/// takes precedence, and the rollout must re-evaluate.
fn check_actions_seen(service: &Service, status: &UpdateStatus) -> Result<(), String> {
    let last_action = service.update.as_ref().map_or(Version::default(), |update| update.last_action);
    if status.last_action == last_action {
        return Ok(());
    }
    Err(format!(
        "the update was paused, resumed or promoted at index {}, but this status is based on index {}",
        last_action.0, status.last_action.0
    ))
}

/// Replaces the spec of a service. An identical spec is a no-op.
pub(crate) fn update_spec(service: &mut Service, spec: &Arc<ServiceSpec>, author: &Author, stamp: Stamp) -> Result<(), String> {
    if spec.name != service.spec.name {
        return Err(format!("the name cannot change from `{}` to `{}`", service.spec.name, spec.name));
    }
    if *spec == service.spec {
        return Ok(());
    }
    let is_scaled = ServiceSpec { mode: spec.mode, ..ServiceSpec::clone(&service.spec) } == **spec;
    match spec.mode.tasks().filter(|_| is_scaled) {
        Some(tasks) => scale(service, spec, Scaling { tasks, at: stamp.at, author: author.clone() }, stamp),
        None => add_revision(service, spec, author, None, stamp),
    }
}

/// Changes the task count within the current revision. A running update or job run continues, and
/// its references to the old spec version are moved to the new one.
fn scale(service: &mut Service, spec: &Arc<ServiceSpec>, scaling: Scaling, stamp: Stamp) -> Result<(), String> {
    let before = service.spec_version;
    check_not_yet_written(before, stamp)?;
    service.spec = Arc::clone(spec);
    service.spec_version = stamp.index;
    if let Some(revision) = service.history.last_mut() {
        (revision.spec_version, revision.scaled) = (stamp.index, Some(scaling));
    }
    if let Some(update) = service.update.as_mut().filter(|update| update.target == before) {
        update.target = stamp.index;
    }
    if let Some(job) = service.job.as_mut().filter(|job| job.cause == before.0) {
        job.cause = stamp.index.0;
    }
    Ok(())
}

fn check_not_yet_written(version: Version, stamp: Stamp) -> Result<(), String> {
    if version == stamp.index { Err("its spec was already changed by this log entry".to_owned()) } else { Ok(()) }
}

/// Returns the initial history of a new service.
pub(crate) fn first_revision(author: &Author, stamp: Stamp) -> Vec<Revision> {
    vec![Revision { number: 1, spec_version: stamp.index, at: stamp.at, author: author.clone(), restores: None, scaled: None }]
}

fn add_revision(
    service: &mut Service,
    spec: &Arc<ServiceSpec>,
    author: &Author,
    restores: Option<u64>,
    stamp: Stamp,
) -> Result<(), String> {
    check_not_yet_written(service.spec_version, stamp)?;
    let number = service.history.last().map_or(1, |last| last.number + 1);
    service.history.push(Revision { number, spec_version: stamp.index, at: stamp.at, author: author.clone(), restores, scaled: None });
    let superfluous = service.history.len().saturating_sub(limits::REVISION_HISTORY);
    service.history.drain(..superfluous);
    service.author = author.clone();
    service.spec_version = stamp.index;
    service.spec = Arc::clone(spec);
    Ok(())
}

/// Restores an earlier spec but keeps the current replica count, because scaling is independent of
/// rollbacks. The rollback uses the rollback config of the spec that it replaces.
fn roll_back(service: &mut Service, to: Version, spec: &Arc<ServiceSpec>, author: &Author, stamp: Stamp) -> Result<(), String> {
    let restores = service.history.iter().find(|revision| revision.spec_version == to).map(|revision| revision.number);
    let restores = restores.ok_or_else(|| format!("spec version {} is not in its history", to.0))?;
    let spec = Arc::new(ServiceSpec { mode: service.spec.mode, ..ServiceSpec::clone(spec) });
    if spec == service.spec {
        return Err(format!("its spec already matches revision {restores}"));
    }
    let (left, config) = (service.spec_version, service.spec.rollback);
    add_revision(service, &spec, author, Some(restores), stamp)?;
    start_rollback(service, Some(restores), (left, config), stamp);
    Ok(())
}

/// Records that the current revision is the return to an earlier spec, which need not be in the history.
fn mark_restored(
    service: &mut Service,
    revisions: &Revisions,
    (is_undo, runs): (bool, bool),
    chosen: Option<u64>,
    stamp: Stamp,
) -> Result<(), String> {
    if service.spec_version != stamp.index {
        return Err("its spec was not changed by this log entry".to_owned());
    }
    if service.spec.mode.is_job() && service.spec.schedule.is_none() && !runs {
        skip_run(service, stamp);
    }
    let earlier = service.history.iter().rev().skip(1).filter_map(|it| Some((it, revisions.get(service.id, it.spec_version)?)));
    let restores = chosen.or_else(|| earlier.clone().find(|(_, spec)| !spec.is_other_release(&service.spec)).map(|(it, _)| it.number));
    let left = earlier.map(|(revision, spec)| (revision.spec_version, spec.rollback)).next();
    // Scaling adds no revision.
    let Some(revision) = service.history.last_mut().filter(|revision| revision.scaled.is_none()) else { return Ok(()) };
    revision.restores = restores;
    if let Some(left) = left.filter(|_| is_undo && !service.spec.mode.is_job()) {
        start_rollback(service, restores, left, stamp);
    }
    Ok(())
}

/// Ends the current run of a job, and starts none for its current spec.
fn skip_run(service: &mut Service, stamp: Stamp) {
    let job = service.job.get_or_insert_default();
    (job.cause, job.is_restored, job.next) = (service.spec_version.0, true, None);
    job.ended.get_or_insert(stamp.at);
}

/// Starts the rollback from the spec version `left`, with the rollback settings of that spec.
fn start_rollback(service: &mut Service, restores: Option<u64>, (left, config): (Version, UpdateConfig), stamp: Stamp) {
    let why = if service.author.message.is_empty() { String::new() } else { format!(": {}", service.author.message) };
    // The users of a stack that has releases do not know the revisions of its services.
    let has_releases = service.judgment.is_some() && cluster_types::stack_of(&service.spec.labels).is_some();
    let target = restores.filter(|_| !has_releases).map_or_else(|| "an earlier release".to_owned(), |number| format!("revision {number}"));
    let update = service.update.insert(UpdateStatus {
        state: UpdateState::RollbackStarted,
        target: service.spec_version,
        started: stamp.at,
        not_before: Some(stamp.at),
        progressed: stamp.at,
        base: left,
        config: Some(config),
        counted: stamp.index,
        forgiven: stamp.index,
        last_action: stamp.index,
        ..UpdateStatus::default()
    });
    update.describe("", &format!("rolling back to {target}{why}"));
}

fn apply_rollout_action(service: &mut Service, rollout_action: RolloutAction, stamp: Stamp) -> Result<(), String> {
    use UpdateState::{Canary, Paused, RollbackPaused, RollbackStarted, Updating};
    let current = service.spec_version;
    let Some(update) = service.update.as_mut().filter(|update| update.target == current) else {
        return Err("no update has been started for its current spec".to_owned());
    };
    let state = match (rollout_action, update.state) {
        (RolloutAction::Pause, Updating | Canary) => Paused,
        (RolloutAction::Pause, RollbackStarted) => RollbackPaused,
        (RolloutAction::Resume, Paused) => Updating,
        (RolloutAction::Resume, RollbackPaused) => RollbackStarted,
        (RolloutAction::Promote, Canary) => Updating,
        (RolloutAction::Pause | RolloutAction::Resume | RolloutAction::Promote, state) => {
            return Err(format!("the update is {}", state.as_str()));
        }
    };
    match rollout_action {
        RolloutAction::Pause => update.describe("paused", " by a user"),
        RolloutAction::Resume => update.describe("", "resumed by a user"),
        RolloutAction::Promote => update.describe("", "promoted by a user"),
    }
    update.state = state;
    update.last_action = stamp.index;
    update.promoted |= rollout_action == RolloutAction::Promote;
    if rollout_action != RolloutAction::Pause {
        (update.progressed, update.not_before) = (stamp.at, Some(stamp.at));
    }
    if rollout_action == RolloutAction::Resume {
        (update.failed, update.counted, update.forgiven) = (0, stamp.index, stamp.index);
        update.fault = None;
    }
    Ok(())
}

/// Records the verdict of a canary analysis. As with a user's action, rollout statuses computed
/// before the verdict are rejected.
fn apply_canary_verdict(service: &mut Service, verdict: &str, promotes: bool, stamp: Stamp) -> Result<(), String> {
    if !service.awaits_canary_analysis() {
        return Err("no canaries are waiting for analysis".to_owned());
    }
    if promotes {
        apply_rollout_action(service, RolloutAction::Promote, stamp)?;
    }
    if let Some(update) = &mut service.update {
        update.describe("", verdict);
        (update.verdict, update.last_action) = (Some(verdict.to_owned()), stamp.index);
    }
    Ok(())
}

/// Checks that a job's status only moves forward. A slot that is recorded as finished must stay
/// finished, because its tasks may already have been removed.
fn check_job_progress(service: &Service, job: &JobStatus) -> Result<(), String> {
    let found = service.job.clone().unwrap_or_default();
    if job.iteration < found.iteration {
        return Err(format!("run {} has already started; cannot go back to run {}", found.iteration, job.iteration));
    }
    if found.is_restored && job.cause < found.cause {
        return Err("the job was restored after this status was computed".to_owned());
    }
    let settled = |job: &JobStatus| job.settled.count_to(u64::MAX);
    if job.iteration == found.iteration && (settled(job) < settled(&found) || (job.ended.is_none() && found.ended.is_some())) {
        return Err(format!("run {} has already progressed further than this status reports", found.iteration));
    }
    Ok(())
}
