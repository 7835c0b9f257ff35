//! Runs the cluster simulator on many seeds, checks that it is deterministic, and checks that it
//! finds the planted bugs within a fixed number of seeds.
//!
//! `tests/run sims` runs these tests with optimizations and the `bugs` feature. No bug is active
//! until a test plants it.

#![cfg(feature = "bugs")]

use cluster_sim::{ALERT_SIMULATOR, DATA_SIMULATOR, OUTAGE_SIMULATOR, SIMULATOR};
use cluster_types::bug::Bug;

/// The default number of seeds. Each has 3 virtual minutes of faults (the command's default is 8),
/// followed by the time to converge.
const SEEDS: u64 = 300;

/// The planted bugs that these seeds do not find. Any other miss fails the test.
const KNOWN_MISSES: &[(Bug, &str)] =
    &[(Bug::NodeBelieved, "a node must push a manifest that a user pushed before, which is rare among the simulated operations")];

/// The planted bugs that the data simulator needs more seeds for.
const RARE_DATA_BUGS: &[(Bug, &str)] = &[
    (Bug::NewVolumeUnrecorded, "a disk must be lost between a volume's first write and the next inventory"),
    (Bug::CopyDeletedByName, "a disk must be mounted again before a stale copy is deleted"),
    (Bug::MoveSourceUnchecked, "a disk must be mounted again during a move"),
    (Bug::BackupSourceUnchecked, "a backup must start between the mount of a disk and the next inventory"),
    (Bug::ReconnectUnnoticed, "a host without listed volumes must reboot quickly, and with another disk"),
];

#[test]
fn whole_clusters_survive_their_faults() {
    let seeds = std::env::var("CLUSTER_SIM_SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(SEEDS);
    SIMULATOR.assert_invariants(seeds, 3 * 60);
}

#[test]
fn a_lasting_fault_and_its_repair_each_send_one_message() {
    ALERT_SIMULATOR.assert_invariants(100, ALERT_SIMULATOR.seconds);
}

#[test]
fn no_sequence_of_commands_loses_data() {
    DATA_SIMULATOR.assert_invariants(100, DATA_SIMULATOR.seconds);
}

#[test]
fn the_same_seed_gives_the_same_run() {
    SIMULATOR.assert_deterministic(4, 60);
    DATA_SIMULATOR.assert_deterministic(2, 60);
}

#[test]
fn planted_bugs_are_found() {
    let general: Vec<Bug> = Bug::ALL.iter().copied().filter(|bug| !Bug::DATA.contains(bug) && !Bug::OUTAGE.contains(bug)).collect();
    SIMULATOR.assert_finds_bugs(&general, 25, 3 * 60, KNOWN_MISSES);
}

#[test]
fn planted_losses_of_data_are_found() {
    DATA_SIMULATOR.assert_finds_bugs(Bug::DATA, 25, DATA_SIMULATOR.seconds, RARE_DATA_BUGS);
}

#[test]
fn the_diagnosis_agrees_with_the_clients() {
    OUTAGE_SIMULATOR.assert_invariants(60, OUTAGE_SIMULATOR.seconds);
}

#[test]
fn planted_errors_of_the_diagnosis_are_found() {
    let cases = [
        (Bug::LostNodeIgnored, "agreement"),
        (Bug::WaitUnlimited, "reporting"),
        (Bug::ErrorsKept, "reporting"),
        (Bug::CausesDiffer, "agreement"),
        (Bug::CompletionForgotten, "convergence"),
    ];
    assert_eq!(cases.map(|(bug, _)| bug), Bug::OUTAGE);
    OUTAGE_SIMULATOR.assert_bugs_violate(&cases, 60);
}
