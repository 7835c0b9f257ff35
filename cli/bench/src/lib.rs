//! `cluster bench`: measures a part of the product; each prints one JSON line with the figure, its parameters, the CPU time and the load.

mod agents;
mod commit;
mod data_path;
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
mod top;
mod trial;

use std::future::Future;
use std::io::Write as _;

use clap::Subcommand;
use cluster_client::{Failure, Target};

/// What can be measured.
#[derive(Debug, Subcommand)]
pub enum Bench {
    /// Containers started a second by the runtime, beside runc and crun on the same bundle where installed (as root)
    Start(start::Start),
    /// Tasks placed and acknowledged by fake agents that join the cluster (on a test cluster: they leave again)
    Agents(agents::Agents),
    /// Placement decisions a second, without I/O
    Place(place::Place),
    /// A host with thousands of services: loading and changing its rules, and connects through them (as root, in namespaces of its own)
    Network(network::Network),
    /// Writes committed a second through the control API of the cluster
    Commit(commit::Commit),
    /// Time from a request to its running replica, and from a killed container to its replacement (as root, on a host with the image)
    Lifecycle(lifecycle::Lifecycle),
    /// Replicas started and ended a second on all hosts, and the processor time that each costs this machine
    Scale(scale::Scale),
    /// Time from a host that is cut off to its tasks running on other hosts
    Loss(loss::Loss),
    /// Time of a look at what all tasks use, over fake agents (on a test cluster)
    Top(top::Top),
    /// Longest time without a committed write, while a manager is killed
    Failover(failover::Failover),
}

impl Bench {
    /// Measures.
    pub fn run(self, target: &Target) -> Result<(), Failure> {
        match self {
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

/// Runs on all cores.
fn block_on(measure: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(measure)
}

/// A failure of the measuring itself.
fn failed(what: impl std::fmt::Display) -> Failure {
    Failure::new("E0903", format!("the measurement cannot be made: {what}"))
}

/// SIGKILL.
fn kill(pid: u32) -> Result<(), Failure> {
    let pid = i32::try_from(pid).map_err(failed)?;
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::Signal::SIGKILL).map_err(failed)
}

/// Prints a progress line to standard error.
fn status(line: &str) {
    // A closed standard error must not stop the measurement.
    let _ = writeln!(std::io::stderr(), "{line}");
}
