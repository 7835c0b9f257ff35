//! Describes a period of time in a message.

use cluster_types::Timestamp;

/// Describes the age of data in its largest suitable unit.
pub(crate) fn age(from: Timestamp, to: Timestamp) -> String {
    match to.since(from).as_secs() {
        seconds @ ..120 => format!("{seconds} seconds"),
        seconds @ ..7_200 => format!("{} minutes", seconds / 60),
        seconds @ ..172_800 => format!("{} hours", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}
