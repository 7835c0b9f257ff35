//! Schedules health and readiness probes and evaluates their results. The step function calls this
//! module, and the agent's worker runs the probes.
//!
//! A *health* check tests whether the container is alive: the task counts as running after the
//! first success, and the container is stopped after too many consecutive failures. A *readiness*
//! check tests whether the container can receive traffic, and never stops it. At most one probe
//! runs per container at a time. A container from a Compose file is not stopped when it is unhealthy:
//! it counts as running but not ready, and it becomes ready again if its health check recovers.
//!
//! A container that passes a check early, because it has opened a port, is probed once more at the
//! end of its start interval. If that probe fails, the container counts as starting again.
//!
//! The reported health survives a restart of the agent, but the count of consecutive failures does
//! not, so a restart discards at most a few failures.

use std::time::Duration;

use cluster_types::{CheckKind, Checks, ContainerPhase, HealthCheck, HealthState, ObservedContainer, TaskHealth, TaskState, Timestamp};

use crate::TaskMemory;

/// The minimum interval between two probes. An image may configure a shorter one.
const MIN_PROBE_INTERVAL: Duration = Duration::from_millis(10);
/// The pause after the probe that the first open port has caused. Later pauses grow to the start interval.
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(50);

/// The result of a probe. The text holds the probe's output and the cause of a failure, and is at
/// most `limits::PROBE_BYTES` long.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbeResult {
    /// The probe succeeded.
    Passed(String),
    /// The probe failed.
    Failed(String),
    /// The probe could not be run, so the container's health is unknown.
    Unknown,
}

/// The state of a container's probes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ProbeState {
    under_way: Option<RunningProbe>,
    health: CheckHistory,
    readiness: CheckHistory,
    /// The highest number of open ports so far, and the time at which the first one opened.
    open_ports: usize,
    port_opened: Option<Timestamp>,
    /// A copy of [`Checks::keeps_unhealthy`].
    keeps_unhealthy: bool,
}

/// A probe that is in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct RunningProbe {
    check: CheckKind,
    /// Whether a failure counts toward `retries`.
    counts: bool,
    retries: u32,
    /// For an early probe, the time at which its success must be confirmed.
    confirm_at: Option<Timestamp>,
}

/// The results of one check so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct CheckHistory {
    /// The time at which the last probe finished, or the container's start time before the first
    /// probe.
    last: Option<Timestamp>,
    failures: u32,
    passed: bool,
    /// Whether a port has opened since the last probe started.
    has_new_port: bool,
    /// The time of the probe that confirms an early success, until that probe has a result.
    confirm_at: Option<Timestamp>,
}

impl ProbeState {
    fn observe_ports(&mut self, open_ports: usize, now: Timestamp) {
        if open_ports > self.open_ports {
            (self.open_ports, self.port_opened) = (open_ports, self.port_opened.or(Some(now)));
            (self.health.has_new_port, self.readiness.has_new_port) = (true, true);
        }
    }

    fn history_mut(&mut self, check: CheckKind) -> &mut CheckHistory {
        match check {
            CheckKind::Health => &mut self.health,
            CheckKind::Readiness => &mut self.readiness,
        }
    }
}

/// Returns either the probe to run now or the time at which the next probe is due. Returns neither
/// if a probe is in progress or none is needed.
pub(crate) fn next(observed: &ObservedContainer, memory: &mut TaskMemory, now: Timestamp) -> (Option<CheckKind>, Option<Timestamp>) {
    let over = memory.status.state.is_terminal() || memory.stop_asked || memory.is_unhealthy();
    if observed.phase != ContainerPhase::Running || over || memory.probing.under_way.is_some() {
        return (None, None);
    }
    memory.probing.observe_ports(observed.open_ports, now);
    let all = [CheckKind::Health, CheckKind::Readiness].into_iter().filter_map(|check| Some((check, observed.checks.get(check)?)));
    let first = all
        .map(|(check, how)| (next_probe_time(check, how, observed.at, memory, now), check, how))
        .min_by_key(|(at, check, _)| (*at, *check));
    let Some((at, check, how)) = first else { return (None, None) };
    if at > now {
        return (None, Some(at));
    }
    let counts = memory.has_passed(check) || now >= observed.at.plus(grace_period(how));
    memory.probing.history_mut(check).has_new_port = false;
    let first_pause = how.start_interval.min(how.interval);
    let is_early = !memory.has_passed(check) && now < observed.at.plus(first_pause) && memory.probing.port_opened.is_some();
    // The result should arrive before an update has monitored the task for as long.
    let confirm_at = is_early.then(|| now.plus(first_pause * 9 / 10));
    memory.probing.under_way = Some(RunningProbe { check, counts, retries: how.retries, confirm_at });
    (Some(check), None)
}

/// Returns when the next probe of a check is due. The host's clock may have been set back, so a
/// timestamp in the future is treated as `now`.
fn next_probe_time(check: CheckKind, how: &HealthCheck, started: Timestamp, memory: &mut TaskMemory, now: Timestamp) -> Timestamp {
    let (passed, port_opened) = (memory.has_passed(check), memory.probing.port_opened);
    let course = memory.probing.history_mut(check);
    let last = course.last.unwrap_or(started).min(now);
    course.last = Some(last);
    let is_starting = !passed && last < started.plus(grace_period(how));
    let start_interval = how.start_interval.min(how.interval);
    let pause = match port_opened {
        _ if !is_starting => course.confirm_at.map_or(how.interval, |at| at.since(last).min(start_interval)),
        Some(opened) if course.has_new_port && last <= opened => Duration::ZERO,
        // Further ports shorten the pause only so much, because a container may keep opening them.
        Some(opened) if course.has_new_port => (last.since(opened) / 4).max(FIRST_RETRY_DELAY).min(start_interval),
        Some(opened) => (last.since(opened) / 2).max(FIRST_RETRY_DELAY).min(start_interval),
        None => start_interval,
    };
    last.plus(pause.max(MIN_PROBE_INTERVAL))
}

