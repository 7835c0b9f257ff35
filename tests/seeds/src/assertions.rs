//! Assertions for a simulator's tests: no invariant is violated, every fault class occurs, and runs
//! are deterministic.

#![expect(clippy::print_stdout, reason = "the table is part of the test's output")]

use std::collections::{BTreeMap, BTreeSet};

use crate::many::{for_each_parallel, run_seeds};
use crate::{Config, Simulator};

impl Simulator {
    /// Runs `seeds` seeds of `seconds` virtual seconds each. Panics if an invariant is violated or
    /// a fault class never takes effect.
    pub fn assert_invariants(&self, seeds: u64, seconds: u64) {
        let table = run_seeds(1..seeds + 1, |seed| (self.run)(seed, Config { seconds, aloud: false }));
        println!("{table}");
        let failed: Vec<String> = table.failed.iter().map(ToString::to_string).collect();
        assert!(failed.is_empty(), "{}\n\n{} of {seeds} seeds violated an invariant", failed.join("\n\n"), failed.len());
        assert!(table.unfired_faults().is_empty(), "never fired: {:?}", table.unfired_faults());
    }

    /// Runs `seeds` seeds twice each: in sequence on this thread, and concurrently on new threads.
    /// Panics unless each seed produces the same trace both times, and a different trace from all
    /// other seeds.
    pub fn assert_deterministic(&self, seeds: u64, seconds: u64) {
        let live = |seed| (self.run)(seed, Config { seconds, aloud: false }).trace.hash();
        let hashes: BTreeMap<u64, u64> = (1..=seeds).map(|seed| (seed, live(seed))).collect();
        assert_eq!(hashes.values().collect::<BTreeSet<_>>().len(), hashes.len(), "two seeds produced the same trace: {hashes:?}");
        for_each_parallel(hashes.into_iter(), |(seed, hash)| {
            assert_eq!(hash, live(seed), "seed {seed} produced a different trace on the second run");
        });
    }
}
