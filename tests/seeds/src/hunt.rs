//! Checks that a simulator finds most planted bugs within a fixed number of seeds. Otherwise its
//! passing runs would prove little.

#![expect(clippy::print_stdout, reason = "the results are part of the test's output")]

use std::sync::{Mutex, PoisonError};

use cluster_types::bug::{Bug, plant};

use crate::many::for_each_parallel;
use crate::{Config, Simulator};

/// Returns the bug with this name.
pub(crate) fn bug(name: &str) -> Option<Bug> {
    Bug::ALL.iter().chain(Bug::LOG).copied().find(|bug| format!("{bug:?}") == name)
}

impl Simulator {
    /// Panics unless at least `least` of `bugs` are found within `seeds` seeds of `seconds` virtual
    /// seconds each.
    pub fn assert_finds_bugs(&self, bugs: &[Bug], seeds: u64, seconds: u64, least: usize) {
        let missed = Mutex::new(Vec::new());
        for_each_parallel(bugs.iter(), |bug| match self.find(*bug, seeds, Config { seconds, aloud: false }) {
            Some(found) => println!("{bug:?}: {found}"),
            None => missed.lock().unwrap_or_else(PoisonError::into_inner).push(bug),
        });
        let missed = missed.into_inner().unwrap_or_default();
        println!("not found within {seeds} seeds: {missed:?}");
        let found = bugs.len() - missed.len();
        assert!(found >= least, "{found} of {} bugs were found within {seeds} seeds; missed: {missed:?}", bugs.len());
    }

    /// Describes the first seed that has a violation with `bug` planted and none without it.
    fn find(&self, bug: Bug, seeds: u64, config: Config) -> Option<String> {
        (1..=seeds).find_map(|seed| {
            plant(Some(bug));
            let report = (self.run)(seed, config);
            plant(None);
            let violation = report.violation?;
            (self.run)(seed, config).violation.is_none().then(|| format!("seed {seed}, {}, {violation}", report.end))
        })
    }
}
