//! Runs the standby simulator on many seeds, checks that it is deterministic, and checks that each planted bug
//! violates the invariant that it should.
//!
//! `tests/run sims` runs these tests with optimizations and the `bugs` feature.

#![cfg(feature = "bugs")]

use cluster_sim_standby::SIMULATOR;
use cluster_types::bug::Bug;

const SEEDS: u64 = 2_000;
/// Some bugs need four faults in the right order, and occur in one of a few thousand seeds.
const SEEDS_PER_BUG: u64 = 20_000;

#[test]
fn there_is_never_a_second_writer_and_either_lease_is_enough() {
    SIMULATOR.assert_invariants(SEEDS, SIMULATOR.seconds);
}

#[test]
fn the_same_seed_gives_the_same_run() {
    SIMULATOR.assert_deterministic(8, SIMULATOR.seconds);
}

#[test]
fn planted_bugs_are_found() {
    let cases = [
        (Bug::LeadershipUnconfirmed, "writers"),
        (Bug::NewLeaderForgetsGrants, "writers"),
        (Bug::LeaderGrantUncounted, "writers"),
        (Bug::LeaderGrantsWhenRevoked, "convergence"),
        (Bug::FormerOwnerLeased, "writers"),
        (Bug::StandbyForgetsGrants, "writers"),
        (Bug::StandbyGrantUncounted, "writers"),
        (Bug::StandbyGrantsWhenRevoked, "writers"),
        (Bug::FirstSnapshotUncounted, "writers"),
        (Bug::OutdatedReportTrusted, "writers"),
        (Bug::LeaseStartsOnArrival, "writers"),
        (Bug::LeaseSurvivesReboot, "writers"),
        (Bug::DriftIgnored, "writers"),
        (Bug::StepUnconditional, "writers"),
        (Bug::FormerCopyCounts, "copy"),
        (Bug::FinalSnapshotTooEarly, "loss"),
        (Bug::FormerFinalSnapshot, "loss"),
        (Bug::LagUnlimited, "loss"),
        (Bug::CatchUpUnconfirmed, "loss"),
        (Bug::LagNeverMarked, "leader lease"),
        (Bug::SuspendedOwnerReplaced, "writers"),
    ];
    assert_eq!(cases.map(|(bug, _)| bug), Bug::STANDBY);
    SIMULATOR.assert_bugs_violate(&cases, SEEDS_PER_BUG);
}
