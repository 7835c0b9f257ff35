//! `cluster bench start`: how many containers a second this host starts, and what one costs, beside other runtimes on the same bundle.
//!
//! A run starts containers that end at once, a few at a time, each from prepared to ended and removed. The other runtimes get the same
//! spec, root file system (an overlay that stays mounted for all their runs) and namespaces. CPU is this whole machine's, the kernel's
//! workers included: it means something where nothing else runs.

mod bundle;
mod embedded;
mod tool;

use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;

use cluster_runtime::{EmbeddedRuntime, RuntimeError};

/// What is measured.
#[derive(Clone)]
pub(crate) struct StartBench {
    /// The runtime; nothing else may run in it meanwhile.
    pub(crate) runtime: EmbeddedRuntime,
    /// Image of the containers.
    pub(crate) image: String,
    /// A command that ends at once with code 0.
    pub(crate) command: Vec<String>,
    /// Containers for each runtime.
    pub(crate) containers: u32,
    /// How many at the same time.
    pub(crate) parallel: u32,
}

/// The figures of one runtime.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct StartFigures {
    /// `cluster`, `runc` or `crun`.
    pub(crate) runtime: String,
    /// Containers that were started.
    pub(crate) containers: u32,
    /// How many at the same time.
    pub(crate) parallel: u32,
    /// Containers started, ended and removed, for each second.
    pub(crate) per_second: f64,
    /// CPU milliseconds for one, of the whole machine.
    pub(crate) cpu_ms: f64,
    /// Why there are no figures, when there are none.
    pub(crate) error: Option<String>,
}

/// Measures the embedded runtime and then every other one that is installed.
///
/// # Errors
/// When the embedded runtime cannot run the container.
pub(crate) async fn start(bench: &StartBench) -> Result<Vec<StartFigures>, RuntimeError> {
    let mut all = vec![embedded::measure(bench).await?];
    for name in ["runc", "crun"] {
        if let Some(program) = installed(name) {
            let failed = |error| StartFigures { error: Some(error), ..figures(bench, name, Duration::ZERO, Duration::ZERO) };
            all.push(tool::measure(bench, name, &program).await.unwrap_or_else(failed));
        }
    }
    Ok(all)
}

/// How long the processors of this machine have been busy, from `/proc`; zero where that cannot be read.
#[must_use]
pub(crate) fn machine_cpu() -> Duration {
    let text = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    let ticks: Vec<u64> = text.split_whitespace().skip(1).map_while(|field| field.parse().ok()).collect();
    // User, nice and system; then idle and waiting for a disk; then interrupts, hard and soft.
    Duration::from_millis([0, 1, 2, 5, 6].iter().filter_map(|field| ticks.get(*field)).sum::<u64>() * 10)
}

fn installed(name: &str) -> Option<PathBuf> {
    let dirs = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin"];
    dirs.iter().map(|dir| PathBuf::from(dir).join(name)).find(|file| file.exists())
}

fn figures(bench: &StartBench, runtime: &str, wall: Duration, cpu: Duration) -> StartFigures {
    let count = f64::from(bench.containers);
    let per_second = if wall.is_zero() { 0.0 } else { count / wall.as_secs_f64() };
    StartFigures {
        runtime: runtime.to_owned(),
        containers: bench.containers,
        parallel: bench.parallel,
        per_second,
        cpu_ms: cpu.as_secs_f64() * 1000.0 / count,
        error: None,
    }
}
