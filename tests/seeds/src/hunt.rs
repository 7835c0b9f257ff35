//! Checks that a simulator finds the planted bugs within a fixed number of seeds. Otherwise its
//! passing runs would prove little.

#![expect(clippy::print_stdout, reason = "the results are part of the test's output")]

use std::sync::{Mutex, PoisonError};

use cluster_types::bug::{Bug, plant};

use crate::many::for_each_parallel;
use crate::{Config, Simulator};

/// Returns the bug with this name.
pub(crate) fn bug(name: &str) -> Option<Bug> {
    Bug::ALL.iter().chain(Bug::LOG).chain(Bug::STANDBY).chain(Bug::RELEASE).copied().find(|bug| format!("{bug:?}") == name)
}

impl Simulator {
    /// Panics unless each of `bugs` is found within `seeds` seeds of `seconds` virtual seconds each.
    /// The bugs in `known_misses`, each listed with the reason, are not searched for.
    ///
    /// The result does not depend on timing or the number of threads, because each search runs its
    /// seeds in order on one thread, in virtual time.
    pub fn assert_finds_bugs(&self, bugs: &[Bug], seeds: u64, seconds: u64, known_misses: &[(Bug, &str)]) {
        known_misses.iter().for_each(|(bug, reason)| println!("{bug:?}: known miss: {reason}"));
        let expected = bugs.iter().filter(|bug| known_misses.iter().all(|(known, _)| known != *bug));
        let missed = Mutex::new(Vec::new());
        for_each_parallel(expected, |bug| match self.find(*bug, None, seeds, Config { seconds, aloud: false }) {
            Some(found) => println!("{bug:?}: {found}"),
            None => missed.lock().unwrap_or_else(PoisonError::into_inner).push(bug),
        });
        let mut missed = missed.into_inner().unwrap_or_else(PoisonError::into_inner);
        missed.sort();
        assert!(
            missed.is_empty(),
            "not found within {seeds} seeds: {missed:?}; improve the simulator, or add them to KNOWN_MISSES with a reason"
        );
    }

    /// Panics unless each bug violates the invariant that is listed with it, within `seeds` seeds.
    pub fn assert_bugs_violate(&self, cases: &[(Bug, &str)], seeds: u64) {
        for_each_parallel(cases.iter(), |(bug, invariant)| {
            let found = self.find(*bug, Some(invariant), seeds, Config { seconds: self.seconds, aloud: false });
            assert!(found.is_some(), "{bug:?} does not violate {invariant} within {seeds} seeds");
            println!("{bug:?}: {}", found.unwrap_or_default());
        });
    }

    /// Describes the first seed that has a violation with `bug` planted and none without it.
    fn find(&self, bug: Bug, invariant: Option<&str>, seeds: u64, config: Config) -> Option<String> {
        (1..=seeds).find_map(|seed| {
            plant(Some(bug));
            let report = (self.run)(seed, config);
            plant(None);
            let violation = report.violation.filter(|violation| invariant.is_none_or(|name| name == violation.invariant))?;
            (self.run)(seed, config).violation.is_none().then(|| format!("seed {seed}, {}, {violation}", report.end))
        })
    }
}
