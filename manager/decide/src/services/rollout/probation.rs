//! Probation: in an update of a routed or published service from a Compose file, the old task keeps
//! all traffic until the new task has proved itself. A broken release then loses no request, even
//! without a health check.

use std::time::Duration;

use cluster_types::{Task, TaskState, Timestamp};

use crate::base::draft::Draft;

/// How long a new task may take to listen on its port, after it has passed any health check.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(120);

/// Returns whether `new`, which is ready, must not take over from `old` yet. It must have run for
/// `monitor`, and must listen on a port if the old task does.
pub(super) fn lasts(draft: &mut Draft<'_>, old: &Task, new: &Task, monitor: Duration) -> bool {
    let Some(options) = draft.spec_of(new).and_then(|spec| spec.compose()).filter(|options| options.has_probation) else { return false };
    let must_listen = is_listening(old) && !options.traffic_ports.is_empty() && !is_listening(new);
    let Some(ran) = new.life.ran.filter(|_| new.status.state == TaskState::Running) else { return false };
    let until = ran.plus(if must_listen { LISTEN_TIMEOUT } else { monitor });
    if until > draft.now {
        draft.wake(until, new.service);
    }
    must_listen || until > draft.now
}

/// Returns why a task that an update waits for has failed although it is still running.
pub(super) fn failure(task: &Task, now: Timestamp) -> Option<String> {
    if task.status.is_unhealthy() {
        return Some("unhealthy".to_owned());
    }
    let is_late = task.life.ran.is_some_and(|ran| now.since(ran) >= LISTEN_TIMEOUT);
    (task.status.is_serving() && !is_listening(task) && is_late).then(|| {
        let hint = if task.status.health.is_none() { " (with a health check, it may take longer)" } else { "" };
        format!("not listening on its port after {} s{hint}", LISTEN_TIMEOUT.as_secs())
    })
}

fn is_listening(task: &Task) -> bool {
    task.status.container.as_ref().is_some_and(|container| container.is_listening)
}
