//! The tasks of an update with a probation that no task has passed yet. They get no traffic while an older task can
//! take it, even if their slot has no such task.

use cluster_state::View;
use cluster_types::{Change, NodeState, Service, Task, TaskStep, UpdateState, UpdateStatus};

use crate::base::draft::stopped_state;
use crate::base::stale::needs_restart;

/// Returns a service's update, if that has a probation which no task has passed yet.
pub(crate) fn update(service: &Service) -> Option<&UpdateStatus> {
    let update = service.update.as_ref().filter(|it| !it.proven && matches!(it.state, UpdateState::Updating | UpdateState::Paused))?;
    service.spec.release_policy().map(|_| update)
}

/// Returns whether a task belongs to such an update, which a newer spec may already have superseded.
pub(crate) fn includes(view: &View, service: &Service, task: &Task) -> bool {
    let Some(update) = update(service).filter(|update| task.spec_version > update.base) else { return false };
    let target = view.spec(service.id, update.target).unwrap_or(&service.spec);
    view.spec_of(task).is_none_or(|spec| !needs_restart(spec, target))
}

/// Returns whether requests wait for the first answer of such an update, even if no older task can take them. The
/// router holds them meanwhile, so they are not lost if the update is undone.
pub(crate) fn holds_requests(service: &Service) -> bool {
    !service.spec.routes.is_empty() && update(service).is_some_and(|update| update.state == UpdateState::Updating && !update.has_answered)
}

/// Returns whether a task takes the traffic in place of the tasks of such an update.
pub(crate) fn is_stand_in(view: &View, service: &Service, task: &Task) -> bool {
    let is_reachable = || task.node.and_then(|node| view.node(node)).is_some_and(|node| node.status.state == NodeState::Ready);
    update(service).is_some() && task.should_run() && task.status.is_serving() && !includes(view, service, task) && is_reachable()
}

/// Returns the changes that stop the tasks which are kept from traffic. They must accompany whatever ends the update,
/// because the next status no longer says that these tasks are unproven.
#[must_use]
pub fn stop_tasks(view: &View, service: &Service) -> Vec<Change> {
    let tasks = || view.tasks_of_service(service.id);
    if update(service).is_none() || !tasks().any(|task| is_stand_in(view, service, task)) {
        return Vec::new();
    }
    let held = tasks().filter(|task| task.should_run() && includes(view, service, task));
    held.map(|task| Change::Task(task.id, TaskStep::Desire(stopped_state(task)))).collect()
}