/// Returns the period after the container's start during which failures do not count.
///
/// Docker runs the first probe a full interval after the start. This agent probes earlier to detect
/// a healthy container sooner, and those extra probes must not make the container fail any earlier
/// than in Docker.
fn grace_period(how: &HealthCheck) -> Duration {
    how.start_period.max(how.interval)
}

impl TaskMemory {
    /// Records the result of a probe. Returns whether the status changed and must be reported.
    pub fn record_probe(&mut self, check: CheckKind, verdict: &ProbeResult, now: Timestamp) -> bool {
        let Some(under_way) = self.probing.under_way.take_if(|under_way| under_way.check == check) else { return false };
        self.probing.history_mut(check).last = Some(now);
        if self.status.state.is_terminal() || self.stop_asked {
            return false;
        }
        let before = self.status.health.clone();
        let next_confirmation = under_way.confirm_at.filter(|_| matches!(verdict, ProbeResult::Passed(_)));
        let confirms = std::mem::replace(&mut self.probing.history_mut(check).confirm_at, next_confirmation).is_some();
        match verdict {
            ProbeResult::Passed(text) => self.record_success(check, text),
            ProbeResult::Failed(text) if confirms => self.revoke_success(check, text),
            ProbeResult::Failed(text) if under_way.counts => self.record_failure(check, text, under_way.retries),
            ProbeResult::Failed(_) | ProbeResult::Unknown => {}
        }
        self.status.health != before
    }

    fn record_success(&mut self, check: CheckKind, text: &str) {
        *self.probing.history_mut(check) = CheckHistory { failures: 0, passed: true, ..*self.probing.history_mut(check) };
        let Some(health) = &mut self.status.health else { return };
        let before = (health.state, health.ready);
        match check {
            CheckKind::Health => health.state = HealthState::Healthy,
            CheckKind::Readiness => health.ready = health.state != HealthState::Unhealthy,
        }
        if before != (health.state, health.ready) {
            text.clone_into(&mut health.output);
        }
    }

    fn revoke_success(&mut self, check: CheckKind, text: &str) {
        self.probing.history_mut(check).passed = false;
        let Some(health) = &mut self.status.health else { return };
        match check {
            CheckKind::Health => health.state = HealthState::Starting,
            CheckKind::Readiness => health.ready = false,
        }
        text.clone_into(&mut health.output);
    }

    fn record_failure(&mut self, check: CheckKind, text: &str, retries: u32) {
        let course = self.probing.history_mut(check);
        course.failures = course.failures.saturating_add(1);
        let Some(health) = &mut self.status.health else { return };
        // A container that has never been ready also reports the output of its check, but only once.
        let is_reported = match check {
            CheckKind::Health => health.state == HealthState::Unhealthy,
            CheckKind::Readiness => !health.ready && course.failures > retries,
        };
        if course.failures < retries || is_reported {
            return;
        }
        if check == CheckKind::Health {
            health.state = HealthState::Unhealthy;
        }
        health.ready = false;
        text.clone_into(&mut health.output);
    }

    fn has_passed(&self, check: CheckKind) -> bool {
        let said = self.status.health.as_ref();
        match check {
            CheckKind::Health => said.is_some_and(|health| health.state == HealthState::Healthy),
            CheckKind::Readiness => self.probing.readiness.passed || said.is_some_and(|health| health.ready),
        }
    }

    /// Returns whether the container failed its health check and must therefore be stopped.
    #[must_use]
    pub fn is_unhealthy(&self) -> bool {
        !self.probing.keeps_unhealthy && self.status.health.as_ref().is_some_and(|health| health.state == HealthState::Unhealthy)
    }

    /// Initializes or updates the health status of a running container. Returns whether the task
    /// counts as running, which it does if it has no health check or has passed it.
    pub(crate) fn update_liveness(&mut self, checks: &Checks) -> bool {
        if checks.health.is_none() && checks.readiness.is_none() {
            return true;
        }
        // If the task was already reported as running without a health status, start it as healthy
        // and ready, so that it keeps receiving traffic.
        let known = self.status.state == TaskState::Running;
        let alive = if checks.health.is_some() && !known { HealthState::Starting } else { HealthState::Healthy };
        let health = self.status.health.get_or_insert(TaskHealth { state: alive, ready: known, output: String::new() });
        self.probing.keeps_unhealthy = checks.keeps_unhealthy;
        if checks.readiness.is_none() {
            health.ready = health.state == HealthState::Healthy;
        }
        health.state == HealthState::Healthy || health.state == HealthState::Unhealthy && checks.keeps_unhealthy
    }

    /// Returns the error message for a container that was stopped because it was unhealthy.
    pub(crate) fn unhealthy_error(&self) -> String {
        self.status.health.clone().unwrap_or_default().describe_failure()
    }
}

#[cfg(test)]
mod tests;
