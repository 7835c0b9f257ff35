//! Invariant: a task does not restart before its restart delay has passed.
//!
//! The check uses the state that the leader's pass saw. Shortening a service's delay also applies
//! to tasks that are already waiting, so only a wait that the current policy could have produced
//! counts.

use cluster_decide::Plan;
use cluster_state::View;
use cluster_types::{Change, DesiredState, Task, TaskStep, Timestamp};

use super::CheckResult;

/// Jitter adds at most the delay divided by this number.
const JITTER_PARTS: u32 = 10;

pub(super) fn check_plan(view: &View, plan: &Plan, now: Timestamp) -> CheckResult {
    let started = plan.changes.iter().filter_map(|change| match change {
        Change::Task(id, TaskStep::Due | TaskStep::Desire(DesiredState::Running)) => view.task(*id),
        _ => None,
    });
    match started.into_iter().find(|task| waits(task, view, now)) {
        Some(task) => Err(format!("task {} was started before its restart delay passed", task.id.short())),
        None => Ok(()),
    }
}

fn waits(task: &Task, view: &View, now: Timestamp) -> bool {
    let (Some(until), Some(service)) = (task.not_before, view.service(task.service)) else { return false };
    let delay = service.spec.task.restart.delay;
    until > now && until.since(now) <= delay + delay / JITTER_PARTS
}
