//! A deterministic simulator of one volume with a standby, in steps of 100 ms of virtual time.
//!
//! It runs the real protocol of `cluster-fencing`. The hosts, their clocks and disks, the network and Raft are
//! models. A database writes in every step in which its container runs and is not frozen, and an operator
//! hands the volume over, forces takeovers and replaces the standby at random.

use cluster_seeds::Simulator;

mod availability;
mod faults;
mod host;
mod managers;
mod network;
mod safety;
mod world;

/// A point or a span of virtual time, in steps.
type Tick = u64;

const TICKS_PER_SECOND: Tick = 10;

/// The standby simulator.
pub const SIMULATOR: Simulator = Simulator {
    name: env!("CARGO_PKG_NAME"),
    usage: "[--seeds N] [--start S] [--minutes M] [--trace] [--bug NAME, with the feature bugs]",
    seconds: 10 * 60,
    run: |seed, config| world::World::new(seed, config).run(),
};
