//! Measures wall-clock and CPU time for benchmarks, and prints their results.

use std::io::Write as _;
use std::time::{Duration, Instant};

use cluster_client::Failure;
use serde_json::{Value, json};

/// A measurement in progress.
#[derive(Debug)]
pub(crate) struct Meter {
    begun: Instant,
    cpu: f64,
}

/// The time elapsed since a measurement started.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reading {
    /// Wall-clock time, in seconds.
    pub(crate) seconds: f64,
    /// CPU time of this process, in seconds.
    pub(crate) cpu_seconds: f64,
}

impl Meter {
    pub(crate) fn start() -> Self {
        Self { begun: Instant::now(), cpu: process_cpu_seconds() }
    }

    pub(crate) fn read(&self) -> Reading {
        Reading { seconds: self.begun.elapsed().as_secs_f64().max(1e-9), cpu_seconds: process_cpu_seconds() - self.cpu }
    }
}

/// Returns the user and system CPU time of this process in seconds, or zero if `/proc` cannot be
/// read.
fn process_cpu_seconds() -> f64 {
    /// Clock ticks per second (`USER_HZ`), the unit of these fields on Linux.
    const TICKS_PER_SECOND: f64 = 100.0;
    let text = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // Skip the process name, which may contain spaces. The next field is field 3 (state), so
    // `utime` (field 14) is the 12th.
    let fields = text.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(2);
    fields.filter_map(|field| field.parse::<f64>().ok()).sum::<f64>() / TICKS_PER_SECOND
}

/// Prints the results as one line of JSON, adding the load average, the CPU count and the version.
pub(crate) fn print_result(name: &str, mut figures: Value) -> Result<(), Failure> {
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    figures["bench"] = json!(name);
    figures["load"] = json!(load.split(' ').next().and_then(|load| load.parse::<f64>().ok()));
    figures["cpus"] = json!(std::thread::available_parallelism().map_or(1, std::num::NonZero::get));
    figures["version"] = json!(env!("CARGO_PKG_VERSION"));
    Ok(writeln!(std::io::stdout(), "{figures}")?)
}

/// Sorts `times` and returns the median and the 99th percentile, in milliseconds.
pub(crate) fn percentiles(times: &mut [Duration]) -> (f64, f64) {
    times.sort_unstable();
    let at = |percent: usize| times.get((times.len() * percent / 100).min(times.len().saturating_sub(1)));
    let milliseconds = |time: Option<&Duration>| time.map_or(0.0, |time| time.as_secs_f64() * 1_000.0);
    (milliseconds(at(50)), milliseconds(at(99)))
}

/// Returns the median, 99th percentile and minimum of `times` as JSON.
pub(crate) fn latency_summary(times: &mut [Duration]) -> Value {
    let (median, worst) = percentiles(times);
    json!({ "median_ms": median, "p99_ms": worst, "min_ms": times.first().map(|time| time.as_secs_f64() * 1e3) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_computed_from_sorted_durations() {
        let mut times: Vec<Duration> = (1..=100).rev().map(Duration::from_millis).collect();
        assert_eq!(percentiles(&mut times), (51.0, 100.0));
        assert_eq!(percentiles(&mut []), (0.0, 0.0));
    }

    #[test]
    fn the_meter_measures_cpu_time_and_elapsed_time() {
        let meter = Meter::start();
        let mut sum = 0_u64;
        while meter.read().cpu_seconds < 0.02 {
            sum = std::hint::black_box(sum.wrapping_add(1));
        }
        assert!(meter.read().seconds > 0.0);
    }
}
