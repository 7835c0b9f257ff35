//! Formats elapsed times for progress messages and errors.

use std::time::Duration;

/// Formats an elapsed time: `1.2 s`, `45 s`, `2 m 5 s`.
pub fn format_elapsed(duration: Duration) -> String {
    match duration.as_secs() {
        0..10 => format!("{:.1} s", duration.as_secs_f64()),
        seconds @ 10..60 => format!("{seconds} s"),
        seconds => format!("{} m {} s", seconds / 60, seconds % 60),
    }
}
