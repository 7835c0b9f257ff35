//! Invariant: a job's new run does not start in a slot while a task of the previous run may still
//! be running there.
//!
//! The check uses the state that the leader's pass saw, because a node that was down then may be
//! back when the plan is applied.

use std::sync::Arc;
use std::time::Duration;

use cluster_decide::Plan;
use cluster_state::View;
use cluster_types::{Change, NodeState, Object, Task, TaskState, Timestamp};

use super::CheckResult;

/// How long the planner waits for a stopping task after its grace period.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn check_plan(view: &View, plan: &Plan, now: Timestamp) -> CheckResult {
    for change in &plan.changes {
        let Change::Create(Object::Task(task)) = change else { continue };
        if view.service(task.service).is_none_or(|service| !service.spec.mode.is_job()) {
            continue;
        }
        let here = |other: &&Arc<Task>| task.slot != 0 || other.node == task.node;
        let others = || view.tasks_of_slot(task.service, task.slot).filter(here);
        // Only the run's first task in a slot has to wait. A lost node may return with an old task
        // after that.
        if others().any(|other| other.iteration == task.iteration) {
            continue;
        }
        // The planner does not wait for a node that this plan marks down.
        let is_judged =
            |other: &Task| plan.changes.iter().any(|change| matches!(change, Change::Node(node, _) if other.node == Some(*node)));
        if let Some(other) = others().find(|other| may_run(other, now, view) && !is_judged(other)) {
            let (new, old) = (task.id.short(), other.id.short());
            return Err(format!(
                "job task {new} of run {} starts while {old} of run {} may still be running",
                task.iteration, other.iteration
            ));
        }
    }
    Ok(())
}

fn may_run(task: &Task, now: Timestamp, view: &View) -> bool {
    let is_placed = task.status.state >= TaskState::Assigned && !task.status.state.is_terminal();
    let is_there = task.node.and_then(|node| view.node(node)).is_some_and(|node| node.status.state == NodeState::Ready);
    let grace = view.spec_of(task).map(|spec| spec.task.container.stop_grace).unwrap_or_default();
    let is_overdue = !task.should_run() && now.since(task.meta.updated) >= grace + STOP_TIMEOUT;
    is_placed && is_there && !is_overdue
}
