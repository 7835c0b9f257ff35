//! A deterministic simulator of whole clusters, in one thread and in virtual time.
//!
//! It runs the real state machine, planning code and task state machine. Around them are simulated
//! managers, agents, clients, networks and disks that fail at random. The same seed always produces
//! the same run.
//!
//! [`SIMULATOR`] injects faults for a while, then stops, after which the cluster must converge. The
//! invariants in `src/invariants` are checked after every step. The I/O layers of
//! `cluster-manager`, `cluster-raft` and `cluster-agent` depend on real time and sockets, so they
//! are modeled step by step, but the logic that they call is the real code. No containers or
//! processes are started.
//!
//! [`play`] runs the readable scenarios in `scripts/`, without faults or randomness.

use cluster_seeds::Simulator;

mod client;
mod clock;
mod context;
mod event;
mod fact;
mod fault;
mod host;
mod inbox;
mod invariants;
mod leader;
mod link;
mod manager;
mod queue;
mod relay;
mod script;
mod world;

pub use script::play;

/// The cluster simulator.
pub const SIMULATOR: Simulator = Simulator {
    name: env!("CARGO_PKG_NAME"),
    usage: "[--seeds N] [--start S] [--minutes M] [--trace] [--bug NAME, with the feature bugs]",
    seconds: 8 * 60,
    run: |seed, config| world::World::new(seed, config).run(),
};

/// The same simulated cluster with one lasting fault or none, which checks the notifications.
pub const ALERT_SIMULATOR: Simulator = Simulator { name: "cluster-sim-alerts", seconds: 60, run: world::incidents::run, ..SIMULATOR };

/// A small simulated cluster with two databases and an operator, which checks that no data is lost.
pub const DATA_SIMULATOR: Simulator = Simulator { name: "cluster-sim-data", seconds: 3 * 60, run: world::data::run, ..SIMULATOR };

/// A simulated application with clients, which checks that the diagnosis agrees with what they experience.
pub const OUTAGE_SIMULATOR: Simulator = Simulator { name: "cluster-sim-outages", seconds: 6 * 60, run: world::outages::run, ..SIMULATOR };
