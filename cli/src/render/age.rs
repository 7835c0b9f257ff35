//! Formats durations and ages the way Docker does.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub(crate) use cluster_client::format_elapsed;
use cluster_types::Timestamp;

/// Returns the current time.
pub(crate) fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Formats a duration with Docker's thresholds: `5 seconds`, `About a minute`, `3 days`.
pub(crate) fn humanize(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let (minutes, hours) = (seconds / 60, (seconds + 1_800) / 3_600);
    match (seconds, minutes, hours) {
        (0, ..) => "Less than a second".to_owned(),
        (1, ..) => "1 second".to_owned(),
        (2..60, ..) => format!("{seconds} seconds"),
        (_, 1, _) => "About a minute".to_owned(),
        (_, 2..60, _) => format!("{minutes} minutes"),
        (.., 0 | 1) => "About an hour".to_owned(),
        (.., 2..48) => format!("{hours} hours"),
        (.., 48..336) => format!("{} days", hours / 24),
        (.., 336..1_440) => format!("{} weeks", hours / 168),
        (.., 1_440..17_520) => format!("{} months", hours / 720),
        _ => format!("{} years", hours / 8_760),
    }
}

/// Formats an age such as `5 seconds ago`. Returns an empty string for an unset timestamp.
pub(crate) fn ago(at: Timestamp, now: Timestamp) -> String {
    if at == Timestamp::default() { String::new() } else { format!("{} ago", humanize(now.since(at))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_are_formatted_like_docker() {
        for (seconds, expected) in [
            (0, "Less than a second"),
            (1, "1 second"),
            (59, "59 seconds"),
            (60, "About a minute"),
            (120, "2 minutes"),
            (3_600, "About an hour"),
            (7_200, "2 hours"),
            (86_400 * 3, "3 days"),
            (86_400 * 20, "2 weeks"),
            (86_400 * 100, "3 months"),
            (86_400 * 800, "2 years"),
        ] {
            assert_eq!(humanize(Duration::from_secs(seconds)), expected);
        }
        assert_eq!(format_elapsed(Duration::from_millis(1_234)), "1.2 s");
        assert_eq!(format_elapsed(Duration::from_secs(125)), "2 m 5 s");
    }
}
