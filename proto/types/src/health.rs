//! Health check configuration and results.
//!
//! The fields and defaults are the same as in Docker, so existing images and commands keep working.
//! Nodes run the checks.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The start interval of a check for which neither the spec nor the image sets one.
pub(crate) const DEFAULT_START_INTERVAL: Duration = Duration::from_secs(5);

/// The command that a health check runs.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HealthTest {
    /// Uses the image's command. If the image has none, there is no check.
    #[default]
    Inherit,
    /// Disables the check, even if the image defines one.
    None,
    /// A program with its arguments.
    Cmd(Vec<String>),
    /// A command line for `/bin/sh -c`.
    CmdShell(String),
}

/// A check as the user specified it. Unset fields are taken from the image, and then from the
/// defaults.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HealthSpec {
    /// The command to run.
    pub test: HealthTest,
    /// The time from the end of one probe to the start of the next.
    pub interval: Option<Duration>,
    /// The timeout of one probe. A probe that exceeds it fails, and all of its processes are
    /// killed.
    pub timeout: Option<Duration>,
    /// The number of consecutive failures after which the container is unhealthy.
    pub retries: Option<u32>,
    /// The period after startup in which failures are not counted.
    pub start_period: Option<Duration>,
    /// The interval between probes during startup. It applies until the first probe succeeds or the
    /// start period ends.
    pub start_interval: Option<Duration>,
}

/// A check with all defaults resolved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HealthCheck {
    /// Program and arguments, run inside the container.
    pub command: Vec<String>,
    /// The time from the end of one probe to the start of the next.
    pub interval: Duration,
    /// The timeout of one probe. A probe that exceeds it fails.
    pub timeout: Duration,
    /// The number of consecutive failures after which the container is unhealthy. At least 1.
    pub retries: u32,
    /// The period after startup in which failures are not counted.
    pub start_period: Duration,
    /// The interval between probes during startup. It applies until the first probe succeeds or the
    /// start period ends.
    pub start_interval: Duration,
}

impl HealthSpec {
    /// Merges this spec with the image's check and the defaults. Returns `None` if there is no
    /// command to run.
    #[must_use]
    pub fn resolve(&self, image: Option<&Self>) -> Option<HealthCheck> {
        let empty = Self::default();
        let image = image.unwrap_or(&empty);
        let test = if self.test == HealthTest::Inherit { &image.test } else { &self.test };
        let command = match test {
            HealthTest::Inherit | HealthTest::None => return None,
            HealthTest::Cmd(command) => command.clone(),
            HealthTest::CmdShell(line) => vec!["/bin/sh".to_owned(), "-c".to_owned(), line.clone()],
        };
        let pick = |own: Option<Duration>, theirs: Option<Duration>, default: u64| {
            own.or(theirs).filter(|time| !time.is_zero()).unwrap_or(Duration::from_secs(default))
        };
        Some(HealthCheck {
            command,
            interval: pick(self.interval, image.interval, 30),
            timeout: pick(self.timeout, image.timeout, 30),
            retries: self.retries.or(image.retries).filter(|retries| *retries > 0).unwrap_or(3),
            start_period: pick(self.start_period, image.start_period, 0),
            start_interval: pick(self.start_interval, image.start_interval, DEFAULT_START_INTERVAL.as_secs()),
        })
    }
}

/// The result of a container's health check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HealthState {
    /// No probe has passed yet, and the number of failures is still below the limit.
    #[default]
    Starting,
    /// The last counted probe passed.
    Healthy,
    /// The number of consecutive failures reached the limit.
    Unhealthy,
}

/// A container's health, as its node reports it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TaskHealth {
    /// The result of the health check. It is `Healthy` if the container has only a readiness check.
    pub state: HealthState,
    /// Whether the container receives traffic. It is false while the readiness check fails.
    pub ready: bool,
    /// The output of the last probe that changed the result, truncated to
    /// `limits::MAX_PROBE_OUTPUT_BYTES`.
    pub output: String,
}

impl TaskHealth {
    /// Describes a failed health check by the last line of its output.
    #[must_use]
    pub fn describe_failure(&self) -> String {
        format!("unhealthy: {}", self.last_line().unwrap_or("the health check failed"))
    }

    /// Returns the last line of the check's output that is not blank.
    #[must_use]
    pub fn last_line(&self) -> Option<&str> {
        self.output.lines().rev().map(str::trim).find(|line| !line.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unset_fields_come_from_the_image_and_then_from_dockers_defaults() {
        let image = HealthSpec { test: HealthTest::CmdShell("true".to_owned()), retries: Some(7), ..HealthSpec::default() };
        let check = HealthSpec { interval: Some(Duration::from_secs(2)), ..HealthSpec::default() }.resolve(Some(&image)).unwrap();
        assert_eq!(check.command, ["/bin/sh", "-c", "true"]);
        assert_eq!((check.interval.as_secs(), check.timeout.as_secs(), check.retries), (2, 30, 7));
        assert_eq!((check.start_period, check.start_interval.as_secs()), (Duration::ZERO, 5));
    }

    #[test]
    fn a_disabled_or_missing_test_resolves_to_no_check() {
        let image = HealthSpec { test: HealthTest::Cmd(vec!["/probe".to_owned()]), ..HealthSpec::default() };
        assert_eq!(HealthSpec { test: HealthTest::None, ..HealthSpec::default() }.resolve(Some(&image)), None);
        assert_eq!(HealthSpec::default().resolve(None), None);
    }
}
