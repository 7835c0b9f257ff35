//! Invariant: all managers have the same state at the same index. Only some indexes are compared,
//! because hashing scans the whole state.

use std::collections::BTreeMap;

use cluster_state::State;

use super::CheckResult;

/// The distance between the indexes that are compared.
const SAMPLE_INTERVAL: u64 = 512;

/// The first hash recorded for each sampled index.
#[derive(Default)]
pub(super) struct Replicas(BTreeMap<u64, u64>);

impl Replicas {
    pub(super) fn sample(&mut self, index: u64, state: &State) -> CheckResult {
        if index.is_multiple_of(SAMPLE_INTERVAL) { self.compare(index, state) } else { Ok(()) }
    }

    pub(super) fn compare(&mut self, index: u64, state: &State) -> CheckResult {
        let hash = state.hash();
        let first = *self.0.entry(index).or_insert(hash);
        if first == hash {
            Ok(())
        } else {
            Err(format!("at {index} the state's hash is {hash:016x} on one manager, {first:016x} on another"))
        }
    }
}
