//! What the probes of a plain container say together, by docker's rules. Pure. Unlike a task, one that is unhealthy runs on, and may recover.

use std::time::Duration;

use cluster_types::{HealthCheck, HealthState};
use serde::{Deserialize, Serialize};

/// Probes that are remembered.
const KEPT: usize = 5;

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Health {
    /// The verdict.
    pub state: HealthState,
    /// Failures in a row that count.
    pub failures: u32,
    /// The last probes, the newest last.
    pub probes: Vec<Probe>,
}

/// One run of a check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    /// When it began, in nanoseconds since the epoch.
    pub began_ns: u64,
    /// When it ended.
    pub ended_ns: u64,
    /// 0 is a pass; -1 took too long.
    pub code: i32,
    /// What it wrote.
    pub output: String,
}

impl Health {
    /// How long the next probe waits, in a container of this age.
    pub(crate) fn pause(&self, check: &HealthCheck, age: Duration) -> Duration {
        if self.is_spared(check, age) { check.start_interval } else { check.interval }
    }

    /// Takes in a probe that began at this age.
    pub(crate) fn hear(&mut self, check: &HealthCheck, age: Duration, probe: Probe) {
        if probe.code == 0 {
            (self.state, self.failures) = (HealthState::Healthy, 0);
        } else if !self.is_spared(check, age) {
            self.failures = self.failures.saturating_add(1);
            self.state = if self.failures >= check.retries { HealthState::Unhealthy } else { self.state };
        }
        self.probes.push(probe);
        self.probes.drain(..self.probes.len().saturating_sub(KEPT));
    }

    /// Docker's word.
    #[must_use]
    pub fn word(&self) -> &'static str {
        match self.state {
            HealthState::Starting => "starting",
            HealthState::Healthy => "healthy",
            HealthState::Unhealthy => "unhealthy",
        }
    }

    fn is_spared(&self, check: &HealthCheck, age: Duration) -> bool {
        self.state == HealthState::Starting && age < check.start_period
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::{HealthSpec, HealthTest};

    use super::*;

    #[test]
    fn failures_count_after_the_start_and_one_pass_heals() {
        let (test, start_period) = (HealthTest::CmdShell("x".to_owned()), Some(Duration::from_secs(3)));
        let check = HealthSpec { test, retries: Some(2), start_period, ..HealthSpec::default() }.resolve(None).unwrap();
        let mut health = Health::default();
        let words = [(0, 1), (1, 1), (3, 1), (4, 1), (5, 0), (6, 1)].map(|(age, code)| {
            health.hear(&check, Duration::from_secs(age), Probe { began_ns: 0, ended_ns: 0, code, output: String::new() });
            health.word()
        });
        assert_eq!(words, ["starting", "starting", "starting", "unhealthy", "healthy", "healthy"]);
        assert_eq!((health.failures, health.probes.len()), (1, KEPT));
    }
}
