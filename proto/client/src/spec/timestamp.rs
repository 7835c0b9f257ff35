//! Parses the times that `--since` and `--until` accept, in Docker's formats.

use std::str::FromStr;
use std::time::Duration;

use cluster_types::Timestamp;

/// An absolute or relative time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeArg {
    /// This long before the command is run.
    Ago(Duration),
    /// An absolute time.
    At(Timestamp),
}

impl TimeArg {
    /// Returns the absolute time, given the current time `now`.
    #[must_use]
    pub fn resolve(self, now: Timestamp) -> Timestamp {
        match self {
            Self::Ago(before) => Timestamp(now.0.saturating_sub(u64::try_from(before.as_millis()).unwrap_or(u64::MAX))),
            Self::At(moment) => moment,
        }
    }
}

impl FromStr for TimeArg {
    type Err = String;

    /// Parses `10m`, `3d`, `now`, `2026-11-23T17:00:00Z`, or a Unix timestamp in seconds.
    fn from_str(text: &str) -> Result<Self, String> {
        if text == "now" {
            return Ok(Self::Ago(Duration::ZERO));
        }
        if let Ok(before) = cluster_types::duration::parse_with_days(text) {
            return Ok(Self::Ago(before));
        }
        let seconds = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        if let Some(since) = seconds.filter(|_| text.starts_with(|c: char| c.is_ascii_digit())) {
            return Ok(Self::At(Timestamp(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))));
        }
        let moment: jiff::Timestamp = text
            .parse()
            .map_err(|_| format!("invalid time `{text}`: use a duration such as 10m or a timestamp such as 2026-11-23T17:00:00Z"))?;
        Ok(Self::At(Timestamp(u64::try_from(moment.as_millisecond()).unwrap_or(0))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_parse_as_durations_rfc_3339_or_unix_timestamps() {
        let at = |text: &str| text.parse::<TimeArg>().map(|when| when.resolve(Timestamp(60_000)).0);
        assert_eq!((at("10s"), at("2h"), at("0"), at("now")), (Ok(50_000), Ok(0), Ok(60_000), Ok(60_000)));
        assert_eq!((at("1970-01-01T00:00:05Z"), at("1764000000"), at("1.5")), (Ok(5_000), Ok(1_764_000_000_000), Ok(1_500)));
        for wrong in ["yesterday", "", "-5", "inf"] {
            assert!(at(wrong).is_err(), "{wrong}");
        }
    }
}
