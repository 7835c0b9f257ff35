//! Formats the counts, lists and durations in the sentences of a diagnosis.

use std::fmt::Display;
use std::time::Duration;

use cluster_types::Timestamp;

/// The number of items that a list names before it counts the rest.
const MAX_LISTED: usize = 5;

/// Formats a number with its noun: `1 node`, `3 nodes`.
pub(crate) fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Formats a list: `a`, `a and b`, or `a, b, c, d, e and 7 more`.
pub fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    let mut items = items.into_iter();
    let mut named: Vec<String> = items.by_ref().take(MAX_LISTED).map(|item| item.to_string()).collect();
    let last = match items.count() {
        0 => named.pop().unwrap_or_default(),
        rest => format!("{rest} more"),
    };
    if named.is_empty() { last } else { format!("{} and {last}", named.join(", ")) }
}

/// Formats a duration in the largest unit of which it has at least two.
pub(crate) fn duration(time: Duration) -> String {
    let seconds = time.as_secs().max(1);
    let unit = [(86_400, "day"), (3_600, "hour"), (60, "minute")].into_iter().find(|(length, _)| seconds >= 2 * length);
    unit.map_or_else(|| count(seconds, "second"), |(length, noun)| count(seconds / length, noun))
}

/// Formats a time as in RFC 3339, to the second.
pub(crate) fn time(at: Timestamp) -> String {
    format!("{:.0}", jiff::Timestamp::from_millisecond(at.0.cast_signed()).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_are_abbreviated() {
        assert_eq!([1, 2, 5, 8].map(|length| list(1..=length)), ["1", "1 and 2", "1, 2, 3, 4 and 5", "1, 2, 3, 4, 5 and 3 more"]);
    }

    #[test]
    fn durations_use_one_unit() {
        let texts = [0, 119, 120, 7_200, 200_000].map(|seconds| duration(Duration::from_secs(seconds)));
        assert_eq!(texts, ["1 second", "119 seconds", "2 minutes", "2 hours", "2 days"]);
    }
}
