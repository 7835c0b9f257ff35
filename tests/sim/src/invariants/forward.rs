//! Invariant: a task's state and desired state only move forward.

use cluster_types::{Event, EventKind, Object};

use super::CheckResult;

pub(super) fn follow(event: &Event) -> CheckResult {
    let (Object::Task(task), Some(Object::Task(before)), EventKind::Updated) = (&event.object, &event.before, event.kind) else {
        return Ok(());
    };
    let ended = before.status.state.is_terminal();
    if task.status.state < before.status.state {
        return Err(format!("task {} went back from {} to {}", task.id.short(), before.status.state, task.status.state));
    }
    if ended && task.status.state != before.status.state {
        return Err(format!("task {} terminated as {} and is now {}", task.id.short(), before.status.state, task.status.state));
    }
    if task.desired < before.desired {
        return Err(format!("the desired state of task {} went back from {} to {}", task.id.short(), before.desired, task.desired));
    }
    Ok(())
}
