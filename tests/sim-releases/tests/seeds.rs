//! Runs the release simulator on many seeds, checks that it is deterministic, and checks that each planted bug
//! violates the invariant that it should.
//!
//! `tests/run sims` runs these tests with optimizations and the `bugs` feature.

#![cfg(feature = "bugs")]

use cluster_sim_releases::SIMULATOR;
use cluster_types::bug::Bug;

const SEEDS: u64 = 400;
const SEEDS_PER_BUG: u64 = 2_000;

#[test]
fn a_release_is_undone_if_and_only_if_it_is_broken() {
    SIMULATOR.assert_invariants(SEEDS, SIMULATOR.seconds);
}

#[test]
fn the_same_seed_gives_the_same_run() {
    SIMULATOR.assert_deterministic(8, SIMULATOR.seconds);
}

#[test]
fn planted_bugs_are_found() {
    let cases = [
        (Bug::AnswerIgnored, "lost requests"),
        (Bug::ProbationSkipped, "wrong success"),
        (Bug::FailingPathIgnored, "wrong success"),
        (Bug::HostFaultBlamed, "wrong undo"),
        (Bug::OutageBlamed, "wrong undo"),
        (Bug::EarlierFailuresIgnored, "wrong undo"),
        (Bug::WrittenDataIgnored, "data"),
        (Bug::WitnessSkipped, "wrong undo"),
    ];
    assert_eq!(cases.map(|(bug, _)| bug), Bug::RELEASE);
    SIMULATOR.assert_bugs_violate(&cases, SEEDS_PER_BUG);
}
