//! The hold on a new task of a service with a release policy: the old task keeps all traffic until the new one has
//! listened, answered and kept running. A release that is broken from the start then loses no request, even
//! without a health check.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::{ContainerStatus, NodeState, Service, ServiceSpec, Task, TaskId, TaskState, Timestamp, UpdateConfig, Version};

use crate::base::draft::Draft;
use crate::base::slots::{Slot, Slots};
use crate::base::stale::{Staleness, needs_restart};
use crate::queries::targets::Targets;
use crate::services::admission::{self, Admission};

/// How long the first new task serves requests before the tasks that were observed with it take over. A release
/// that crashes at its first request then costs one replica.
const TRAFFIC_TRIAL: Duration = Duration::from_millis(750);
/// How long a container must run before its first probe, unless it listens or its check sets another time.
const FIRST_PROBE_DELAY: Duration = Duration::from_secs(5);
/// The shortest and the longest wait for a node's response. Between them, it is as long as the wait so far.
const PING_INTERVALS: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(500));

/// Why a task that is ready must not take over yet.
#[derive(Clone)]
pub(super) enum Probation {
    /// It has not run for the monitor period.
    Monitored,
    /// It does not listen on this port.
    Closed(u16),
    /// It has not answered its probe well enough.
    Unanswered(Admission),
}

/// The task that proves a service's spec by being the first to run for the monitor period.
#[derive(Clone, Copy)]
pub(super) struct Proof {
    task: TaskId,
    /// The end of its monitor period. It stays in the future until its node has been heard after that period.
    at: Timestamp,
}

impl Proof {
    /// Returns `None` if the service has no probation, or if no task of its spec is ready.
    pub(super) fn of(draft: &Draft<'_>, service: &Service, staleness: &mut Staleness, slots: &Slots, monitor: Duration) -> Option<Self> {
        if !applies_to(&service.spec) {
            return None;
        }
        let ready = slots.tasks().iter().filter(|task| task.should_run() && task.status.is_serving() && !staleness.is_stale(draft, task));
        let (since, _, task, node) =
            ready.filter_map(|task| Some((observed_since(draft, task)?, task.life.ran, task.id, task.node?))).min()?;
        let at = since.plus(monitor);
        Some(Self { task, at: if draft.measurements.has_heard(node, at) { at } else { at.max(draft.now.plus(PING_INTERVALS.0)) } })
    }
}

/// Returns whether the new tasks of a spec have a probation.
pub(crate) fn applies_to(spec: &ServiceSpec) -> bool {
    spec.release_policy().is_some()
}

/// Returns the outdated task that keeps serving until `new` takes over. If `new` exits before that, it has
/// failed, however long it ran.
pub(super) fn serving_predecessor<'a>(draft: &Draft<'_>, staleness: &mut Staleness, slot: Slot<'a>, new: &Task) -> Option<&'a Arc<Task>> {
    slot.wanted().find(|task| task.spec_version < new.spec_version && task.status.is_serving() && staleness.is_stale(draft, task))
}

/// Returns the task that keeps all traffic while `new` is on probation, or `None` if it has no probation.
pub(crate) fn predecessor<'a>(draft: &Draft<'_>, staleness: &mut Staleness, slot: Slot<'a>, new: &Task) -> Option<&'a Arc<Task>> {
    draft.spec_of(new).filter(|spec| applies_to(spec))?;
    serving_predecessor(draft, staleness, slot, new)
}

/// Returns the older task of a slot that keeps all traffic, because `new` does not listen on its ports yet. Unlike a
/// probation, this also holds for a task that moves to another node with the same spec.
pub(crate) fn listening_predecessor<'a>(draft: &Draft<'_>, slot: Slot<'a>, new: &Task) -> Option<&'a Arc<Task>> {
    slot.wanted().take_while(|old| old.id != new.id).find(|old| old.status.is_serving() && closed_port(draft, old, new).is_some())
}

/// Returns the task of the spec at `base` that has served a slot until it exited or was stopped. It shows on which ports
/// `new` must listen. Returns `None` if `new` has no probation.
pub(super) fn former_predecessor<'a>(draft: &Draft<'_>, slot: Slot<'a>, new: &Task, base: Version) -> Option<&'a Arc<Task>> {
    draft.spec_of(new).filter(|spec| applies_to(spec))?;
    let base = draft.view.spec(new.service, base)?;
    let has_served = |old: &&Arc<Task>| old.life.ran.is_some() && draft.spec_of(old).is_some_and(|spec| !needs_restart(spec, base));
    let earlier = slot.0.iter().filter(|old| old.spec_version < new.spec_version).filter(has_served);
    earlier.max_by_key(|old| old.status.container.as_ref().is_some_and(|container| container.is_listening))
}

/// Returns the time since which the leader would have learned of a running task's exit, or `None` if it would not now.
/// A change of the task's status, such as a port that opens, starts the observation again.
fn observed_since(draft: &Draft<'_>, task: &Task) -> Option<Timestamp> {
    let status = &draft.node(task.node?).filter(|node| node.status.state == NodeState::Ready)?.status;
    // A time in the future comes from a leader whose clock was ahead.
    let connected = Some(status.since).filter(|since| *since <= draft.now).unwrap_or_default();
    let changed = Some(task.meta.updated).filter(|updated| *updated <= draft.now).unwrap_or_default();
    Some(task.life.ran?.or_long_ago(draft.now).max(connected).max(changed).max(draft.measurements.since))
}

