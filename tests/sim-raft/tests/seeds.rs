//! Runs the Raft simulator on a few seeds, checks that it is deterministic, and checks that it
//! finds the bugs planted in the log.
//!
//! `tests/run sims` runs these tests with optimizations and the `bugs` feature. Use the simulator's
//! binary to run more seeds.

#![cfg(feature = "bugs")]

use cluster_sim_raft::{SIMULATOR, replace_all_managers};
use cluster_types::bug::Bug;

/// The planted bugs that these seeds do not find. Any other miss fails the test.
const KNOWN_MISSES: &[(Bug, &str)] = &[(
    Bug::ReadNotSynced,
    "a process must be killed with unsynced writes and then lose power before its next sync, which takes longer runs; \
     a unit test in manager/raft/src/log/tests.rs covers the rule",
)];

#[test]
fn invariants_hold_and_every_fault_is_injected() {
    SIMULATOR.assert_invariants(20, 30);
}

#[test]
fn the_same_seed_gives_the_same_run() {
    SIMULATOR.assert_deterministic(3, 20);
}

#[test]
fn planted_bugs_are_found() {
    SIMULATOR.assert_finds_bugs(Bug::LOG, 10, 40, KNOWN_MISSES);
}

#[test]
fn the_group_outlives_its_original_managers_despite_second_failures() {
    let failures: u64 = (0..20).map(|seed| replace_all_managers(seed).unwrap_or_else(|error| panic!("seed {seed}: {error}"))).sum();
    assert!(failures >= 100, "only {failures} second failures");
}
