//! A deterministic simulator of one release of a site, in steps of 100 ms of virtual time.
//!
//! It runs the real passes with their judge, the real state machine, the real network view and the routers' real
//! counters. The programs, their hosts, the clients and the transport of questions are models. Each seed deploys a
//! version that is good or has one defect, and adds faults that are not the version's doing. The judge must undo
//! the release if and only if it has a defect.

use cluster_seeds::Simulator;

mod faults;
mod hosts;
mod leader;
mod program;
mod scenario;
mod traffic;
mod world;

/// The release simulator.
pub const SIMULATOR: Simulator = Simulator {
    name: env!("CARGO_PKG_NAME"),
    usage: "[--seeds N] [--start S] [--trace] [--bug NAME, with the feature bugs]",
    seconds: 15 * 60,
    run: |seed, config| world::World::new(seed, config).run(),
};
