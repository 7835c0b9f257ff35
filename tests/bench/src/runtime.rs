//! Implements `cluster-bench start`, which measures the container start rate and the CPU cost per
//! container, and compares them with other runtimes.
//!
//! The benchmark runs containers that exit immediately, a few at a time, and covers everything from
//! preparation to removal. The other runtimes get the same spec, namespaces and root file system
//! (an overlay that stays mounted for all their runs). CPU time is measured for the whole host,
//! including kernel workers, so it is only meaningful on an idle host.

mod bundle;
mod embedded;
mod external;

use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;

use cluster_runtime::{EmbeddedRuntime, RuntimeError};

/// The parameters of the benchmark.
#[derive(Clone)]
pub(crate) struct StartBench {
    /// The runtime to measure. It must not run other containers during the benchmark.
    pub(crate) runtime: EmbeddedRuntime,
    /// The container image.
    pub(crate) image: String,
    /// A command that exits immediately with code 0.
    pub(crate) command: Vec<String>,
    /// The number of containers to run with each runtime.
    pub(crate) containers: u32,
    /// The number of containers to run concurrently.
    pub(crate) parallel: u32,
}

/// The results for one runtime.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct StartBenchResult {
    /// `cluster`, `runc` or `crun`.
    pub(crate) runtime: String,
    /// The number of containers started.
    pub(crate) containers: u32,
    /// The number of containers run concurrently.
    pub(crate) parallel: u32,
    /// The number of containers run to completion and removed per second.
    pub(crate) per_second: f64,
    /// The host-wide CPU time per container, in milliseconds.
    pub(crate) cpu_ms: f64,
    /// The error, if the measurement failed.
    pub(crate) error: Option<String>,
}

/// Measures the embedded runtime, then runc and crun if they are installed.
///
/// # Errors
/// Fails if the embedded runtime cannot run the container.
pub(crate) async fn start(bench: &StartBench) -> Result<Vec<StartBenchResult>, RuntimeError> {
    let mut all = vec![embedded::measure(bench).await?];
    for name in ["runc", "crun"] {
        if let Some(program) = find_installed(name) {
            let failed = |error| StartBenchResult { error: Some(error), ..figures(bench, name, Duration::ZERO, Duration::ZERO) };
            all.push(external::measure(bench, name, &program).await.unwrap_or_else(failed));
        }
    }
    Ok(all)
}

/// Returns the total busy time of the host's CPUs, or zero if `/proc/stat` cannot be read.
#[must_use]
pub(crate) fn host_cpu_time() -> Duration {
    // Sum user, nice, system, irq and softirq. Skip idle and iowait.
    cpu_time_in(&[0, 1, 2, 5, 6])
}

/// Returns the part of [`host_cpu_time`] that was spent in the kernel.
#[must_use]
pub(crate) fn host_kernel_time() -> Duration {
    cpu_time_in(&[2, 5, 6])
}

fn cpu_time_in(fields: &[usize]) -> Duration {
    let text = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    let ticks: Vec<u64> = text.split_whitespace().skip(1).map_while(|field| field.parse().ok()).collect();
    Duration::from_millis(fields.iter().filter_map(|field| ticks.get(*field)).sum::<u64>() * 10)
}

fn find_installed(name: &str) -> Option<PathBuf> {
    let dirs = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin"];
    dirs.iter().map(|dir| PathBuf::from(dir).join(name)).find(|file| file.exists())
}

fn figures(bench: &StartBench, runtime: &str, wall: Duration, cpu: Duration) -> StartBenchResult {
    let count = f64::from(bench.containers);
    let per_second = if wall.is_zero() { 0.0 } else { count / wall.as_secs_f64() };
    StartBenchResult {
        runtime: runtime.to_owned(),
        containers: bench.containers,
        parallel: bench.parallel,
        per_second,
        cpu_ms: cpu.as_secs_f64() * 1000.0 / count,
        error: None,
    }
}
