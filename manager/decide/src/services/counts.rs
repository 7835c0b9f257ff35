//! Counts the tasks of a service, for lists, metrics and the diagnosis.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{NodeState, Service, ServiceCounts, ServiceMode, Task, TaskState};

use crate::services::job::job_progress;

/// Returns the tasks that are running and should be. One on a node that is down serves nobody, and is left out.
pub fn running_tasks<'v>(view: &'v View, service: &Service) -> impl Iterator<Item = &'v Arc<Task>> + use<'v> {
    let is_up = |task: &Task| task.node.and_then(|node| view.node(node)).is_some_and(|node| node.status.state != NodeState::Down);
    view.tasks_of_service(service.id).filter(move |task| task.should_run() && task.status.state == TaskState::Running && is_up(task))
}

/// Returns the counts that a service's state depends on.
#[must_use]
pub fn of(view: &View, service: &Service) -> ServiceCounts {
    let wanted = || view.tasks_of_service(service.id).filter(|task| task.should_run());
    let desired = match service.spec.mode {
        ServiceMode::Replicated { replicas } => replicas,
        ServiceMode::ReplicatedJob { max_concurrent, .. } => max_concurrent,
        ServiceMode::Global | ServiceMode::GlobalJob => wanted().filter_map(|task| task.node).collect::<BTreeSet<_>>().len() as u64,
    };
    let (mut running, mut completed, mut has_failing_node) = (0, 0, false);
    for task in wanted() {
        let node = task.node.and_then(|node| view.node(node)).filter(|node| node.status.state != NodeState::Down);
        running += u64::from(node.is_some() && task.status.is_serving());
        completed += u64::from(task.status.state == TaskState::Complete && service.spec.may_complete());
        has_failing_node |= task.holds_resources() && node.is_some_and(|node| node.network_fault().is_some());
    }
    let of_replicas = if completed > 0 { (completed.min(desired), desired) } else { (0, 0) };
    let (completed, required) = job_progress(view, service).map_or(of_replicas, |job| (job.completed, job.wanted));
    ServiceCounts { running, desired, completions: service.completions(completed, required), has_failing_node }
}

/// Returns the number of serving tasks that match the current spec. Scaling changes the spec
/// version but not the task spec, so tasks created before the service was scaled still count.
#[must_use]
pub fn updated_tasks(view: &View, service: &Service) -> u64 {
    if service.update.is_none() {
        return 0;
    }
    let mut is_current = BTreeMap::new();
    let serves = |task: &&Arc<Task>| {
        let compare = || view.spec_of(task).is_some_and(|spec| spec.task == service.spec.task && spec.ports == service.spec.ports);
        task.should_run() && service.spec.is_satisfied_by(task) && *is_current.entry(task.spec_version).or_insert_with(compare)
    };
    view.tasks_of_service(service.id).filter(serves).count() as u64
}
