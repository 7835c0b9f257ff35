//! Flags for health and readiness checks, shared by `create` and `update`.

use std::time::Duration;

use clap::Args;
use cluster_client::spec::value;
use cluster_types::{ContainerSpec, HealthSpec, HealthTest};

/// The flags that conflict with `--no-healthcheck`.
const HEALTH_FLAGS: [&str; 6] =
    ["health_cmd", "health_interval", "health_timeout", "health_retries", "health_start_period", "health_start_interval"];

/// Health and readiness checks.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Health")]
pub(crate) struct HealthFlags {
    /// Shell command that checks the container's health; an unhealthy container is replaced
    #[arg(long, value_name = "LINE", allow_hyphen_values = true)]
    health_cmd: Option<String>,
    /// Time between health checks
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    health_interval: Option<Duration>,
    /// Maximum time for one health check
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    health_timeout: Option<Duration>,
    /// Consecutive failures after which the container is unhealthy
    #[arg(long, value_name = "N")]
    health_retries: Option<u32>,
    /// Initial period during which failed health checks are not counted
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    health_start_period: Option<Duration>,
    /// Time between health checks during the start period
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    health_start_interval: Option<Duration>,
    /// Disable the health check, including one defined by the image
    #[arg(long, conflicts_with_all = HEALTH_FLAGS)]
    no_healthcheck: bool,
    /// Shell command that checks whether the container is ready; an unready container keeps running
    /// but receives no traffic
    #[arg(long, value_name = "LINE", allow_hyphen_values = true)]
    readiness_cmd: Option<String>,
    /// Time between readiness checks
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    readiness_interval: Option<Duration>,
    /// Maximum time for one readiness check
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    readiness_timeout: Option<Duration>,
    /// Consecutive failures after which the container stops receiving traffic
    #[arg(long, value_name = "N")]
    readiness_retries: Option<u32>,
}

impl HealthFlags {
    /// Applies the flags that were given. An empty command restores the image's health check, or
    /// removes the readiness check.
    pub(crate) fn apply(&self, container: &mut ContainerSpec) -> Result<(), String> {
        self.liveness(&mut container.health);
        self.readiness(&mut container.readiness)
    }

    fn liveness(&self, health: &mut HealthSpec) {
        if self.no_healthcheck {
            *health = HealthSpec { test: HealthTest::None, ..HealthSpec::default() };
            return;
        }
        let before = health.clone();
        if let Some(line) = &self.health_cmd {
            health.test = if line.is_empty() { HealthTest::Inherit } else { HealthTest::CmdShell(line.clone()) };
        }
        set_optional(&mut health.interval, self.health_interval);
        set_optional(&mut health.timeout, self.health_timeout);
        set_optional(&mut health.retries, self.health_retries);
        set_optional(&mut health.start_period, self.health_start_period);
        set_optional(&mut health.start_interval, self.health_start_interval);
        // As in Docker, setting any health option enables a disabled check again.
        if *health != before && health.test == HealthTest::None {
            health.test = HealthTest::Inherit;
        }
    }

    fn readiness(&self, readiness: &mut Option<HealthSpec>) -> Result<(), String> {
        match self.readiness_cmd.as_deref() {
            Some("") => *readiness = None,
            Some(line) => readiness.get_or_insert_default().test = HealthTest::CmdShell(line.to_owned()),
            None => {}
        }
        let timed = self.readiness_interval.is_some() || self.readiness_timeout.is_some() || self.readiness_retries.is_some();
        match readiness {
            None if timed => Err("the service has no readiness check: add one with --readiness-cmd".to_owned()),
            None => Ok(()),
            Some(check) => {
                set_optional(&mut check.interval, self.readiness_interval);
                set_optional(&mut check.timeout, self.readiness_timeout);
                set_optional(&mut check.retries, self.readiness_retries);
                Ok(())
            }
        }
    }
}

/// Overwrites an optional field if `value` is `Some`.
fn set_optional<T: Copy>(field: &mut Option<T>, value: Option<T>) {
    *field = value.or(*field);
}
