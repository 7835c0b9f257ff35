//! Prints a test's measurements as one JSON line. It includes the load average, so that runs can be
//! compared.

use std::fs;
use std::time::Duration;

/// Repeated measurements of one duration.
#[derive(Debug, Default)]
pub struct Report {
    seconds: Vec<f64>,
}

impl Report {
    /// Adds a measurement.
    pub fn add(&mut self, took: Duration) {
        self.seconds.push(took.as_secs_f64());
    }

    /// Prints the minimum, median and maximum under the label `what`.
    pub fn print(mut self, what: &str) {
        self.seconds.sort_by(f64::total_cmp);
        let load = fs::read_to_string("/proc/loadavg").unwrap_or_default();
        let at = |share: usize| self.seconds.get((self.seconds.len().saturating_sub(1)) * share / 100).copied().unwrap_or(f64::NAN);
        let line = serde_json::json!({
            "what": what, "runs": self.seconds.len(), "min_s": at(0), "median_s": at(50), "max_s": at(100),
            "load": load.split(' ').next(),
        });
        eprintln!("{line}");
    }
}
