//! Derives the health that Docker clients see from a container's probe results, by Docker's rules.
//! This module performs no I/O.

use std::time::Duration;

use cluster_runtime::ProbeOutcome;
use cluster_types::{HealthCheck, HealthState};
use serde::{Deserialize, Serialize};

/// The number of probe results that are kept.
const MAX_PROBE_HISTORY: usize = 5;

/// The health status of a standalone container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Health {
    /// The current status.
    pub state: HealthState,
    /// The number of consecutive failures, not counting those in the start period.
    pub failures: u32,
    /// The most recent probe results, oldest first.
    pub probes: Vec<Probe>,
}

/// The result of one health check run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    /// The start time in nanoseconds since the epoch.
    pub began_ns: u64,
    /// The end time in nanoseconds since the epoch.
    pub ended_ns: u64,
    /// The exit code: 0 for success, -1 for a timeout.
    pub code: i32,
    /// The probe's output.
    pub output: String,
}

impl Probe {
    /// Describes the outcome of a probe, if it has run.
    pub(crate) fn of(outcome: ProbeOutcome, check: &HealthCheck, began_ns: u64, ended_ns: u64) -> Option<Self> {
        let (code, output) = match outcome {
            ProbeOutcome::Exited { code, output } => (code, output),
            ProbeOutcome::TimedOut { output } => (-1, format!("Health check exceeded timeout ({:?}): {output}", check.timeout)),
            ProbeOutcome::NotRun(_) => return None,
        };
        Some(Self { began_ns, ended_ns, code, output })
    }
}

impl Health {
    /// Returns the delay before the next probe of a container that has run for `age`.
    pub(crate) fn next_interval(&self, check: &HealthCheck, age: Duration) -> Duration {
        if self.is_in_start_period(check, age) { check.start_interval } else { check.interval }
    }

    /// Records the result of a probe that started when the container had run for `age`.
    pub(crate) fn record(&mut self, check: &HealthCheck, age: Duration, probe: Probe) {
        if probe.code == 0 {
            (self.state, self.failures) = (HealthState::Healthy, 0);
        } else if !self.is_in_start_period(check, age) {
            self.failures = self.failures.saturating_add(1);
            self.state = if self.failures >= check.retries { HealthState::Unhealthy } else { self.state };
        }
        self.probes.push(probe);
        self.probes.drain(..self.probes.len().saturating_sub(MAX_PROBE_HISTORY));
    }

    /// Returns Docker's name for the status.
    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self.state {
            HealthState::Starting => "starting",
            HealthState::Healthy => "healthy",
            HealthState::Unhealthy => "unhealthy",
        }
    }

    fn is_in_start_period(&self, check: &HealthCheck, age: Duration) -> bool {
        self.state == HealthState::Starting && age < check.start_period
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::{HealthSpec, HealthTest};

    use super::*;

    #[test]
    fn failures_count_after_the_start_period_and_one_success_restores_health() {
        let (test, start_period) = (HealthTest::CmdShell("x".to_owned()), Some(Duration::from_secs(3)));
        let check = HealthSpec { test, retries: Some(2), start_period, ..HealthSpec::default() }.resolve(None).unwrap();
        let mut health = Health::default();
        let words = [(0, 1), (1, 1), (3, 1), (4, 1), (5, 0), (6, 1)].map(|(age, code)| {
            health.record(&check, Duration::from_secs(age), Probe { began_ns: 0, ended_ns: 0, code, output: String::new() });
            health.as_str()
        });
        assert_eq!(words, ["starting", "starting", "starting", "unhealthy", "healthy", "healthy"]);
        assert_eq!((health.failures, health.probes.len()), (1, MAX_PROBE_HISTORY));
    }
}
