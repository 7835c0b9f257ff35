//! Which services and tasks are being replaced, and by which version.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::{Cause, DesiredState, Service, ServiceSpec, Task, TaskState, UpdateState, UpdateStatus, Version};

use super::job_order::{is_past_job, required_jobs};
use crate::base::draft::Draft;
use crate::base::node_loss::is_lost;
use crate::base::stale::needs_restart;

/// Returns whether an update or rollback is replacing a service's replicas.
pub(crate) fn is_updating(service: &Service) -> bool {
    service.update.as_ref().is_some_and(|update| matches!(update.state, UpdateState::Updating | UpdateState::RollbackStarted))
}

/// Returns whether a task has no node, because a dependency is not satisfied.
pub(crate) fn awaits_dependency(draft: &Draft<'_>, task: &Arc<Task>) -> bool {
    task.node.is_none() && task.should_run() && matches!(draft.view.with_pending_reason(task).status.cause(), Some(Cause::Dependency(_)))
}

/// Returns whether an update is running, but one of its tasks that are newer than a version waits for a dependency.
fn is_blocked(draft: &Draft<'_>, service: &Service, version: Version) -> bool {
    service.update.as_ref().is_some_and(|update| update.state == UpdateState::Updating)
        && service.spec.dependencies().next().is_some()
        && draft.view.tasks_of_service(service.id).any(|task| task.spec_version > version && awaits_dependency(draft, task))
}

/// Returns whether the version before an update can get new replicas while the update waits for a job.
pub(crate) fn can_start_old(draft: &Draft<'_>, service: &Service, status: &UpdateStatus) -> bool {
    let Some(old) = draft.view.spec(service.id, status.base) else { return false };
    required_jobs(draft.view, old).any(|job| is_past_job(draft.view, service, old, job))
}

/// Returns the spec version for the task that replaces one that has crashed, has lost its node or must move. It
/// is the old version while an update must not advance, and while the new version could not start.
pub(crate) fn replacement_version(draft: &Draft<'_>, service: &Service, of: &Task) -> Version {
    let keeps_version = service.holds_canaries() || is_blocked(draft, service, of.spec_version);
    if keeps_version { of.spec_version } else { service.replacement_version(of) }
}

/// Returns whether a task of a running update cannot take over from an old one, because it waits for a dependency.
/// The old one is then replaced beside it, unless both could end up writing to one volume.
pub(crate) fn is_blocked_successor(draft: &Draft<'_>, service: &Service, (task, old): (&Arc<Task>, &Task)) -> bool {
    let is_safe = || task.desired == DesiredState::Ready || service.spec.task.container.writable_volumes().next().is_none();
    task.spec_version > old.spec_version
        && awaits_dependency(draft, task)
        && is_safe()
        && replacement_version(draft, service, old) == old.spec_version
}

/// Returns whether an update to other containers began with more replicas than canaries, and has been neither
/// promoted nor rolled back. Such an update cannot complete, even if scaling has removed all old replicas.
pub(crate) fn needs_promotion(draft: &Draft<'_>, service: &Service, status: &UpdateStatus) -> bool {
    (1..status.places).contains(&service.spec.update.canary)
        && !status.promoted
        && !status.state.is_rollback()
        && draft.view.spec(service.id, status.base).is_some_and(|base| needs_restart(base, &service.spec))
}

/// Returns the spec versions for the replicas that are added. More replicas must not mean more canaries. If scaling
/// down has removed one of the two versions, the old one returns first, and then one canary. While the new version
/// waits for a job, only the old one can take the load.
pub(crate) fn added_versions(draft: &Draft<'_>, service: &Service) -> impl Iterator<Item = Version> + use<> {
    let update = service.update.as_ref().filter(|_| service.holds_canaries());
    let wanted = update.iter().flat_map(|_| draft.view.tasks_of_service(service.id)).filter(|task| task.should_run());
    let (old, new): (Vec<_>, Vec<_>) = wanted.map(|task| task.spec_version).partition(|version| Some(*version) <= update.map(|it| it.base));
    let base = update.filter(|update| old.is_empty() && needs_promotion(draft, service, update)).map(|update| update.base);
    let lacks_canary = new.is_empty() && update.is_some_and(|update| update.state == UpdateState::Canary);
    let blocked = service.update.as_ref().filter(|update| is_blocked(draft, service, update.base) && can_start_old(draft, service, update));
    let others = std::iter::repeat(old.into_iter().max().or(base).or(blocked.map(|update| update.base)).unwrap_or(service.spec_version));
    base.into_iter().chain(lacks_canary.then_some(service.spec_version)).chain(others)
}

/// Returns whether a task must move to another node. Returns false for a task on a lost node, which
/// `enforce` handles instead.
pub(crate) fn must_move(draft: &Draft<'_>, task: &Task) -> bool {
    // Few nodes are drained, so most tasks need no node lookup.
    let is_asked = task.relocate || task.node.is_some_and(|node| draft.view.is_drained(node));
    // After a canceled volume move, a task returns to the node that has its volume. Let it start
    // there before trying to move it again.
    let comes_back = || task.status.state < TaskState::Running && draft.view.has_canceled_volume_move(task);
    is_asked && is_live(task) && task.holds_resources() && !comes_back() && !is_lost(task.node.and_then(|node| draft.node(node)))
}

/// Returns whether another service waits for a job to complete. Stopping such a job halfway, or running it twice at
/// once, can damage data.
pub(crate) fn is_migration(view: &View, spec: &ServiceSpec) -> bool {
    spec.mode.is_job() && view.services().any(|other| other.spec.waits_for_job(spec))
}

pub(crate) fn is_live(task: &Task) -> bool {
    task.should_run() && !task.status.state.is_terminal()
}
