//! `cluster-bench`: the load generators of the benchmarks. Each prints one line of JSON with its results, its
//! parameters, the CPU time and the load average.

mod agents;
mod commit;
mod daemon;
mod data_path;
mod endpoint_counter;
mod etcd;
mod failover;
mod fake_agents;
mod fleet;
mod lifecycle;
mod loss;
mod meter;
mod network;
mod place;
mod runtime;
mod scale;
mod start;
mod test_service;
mod top;

use std::future::Future;
use std::io::Write as _;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use cluster_client::{Failure, Host, Target};

/// Measure a cluster, or one of its components
#[derive(Debug, Parser)]
struct Arguments {
    /// Socket of a manager's daemon [default: the local daemon]
    #[arg(short = 'H', long, global = true, value_name = "unix://PATH")]
    host: Option<Host>,
    #[command(subcommand)]
    bench: Bench,
}

#[derive(Debug, Subcommand)]
enum Bench {
    /// Run a daemon whose containers exist only in memory
    Daemon(daemon::Daemon),
    /// Measure container starts per second, compared with runc and crun if they are installed
    /// (requires root)
    Start(start::Start),
    /// Measure task throughput with simulated nodes that join temporarily (use a test cluster)
    Agents(agents::Agents),
    /// Measure scheduling decisions per second, without I/O
    Place(place::Place),
    /// Measure rule updates and connection latency with thousands of services (requires root; uses
    /// private namespaces)
    Network(network::Network),
    /// Measure committed writes per second through the control API
    Commit(commit::Commit),
    /// Measure the time to start a replica and to replace a killed one (requires root and a local
    /// image)
    Lifecycle(lifecycle::Lifecycle),
    /// Measure replica starts and stops per second across the cluster, and their CPU cost on this
    /// machine
    Scale(scale::Scale),
    /// Measure the time to replace the tasks of a disconnected node
    Loss(loss::Loss),
    /// Measure the time to collect the resource usage of all tasks from simulated nodes (use a test
    /// cluster)
    Top(top::Top),
    /// Measure the longest gap between committed writes when a manager is killed
    Failover(failover::Failover),
}

fn main() -> ExitCode {
    // The runtime starts its own binary as the parent process of containers.
    if std::env::args_os().nth(1).is_some_and(|command| command == "shim") {
        cluster_runtime::shim::shim_main();
    }
    let arguments = Arguments::parse();
    let target = Target { host: arguments.host.unwrap_or_default(), proof: None, name: None };
    match arguments.bench.run(&target) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            status(&failure.to_string());
            ExitCode::FAILURE
        }
    }
}

impl Bench {
    fn run(self, target: &Target) -> Result<(), Failure> {
        match self {
            Self::Daemon(daemon) => daemon.run(),
            Self::Start(start) => block_on(start.run()),
            Self::Agents(agents) => block_on(agents.run(target)),
            Self::Place(place) => place.run(),
            Self::Network(network) => network.run(),
            Self::Commit(commit) => block_on(commit.run(target)),
            Self::Lifecycle(lifecycle) => block_on(lifecycle.run(target)),
            Self::Scale(scale) => block_on(scale.run(target)),
            Self::Loss(loss) => block_on(loss.run(target)),
            Self::Top(top) => block_on(top.run(target)),
            Self::Failover(failover) => block_on(failover.run(target)),
        }
    }
}

/// Runs a benchmark on a multi-threaded runtime.
fn block_on(measure: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(measure)
}

/// Returns the error for a benchmark that could not be completed.
fn bench_failure(what: impl std::fmt::Display) -> Failure {
    Failure::new("E0903", format!("the benchmark failed: {what}"))
}

/// Sends SIGKILL to a process.
fn kill(pid: u32) -> Result<(), Failure> {
    let pid = i32::try_from(pid).map_err(bench_failure)?;
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::Signal::SIGKILL).map_err(bench_failure)
}

/// Prints a progress line to standard error.
fn status(line: &str) {
    // A closed standard error must not stop the measurement.
    let _ = writeln!(std::io::stderr(), "{line}");
}
