//! What follows from a failed change: it stays and its update is paused, or the service returns to what has last served.
//!
//! A service that belongs to no release is a group of one. So is every service that is updated as in Swarm, whose
//! `failure_action` is the same policy with another default.

use std::time::Duration;

use cluster_types::verdict::{Fault, FaultKind, Judgment};
use cluster_types::{Author, Change, FailureAction, ObjectKey, Service, ServiceId, ServiceStep, Task, UpdateState, UpdateStatus, Version};

use super::data::{self, Permission};
use crate::base::draft::Draft;
use crate::planning::release::{Refusal, rollback};
use crate::queries::releases;
use crate::services::rollout::failures::noun;
use crate::services::{admission, exits};

/// How soon a return that waits for a node or a job is tried again.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// How long all replicas must have run before a failed update counts as recovered.
const RECOVERY_TIME: Duration = Duration::from_secs(30);

/// Returns the fault that stops the update to a service's current spec.
pub(super) fn fault_of_update(service: &Service) -> Option<&Fault> {
    service.update.as_ref().filter(|update| update.target == service.spec_version && !update.state.is_completed())?.fault.as_deref()
}

/// Returns the fault of a service for which the judge has yet to decide what follows.
pub(super) fn open_fault(service: &Service) -> Option<&Fault> {
    let is_unpaused = service.update.as_ref().is_some_and(|update| update.state.is_running() || update.state == UpdateState::Canary);
    let of_update = fault_of_update(service).filter(|_| is_unpaused);
    service.current_judgment().filter(|judgment| !judgment.stays).and_then(|judgment| judgment.verdict.fault()).or(of_update)
}

/// Returns whether a fault calls for a return, by the service's settings.
pub(super) fn wants_return(service: &Service, fault: &Fault) -> bool {
    let is_returning = service.update.as_ref().is_some_and(|update| update.state == UpdateState::RollbackStarted);
    let is_new = service.history.len() == 1;
    match fault.kind {
        _ if is_returning => false,
        FaultKind::Interruption => false,
        FaultKind::Analysis => true,
        // Update settings say nothing about a job, or about the first start of a service.
        FaultKind::Start | FaultKind::Probation => {
            service.spec.mode.is_job() || is_new || service.spec.update.failure_action == FailureAction::Rollback
        }
    }
}

/// Returns the author of the return from a fault.
pub(super) fn author(fault: &Fault) -> Author {
    let by = if fault.kind == FaultKind::Analysis { Author::CANARY_ANALYSIS } else { Author::ROLLOUT };
    Author { by: by.to_owned(), message: crate::services::explain::truncate(fault.reason.clone()) }
}

/// Returns the number of the release that decides what follows from a service's fault.
pub(super) fn release_of(draft: &Draft<'_>, service: &Service) -> Option<u64> {
    let is_returning = service.update.as_ref().is_some_and(|update| update.state == UpdateState::RollbackStarted);
    let number = service.current_judgment().filter(|judgment| judgment.verdict.fault().is_some() && !is_returning)?.release?;
    let (_, release) = releases::find(draft.view, cluster_types::stack_of(&service.spec.labels)?, number)?;
    (!release.result.state.has_returned()).then_some(number)
}

/// Applies the policy to a service whose fault no release decides about.
pub(super) fn apply_to_service(draft: &mut Draft<'_>, id: ServiceId) {
    let Some(service) = draft.service(id).filter(|_| !draft.transacts(ObjectKey::Service(id))) else { return };
    let Some(fault) = open_fault(&service).filter(|_| release_of(draft, &service).is_none()) else { return };
    if let Some(left) = better_version(draft, &service).filter(|_| fault.kind != FaultKind::Interruption) {
        let reason = format!("the earlier version does not work either: {}", fault.reason);
        return return_to(draft, &service, left, &Fault { reason, ..fault.clone() });
    }
    if !wants_return(&service, fault) || service.spec.mode.is_job() {
        return stay(draft, &service, "");
    }
    let view = draft.view;
    let Some((version, earlier)) = fallback(draft, &service).and_then(|version| Some((version, view.spec(id, version)?))) else {
        return stay(draft, &service, "; there is no earlier revision to roll back to");
    };
    match data::may_return(draft, &service, earlier) {
        Permission::Granted => return_to(draft, &service, version, fault),
        Permission::Refused => {
            stay(draft, &service, "; it is not rolled back, because the earlier image may be unable to read what it has written")
        }
        Permission::Pending => draft.judge_at(draft.now.plus(RETRY_INTERVAL), id),
    }
}

/// Returns the last version that has served.
fn fallback(draft: &Draft<'_>, service: &Service) -> Option<Version> {
    if let Some(fallback) = service.current_judgment().and_then(|judgment| judgment.fallbacks.last()) {
        return Some(fallback.version);
    }
    let base = service.update.as_ref().filter(|update| !update.state.is_completed())?.base;
    let spec = draft.view.spec(service.id, base)?;
    (spec.task != service.spec.task || spec.ports != service.spec.ports).then_some(base)
}

