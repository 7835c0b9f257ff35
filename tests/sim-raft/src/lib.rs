//! A deterministic simulator of the managers' Raft group, in one thread and in virtual time.
//!
//! It runs the real openraft with the production settings, and the real log, recovery, snapshots
//! and state machine. The disk is simulated, and an in-process network replaces gRPC. Whereas
//! `cluster-sim` runs whole clusters on a model of Raft, this crate tests Raft itself. The same
//! seed always produces the same run.
//!
//! - `simulation` runs one seed from start to finish.
//! - `world` holds the machines, the network and the observations.
//! - `manager` is one process. `machine`, `network`, `disk` and `platform` replace or wrap its
//!   dependencies.
//! - `client` and `members` generate the workload. `faults` and `conditions` inject faults.
//! - `checks` and `durable` verify the invariants.
//! - `replacement` is a second scenario, in which lost managers are replaced automatically.

mod checks;
mod client;
mod conditions;
mod disk;
mod durable;
mod fault;
mod faults;
mod machine;
mod manager;
mod members;
mod network;
mod platform;
mod replacement;
mod simulation;
mod world;

use cluster_seeds::Simulator;

/// The Raft simulator.
pub const SIMULATOR: Simulator = Simulator {
    name: env!("CARGO_PKG_NAME"),
    usage: "[--seeds N] [--start S] [--seconds S] [--trace] [--twice] [--bug NAME, with the feature bugs]",
    seconds: 60,
    run: simulation::run,
};

pub use replacement::replace_all_managers;
