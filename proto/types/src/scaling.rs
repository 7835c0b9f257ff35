//! The settings for autoscaling and sleep. They are stored in labels, so that every client can set
//! them and none drops them in an update.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{ServiceSpec, duration};

/// The service label that holds an [`Autoscale`].
pub const AUTOSCALE_LABEL: &str = "cluster.scaling";
/// The container label that holds the idle time after which a container sleeps.
pub const SLEEP_LABEL: &str = "cluster.sleep-after";
/// The author of the autoscaler's changes.
pub const AUTOSCALER: &str = "autoscaler";
/// The CPU target of a service without any target, in percent.
const DEFAULT_CPU_PERCENT: u32 = 70;
const MAX_SLEEP_AFTER: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// A measure of load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// CPU time, in percent of a replica's reservation, of its limit, or of one core.
    Cpu,
    /// The requests that wait for the start of their response.
    Requests,
    /// The requests per second.
    Rate,
}

impl Signal {
    /// All signals, in the order of [`Autoscale::targets`].
    pub const ALL: [Self; 3] = [Self::Cpu, Self::Requests, Self::Rate];

    /// Returns the signal's name in labels and Compose files.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        ["cpu", "requests", "rate"][self as usize]
    }

    /// Parses a target.
    ///
    /// # Errors
    /// The text is not a whole number.
    pub fn parse_target(self, text: &str) -> Result<u32, String> {
        let digits = text.strip_suffix('%').filter(|_| self == Self::Cpu).unwrap_or(text);
        digits.parse().map_err(|_| format!("`{text}` is not a target for {}: use a whole number, such as 70", self.as_str()))
    }
}

/// The range and the targets of an autoscaled service, written as `2..50,cpu=70,requests=10`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Autoscale {
    /// The smallest number of replicas.
    pub min: u32,
    /// The largest number of replicas.
    pub max: u32,
    /// The load per replica for each [`Signal`], or 0 for no target.
    pub targets: [u32; 3],
}

impl Autoscale {
    /// Parses `MIN..MAX`.
    ///
    /// # Errors
    /// The text is not a complete range, or the range allows no replica.
    pub fn from_range(text: &str) -> Result<Self, String> {
        let (min, max) = text.split_once("..").unwrap_or((text, ""));
        let reason = match (min.parse(), max.parse()) {
            (Ok(_), _) if max.is_empty() => "has no maximum, which keeps one service from taking every host",
            (Ok(min), Ok(max)) if min > max => "has a minimum above its maximum",
            (Ok(_), Ok(0)) => "allows no replica",
            (Ok(min), Ok(max)) => return Ok(Self { min, max, targets: [0; 3] }),
            _ => "is not two whole numbers",
        };
        Err(format!("the range `{text}` {reason}: use MIN..MAX, such as 2..50"))
    }

    /// Returns the targets that are in effect. There is at least one.
    pub fn effective_targets(self) -> impl Iterator<Item = (Signal, u32)> {
        let targets = if self.targets == [0; 3] { [DEFAULT_CPU_PERCENT, 0, 0] } else { self.targets };
        Signal::ALL.into_iter().zip(targets).filter(|(_, target)| *target > 0)
    }

    /// Returns whether the decisions depend on what the routers measure.
    #[must_use]
    pub fn needs_routers(self) -> bool {
        self.min == 0 || self.effective_targets().any(|(signal, _)| signal != Signal::Cpu)
    }

    /// Returns the nearest number of replicas within the range.
    #[must_use]
    pub fn clamp(self, replicas: u64) -> u64 {
        replicas.clamp(self.min.into(), self.max.into())
    }
}

impl FromStr for Autoscale {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut parts = text.split(',');
        let mut policy = Self::from_range(parts.next().unwrap_or_default())?;
        for (name, value) in parts.map(|part| part.split_once('=').unwrap_or((part, ""))) {
            let signal = Signal::ALL.into_iter().find(|signal| signal.as_str() == name);
            let signal = signal.ok_or_else(|| format!("`{name}` is not a target: use cpu, requests or rate"))?;
            policy.targets[signal as usize] = signal.parse_target(value)?;
        }
        Ok(policy)
    }
}

impl fmt::Display for Autoscale {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{}", self.min, self.max)?;
        let mut targets = Signal::ALL.into_iter().zip(self.targets).filter(|(_, target)| *target > 0);
        targets.try_for_each(|(signal, target)| write!(f, ",{}={target}", signal.as_str()))
    }
}

/// Parses the idle time after which a container sleeps. Returns `None` for `off` and for zero.
///
/// # Errors
/// The text is not a duration of at most a year.
pub fn parse_sleep_after(text: &str) -> Result<Option<Duration>, String> {
    match if matches!(text, "off" | "0") { Duration::ZERO } else { duration::parse_with_days(text)? } {
        time if time > MAX_SLEEP_AFTER => Err(format!("`{text}` is longer than a year: use a shorter time, or off")),
        time => Ok(Some(time).filter(|time| !time.is_zero())),
    }
}

impl ServiceSpec {
    /// Returns whether the service stops when it is idle, and starts again for a request.
    #[must_use]
    pub fn starts_on_request(&self) -> bool {
        self.autoscale().is_some_and(|policy| policy.min == 0)
    }

    /// Returns the command that stops the service until a user starts it. The autoscaler would undo a mere change of scale.
    #[must_use]
    pub fn stop_command(&self) -> String {
        match self.autoscale() {
            Some(_) => format!("cluster service update --autoscale off --replicas 0 {}", self.name),
            None => format!("cluster service scale {}=0", self.name),
        }
    }
}

/// What one host's routers have counted for a service since they started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RouterLoad {
    /// The time of the reading, in microseconds since the counting started.
    pub at_us: u64,
    /// The requests that have arrived.
    pub requests: u64,
    /// The responses with a status below 499.
    pub answered: u64,
    /// The time that all requests have waited for their responses, including those that still wait.
    pub waited_us: u64,
    /// The requests, streams and WebSockets that are open now.
    pub open: u64,
    /// The open ones whose responses have started. Only the host itself uses this number.
    pub streams: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_round_trip_and_each_mistake_has_its_reason() {
        for text in ["0..1", "2..50,cpu=80,rate=100"] {
            assert_eq!(text.parse::<Autoscale>().unwrap().to_string(), text);
        }
        for (text, reason) in [
            ("2..", "no maximum"),
            ("2", "no maximum"),
            ("5..2", "above"),
            ("0..0", "no replica"),
            ("..5", "whole"),
            ("1..2,ram=1", "use cpu"),
            ("1..2,rate=5%", "whole"),
        ] {
            assert!(text.parse::<Autoscale>().unwrap_err().contains(reason), "{text}");
        }
    }
}