/// Returns the version that a failed return has left, if that one has served and now nothing does.
fn better_version(draft: &Draft<'_>, service: &Service) -> Option<Version> {
    let left = service.current_judgment()?.left.as_ref().filter(|left| left.has_served)?;
    let is_returning = service.update.as_ref().is_some_and(|update| update.state == UpdateState::RollbackStarted);
    let mut tasks = draft.view.tasks_of_service(service.id).filter(|task| task.should_run() && task.status.is_serving());
    let is_left = |version: Version| draft.view.spec(service.id, version).is_some_and(|spec| spec.template() != service.spec.template());
    (is_returning && !tasks.any(|task| is_left(task.spec_version))).then_some(left.version)
}

fn return_to(draft: &mut Draft<'_>, service: &Service, version: Version, fault: &Fault) {
    match plan_return(draft, service, version, fault) {
        Ok(changes) => {
            draft.note(ObjectKey::Service(service.id), format!("rolling back the update: {}", fault.reason));
            draft.transact(changes);
        }
        Err(refusal) => stay(draft, service, &format!("; {}", refusal.what)),
    }
}

fn plan_return(draft: &Draft<'_>, service: &Service, version: Version, fault: &Fault) -> Result<Vec<Change>, Refusal> {
    rollback::plan_service(draft.view, service, version, &author(fault), u128::from(draft.view.index().0) << 64 ^ service.id.bits())
}

/// Returns the changes with which a failed service returns before the rest of its release, if it may now.
pub(super) fn early_return(draft: &mut Draft<'_>, service: &Service, fault: &Fault) -> Option<Vec<Change>> {
    let version = fallback(draft, service).filter(|_| !service.spec.mode.is_job())?;
    let earlier = draft.view.spec(service.id, version)?;
    (data::may_return(draft, service, earlier) == Permission::Granted).then(|| plan_return(draft, service, version, fault).ok())?
}

/// Leaves a failed change in effect, and pauses its update. `remark` follows the reason.
pub(super) fn stay(draft: &mut Draft<'_>, service: &Service, remark: &str) {
    let Some(fault) = open_fault(service).cloned() else { return };
    let unpaused = service.update.as_ref().filter(|update| update.state.is_running() || update.state == UpdateState::Canary);
    // An update that waits for a host continues by itself when the host returns.
    if let Some(update) = unpaused.filter(|_| fault.kind != FaultKind::Interruption) {
        let state = if update.state.is_rollback() { UpdateState::RollbackPaused } else { UpdateState::Paused };
        let mut status = UpdateStatus { state, fault: Some(Box::new(fault.clone())), ..update.clone() };
        status.describe(&format!("{} paused", noun(update.state)), &format!(": {}{remark}", fault.reason));
        draft.note(ObjectKey::Service(service.id), status.message.clone());
        draft.update(service.id, status);
    }
    if let Some(judgment) = service.current_judgment().filter(|judgment| !judgment.stays && judgment.verdict.fault().is_some()) {
        draft.push(Change::Service(service.id, ServiceStep::Judged(Box::new(Judgment { stays: true, ..judgment.clone() }))));
    }
}

/// Resumes an update that a fault has paused, once all replicas work with its version. The pause then protects none of them.
/// Returns whether it has.
pub(super) fn resume_if_recovered(draft: &mut Draft<'_>, service: &Service) -> bool {
    let is_failed = service.spec.release_policy().is_some() && fault_of_update(service).is_some();
    let Some(update) = service.update.as_ref().filter(|_| is_failed && has_recovered(draft, service)) else { return false };
    let state = if update.state.is_rollback() { UpdateState::RollbackStarted } else { UpdateState::Updating };
    let (index, now) = (draft.view.index(), draft.now);
    let mut status = UpdateStatus { state, fault: None, failed: 0, counted: index, forgiven: index, progressed: now, ..update.clone() };
    status.describe("", "resumed, because all replicas have recovered");
    draft.update(service.id, status);
    true
}

fn has_recovered(draft: &mut Draft<'_>, service: &Service) -> bool {
    let (view, now, request) = (draft.view, draft.now, admission::request(&service.spec));
    let wanted = Vec::from_iter(view.tasks_of_service(service.id).filter(|task| task.should_run()));
    if !wanted.iter().all(|task| exits::is_own(view, service, task) && task.status.is_serving() && listens_on_all_ports(service, task)) {
        return false;
    }
    let Some(last_start) = wanted.iter().filter_map(|task| task.life.ran).max() else { return false };
    let due = last_start.or_long_ago(now).plus(RECOVERY_TIME);
    if due > now {
        draft.judge_at(due, service.id);
        return false;
    }
    wanted.iter().all(|task| admission::of(draft, service, task, request.as_ref(), task.meta.created).has_passed())
}

/// The task that has shown which ports must be open may be gone, so all of them count.
fn listens_on_all_ports(service: &Service, task: &Task) -> bool {
    let listens_on = |port: &u16| task.status.container.as_ref().is_some_and(|container| container.listening_ports.contains(port));
    service.spec.compose().is_none_or(|options| options.traffic_ports.iter().all(listens_on))
}