/// Returns when a task may take over, or `None` if it cannot be observed. One that was created after the proof
/// has no monitor period to outlast.
fn monitored_until(draft: &Draft<'_>, task: &Task, monitor: Duration, proof: Option<Proof>) -> Option<Timestamp> {
    let own = observed_since(draft, task)?.plus(monitor);
    Some(match proof {
        Some(proof) if proof.task != task.id && task.meta.created >= proof.at => proof.at,
        Some(proof) if proof.task != task.id => own.max(proof.at.plus(TRAFFIC_TRIAL)),
        Some(_) | None => own,
    })
}

/// Returns whether a task's node has been silent since its monitor period ended, and pings it if so. A node that
/// is cut off stays ready for the node timeout, and cannot report an exit meanwhile.
fn awaits_node(draft: &mut Draft<'_>, task: &Task, end: Timestamp) -> bool {
    let Some(node) = task.node.filter(|node| !draft.measurements.has_heard(*node, end)) else { return false };
    draft.pings.insert(node);
    draft.wake(draft.now.plus(draft.now.since(end).clamp(PING_INTERVALS.0, PING_INTERVALS.1)), task.service);
    true
}

/// Returns why a task that is ready must not get traffic yet, if it has not answered its probe since a time.
pub(super) fn unanswered(draft: &mut Draft<'_>, service: &Service, task: &Task, since: Timestamp) -> Option<Probation> {
    let admission = admission::of(draft, service, task, admission::request(&service.spec).as_ref(), since);
    (!admission.has_passed()).then_some(Probation::Unanswered(admission))
}

/// Returns why `new`, which is ready, must not take over from `old` yet.
pub(super) fn of(draft: &mut Draft<'_>, (old, new): (&Task, &Task), monitor: Duration, proof: Option<Proof>) -> Option<Probation> {
    draft.spec_of(new).filter(|spec| applies_to(spec) && new.status.state == TaskState::Running)?;
    if let Some(port) = closed_port(draft, old, new) {
        return Some(Probation::Closed(port));
    }
    if monitor.is_zero() {
        return None;
    }
    let Some(until) = monitored_until(draft, new, monitor, proof) else {
        // This wait has no timer, and the node may return with nothing new to report.
        draft.recheck_service(new.service);
        return Some(Probation::Monitored);
    };
    if until > draft.now {
        draft.wake(until, new.service);
    }
    (until > draft.now || awaits_node(draft, new, until)).then_some(Probation::Monitored)
}

/// Holds a task of the first batch whose node probes it as soon as it listens. A release that crashes after a
/// few seconds would otherwise pass its checks in every batch before the first crash. The hold lasts for the monitor
/// period, but no longer than all `batches` would have waited for their first probes.
pub(super) fn after_early_probe(draft: &mut Draft<'_>, task: &Task, config: UpdateConfig, batches: u32) -> Option<Probation> {
    let container = &draft.spec_of(task).filter(|_| task.status.is_serving() && task.status.health.is_some())?.task.container;
    let checks = || container.readiness.iter().chain([&container.health]);
    let chosen = |time: Option<Duration>| time.filter(|time| !time.is_zero());
    let first_probe = checks().filter_map(|check| chosen(check.interval)).fold(FIRST_PROBE_DELAY, Duration::min);
    let longest = first_probe.saturating_mul(batches).min(config.progress_deadline / 2).max(first_probe);
    let until = task.life.ran?.or_long_ago(draft.now).plus(config.monitor.min(longest));
    if until <= draft.now || checks().any(|check| chosen(check.start_interval).is_some()) {
        return None;
    }
    draft.wake(until, task.service);
    Some(Probation::Monitored)
}

fn closed_port(draft: &Draft<'_>, old: &Task, new: &Task) -> Option<u16> {
    lost_port((old, draft.spec_of(old)?), (new, draft.spec_of(new)?))
}

/// Returns a target port whose clients `old` serves and `new` would refuse, under their specs. An older node reports only
/// whether a container listens on any of its ports.
pub(crate) fn lost_port((old, old_spec): (&Task, &ServiceSpec), (new, spec): (&Task, &ServiceSpec)) -> Option<u16> {
    let (before, unknown) = (old.status.container.as_ref().filter(|it| it.is_listening)?, ContainerStatus::default());
    let after = new.status.container.as_ref().unwrap_or(&unknown);
    let (watched, targets) = (&spec.compose()?.traffic_ports, Targets::of(spec));
    let earlier = targets.as_in(old_spec);
    let served = earlier.tcp_ports().zip(targets.tcp_ports()).filter(|(from, _)| before.listening_ports.contains(from));
    let closed = served.map(|(_, to)| to).find(|port| watched.contains(port) && !after.listening_ports.contains(port));
    if after.is_listening { closed.filter(|_| !after.listening_ports.is_empty()) } else { closed.or(watched.first().copied()) }
}

/// Returns why a task that an update waits for has failed although it is still running, and the output that shows it.
pub(super) fn failure(draft: &mut Draft<'_>, service: &Service, task: &Task, probation: Option<&Probation>) -> Option<(String, String)> {
    if !applies_to(&service.spec) {
        return task.status.is_unhealthy().then(|| ("unhealthy".to_owned(), String::new()));
    }
    match probation {
        _ if task.status.state != TaskState::Running => None,
        Some(Probation::Closed(port)) => admission::overdue_port(draft, service, task, *port),
        Some(Probation::Unanswered(admission)) => admission::overdue(draft, service, task, Some(admission)),
        Some(Probation::Monitored) | None => admission::overdue(draft, service, task, None),
    }
}
