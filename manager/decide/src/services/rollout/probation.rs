//! Probation: in an update of a routed or published service from a Compose file, the old task keeps
//! all traffic until the new task has proved itself. A broken release then loses no request, even
//! without a health check.

use std::time::Duration;

use cluster_types::{ContainerStatus, Task, TaskState, Timestamp};

use crate::base::draft::Draft;
use crate::queries::targets::Targets;

/// How long a new task may take to listen on its ports, after it has passed any health check.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(120);

/// Why a task that is ready must not take over yet.
#[derive(Clone, Copy)]
pub(super) enum Probation {
    /// It has not run for the monitor period.
    Monitored,
    /// It does not listen on this port.
    Closed(u16),
}

/// Returns why `new`, which is ready, must not take over from `old` yet.
pub(super) fn of(draft: &mut Draft<'_>, old: &Task, new: &Task, monitor: Duration) -> Option<Probation> {
    draft.spec_of(new)?.compose().filter(|options| options.has_probation)?;
    let ran = new.life.ran.filter(|_| new.status.state == TaskState::Running)?;
    let closed = closed_port(draft, old, new);
    let until = ran.plus(if closed.is_some() { LISTEN_TIMEOUT } else { monitor });
    if until > draft.now {
        draft.wake(until, new.service);
    }
    closed.map(Probation::Closed).or((until > draft.now).then_some(Probation::Monitored))
}

/// Returns a target port whose clients `old` serves and `new` would refuse. An older node reports only whether a
/// container listens on any of its ports.
fn closed_port(draft: &Draft<'_>, old: &Task, new: &Task) -> Option<u16> {
    let (before, unknown) = (old.status.container.as_ref().filter(|it| it.is_listening)?, ContainerStatus::default());
    let (after, spec) = (new.status.container.as_ref().unwrap_or(&unknown), draft.spec_of(new)?);
    let (watched, targets) = (&spec.compose()?.traffic_ports, Targets::of(spec));
    let earlier = targets.as_in(draft.spec_of(old)?);
    let served = earlier.tcp_ports().zip(targets.tcp_ports()).filter(|(from, _)| before.listening_ports.contains(from));
    let closed = served.map(|(_, to)| to).find(|port| watched.contains(port) && !after.listening_ports.contains(port));
    if after.is_listening { closed.filter(|_| !after.listening_ports.is_empty()) } else { closed.or(watched.first().copied()) }
}

/// Returns why a task that an update waits for has failed although it is still running.
pub(super) fn failure(task: &Task, probation: Option<&Probation>, now: Timestamp) -> Option<String> {
    if task.status.is_unhealthy() {
        return Some("unhealthy".to_owned());
    }
    let Probation::Closed(port) = probation? else { return None };
    task.life.ran.is_some_and(|ran| now.since(ran) >= LISTEN_TIMEOUT).then(|| {
        let hint = if task.status.health.is_none() { " (with a health check, it may take longer)" } else { "" };
        format!("not listening on its port {port} after {} s{hint}", LISTEN_TIMEOUT.as_secs())
    })
}
