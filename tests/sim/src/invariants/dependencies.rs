//! Invariant: no task is assigned before its service's dependencies are satisfied. The check uses
//! the state that the leader's pass saw, and the containers that hosts have actually started.

use std::sync::Arc;

use cluster_decide::Plan;
use cluster_state::View;
use cluster_types::{Change, Dependency, DependencyCondition, Object, Task, TaskId, TaskState, TaskStep};

use super::CheckResult;

pub(super) fn check_plan(view: &View, plan: &Plan, has_run: impl Fn(TaskId) -> bool) -> CheckResult {
    let made = |id: TaskId| {
        plan.changes.iter().find_map(|change| match change {
            Change::Create(Object::Task(task)) if task.id == id => Some(task),
            _ => None,
        })
    };
    for change in &plan.changes {
        let Change::Task(id, TaskStep::Assign(..)) = change else { continue };
        let Some(spec) = view.task(*id).or_else(|| made(*id)).and_then(|task| view.spec_of(task)) else { continue };
        if let Some(dependency) = spec.depends_on.iter().find(|dependency| !is_satisfied(view, dependency, &has_run)) {
            let Dependency { service, condition } = dependency;
            return Err(format!("a task of {} was assigned before {service} reached {condition:?}", spec.name));
        }
    }
    Ok(())
}

fn is_satisfied(view: &View, dependency: &Dependency, has_run: impl Fn(TaskId) -> bool) -> bool {
    let Some(service) = view.service_by_name(&dependency.service) else { return false };
    let reached = |task: &&Arc<Task>| match dependency.condition {
        DependencyCondition::Started => matches!(task.status.state, TaskState::Running | TaskState::Complete),
        DependencyCondition::Healthy => task.status.is_serving(),
        DependencyCondition::Completed => task.status.state == TaskState::Complete,
    };
    // A rollback restores a job without running it.
    service.is_restored_job() || view.tasks_of_service(service.id).filter(reached).any(|task| has_run(task.id))
}
