//! Which tasks of jobs a planned operation must wait for.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{DesiredState, Lifecycle, NamedId, Service, Task, TaskState};

use super::lifecycle;
use crate::base::node_loss::is_lost;

/// Returns whether a task is an attempt of a job that is under way. A node starts a container before it reports
/// that, so a task counts from the moment at which it may start.
pub(crate) fn is_working(view: &View, task: &Task) -> bool {
    let is_job = view.spec_of(task).is_some_and(|spec| spec.mode.is_job());
    let has_node = task.status.state >= TaskState::Assigned && !is_lost(task.node.and_then(|node| view.node(node)));
    is_job && has_node && task.desired == DesiredState::Running && !task.status.state.is_terminal()
}

/// Returns the name of a working task that a stop of the users of `volumes` would cut short. It mounts one of them, or
/// depends on a service that does.
#[must_use]
pub fn job_needing(view: &View, volumes: &[NamedId]) -> Option<String> {
    let mounts = |task: &Task| task.volumes.iter().any(|volume| volumes.contains(volume));
    let users = view.tasks().filter(|task| task.should_run() && mounts(task)).filter_map(|task| view.spec_of(task));
    let stopped = BTreeSet::from_iter(users.map(|spec| spec.name.as_str()));
    let of_job = |job: &Arc<Service>| {
        let is_client = is_expected_to_end(view, job) && job.spec.dependencies().any(|name| stopped.contains(name));
        let task = view.tasks_of_service(job.id).find(|task| is_working(view, task) && (is_client || mounts(task)))?;
        Some(task.name(&job.spec.name))
    };
    view.services().filter(|service| service.spec.mode.is_job()).find_map(of_job)
}

fn is_expected_to_end(view: &View, job: &Service) -> bool {
    lifecycle::of(view, job) == Lifecycle::Scheduled || lifecycle::must_finish(view, job)
}
