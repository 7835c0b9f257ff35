//! The alert settings of a service.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::bytes::parse_bytes;
use crate::log_filter::{MAX_PATTERN_BYTES, check_pattern, check_syntax};

const DEFAULT_ERROR_RATE: f64 = 0.05;
const DEFAULT_DELAY: Duration = Duration::from_secs(300);

/// The settings as the user wrote them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AlertPolicy {
    /// Whether the service opens no alerts.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub off: bool,
    /// The CPU threshold of a replica, as a number of cores or a percentage.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu: Option<String>,
    /// The memory threshold of a replica, as a size or a percentage.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory: Option<String>,
    /// The threshold for the percentage of a route's responses that are server errors.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_rate: Option<String>,
    /// The threshold for the 95th percentile of a route's latency.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latency: Option<String>,
    /// How long a threshold must be exceeded.
    #[serde(rename = "for", skip_serializing_if = "Option::is_none")]
    pub delay: Option<String>,
    /// Regular expressions for log lines.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub log_patterns: Vec<String>,
}

/// A threshold for the usage of a replica.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum UsageLimit {
    /// A number of cores or bytes.
    Absolute(f64),
    /// A share of the replica's limit, or of its node's capacity if it has no limit.
    Share(f64),
}

/// The parsed thresholds of an [`AlertPolicy`], with the defaults applied.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Thresholds {
    /// The CPU usage.
    pub cpu: Option<UsageLimit>,
    /// The memory usage.
    pub memory: Option<UsageLimit>,
    /// The share of server errors.
    pub error_rate: f64,
    /// The 95th percentile of the latency.
    pub latency: Option<Duration>,
    /// How long a threshold must be exceeded.
    pub delay: Duration,
}

impl AlertPolicy {
    /// Returns whether nothing is set.
    #[must_use]
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Parses the thresholds.
    ///
    /// # Errors
    /// Returns the key of an invalid value, and what to write instead.
    pub fn thresholds(&self) -> Result<Thresholds, (&'static str, String)> {
        let cores = |text: &str| usage(text, text.parse().ok());
        let bytes = |text: &str| usage(text, parse_bytes(text).ok().filter(|bytes| *bytes >= 1 << 20).map(|bytes| bytes as f64));
        let within = |seconds| move |text: &str| crate::duration::parse(text).ok().filter(|time| *time <= Duration::from_secs(seconds));
        Ok(Thresholds {
            cpu: read("cpu", self.cpu.as_deref(), "a number of cores such as 1.5, or a percentage such as 80%", cores)?,
            memory: read("memory", self.memory.as_deref(), "a size such as 512m, or a percentage such as 90%", bytes)?,
            error_rate: read("error_rate", self.error_rate.as_deref(), "a percentage such as 1%", share)?.unwrap_or(DEFAULT_ERROR_RATE),
            latency: read("latency", self.latency.as_deref(), "a duration of up to 15s, such as 500ms", within(15))?,
            delay: read("for", self.delay.as_deref(), "a duration of up to 24h, such as 10m", within(86_400))?.unwrap_or(DEFAULT_DELAY),
        })
    }

    /// Checks all values.
    ///
    /// # Errors
    /// Returns the key of an invalid value, and what to write instead.
    pub fn check(&self) -> Result<(), (&'static str, String)> {
        self.check_patterns().map_err(|reason| ("log_patterns", reason))?;
        self.thresholds().map(drop)
    }

    /// Compiling is slow, so the length is checked first, and only the joint pattern is compiled.
    fn check_patterns(&self) -> Result<(), String> {
        let Some(joint) = self.log_pattern() else { return Ok(()) };
        if joint.len() > MAX_PATTERN_BYTES {
            return Err(format!("the joined patterns are {} bytes long, but the limit is {MAX_PATTERN_BYTES}", joint.len()));
        }
        if self.log_patterns.iter().any(String::is_empty) {
            return Err("an empty pattern would match every line".to_owned());
        }
        self.log_patterns.iter().try_for_each(|pattern| check_syntax(pattern))?;
        check_pattern(&joint).map(drop)
    }

    /// Returns a regular expression that matches any of the log patterns, if there are any.
    #[must_use]
    pub fn log_pattern(&self) -> Option<String> {
        (!self.log_patterns.is_empty()).then(|| format!("(?:{})", self.log_patterns.join(")|(?:")))
    }
}

fn read<T>(
    key: &'static str,
    text: Option<&str>,
    expected: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, (&'static str, String)> {
    text.map(|text| parse(text.trim()).ok_or_else(|| (key, format!("use {expected}")))).transpose()
}

fn share(text: &str) -> Option<f64> {
    text.strip_suffix('%')?.trim_end().parse().ok().filter(|percent| (0.0..=100.0).contains(percent)).map(|percent: f64| percent / 100.0)
}

fn usage(text: &str, absolute: Option<f64>) -> Option<UsageLimit> {
    share(text).map(UsageLimit::Share).or(absolute.filter(|amount| amount.is_finite() && *amount > 0.0).map(UsageLimit::Absolute))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The invalid first pattern would be reported if any pattern were compiled first.
    #[test]
    fn the_joint_length_is_checked_before_any_pattern_is_compiled() {
        let log_patterns = ["("].into_iter().chain([r"\w{40}"; 1_000]).map(str::to_owned).collect();
        let (_, reason) = AlertPolicy { log_patterns, ..AlertPolicy::default() }.check().unwrap_err();
        assert!(reason.ends_with("but the limit is 1024"), "{reason}");
    }

    #[test]
    fn ambiguous_and_impossible_values_name_their_key() {
        let cases = [("cpu", r#""NaN""#), ("cpu", r#""120%""#), ("memory", r#""90""#), ("error_rate", r#""5""#), ("latency", r#""1m""#)];
        for (key, value) in cases.into_iter().chain([("for", r#""soon""#), ("log_patterns", r#"["a)|(b"]"#), ("log_patterns", r#"[""]"#)]) {
            let policy: AlertPolicy = serde_json::from_str(&format!(r#"{{"{key}": {value}}}"#)).unwrap();
            assert_eq!(policy.check().unwrap_err().0, key, "{value}");
        }
    }
}
