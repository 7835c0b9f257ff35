//! Invariant: a leader does not plan again until the outcome of its last plan is known
//! (docs/decisions/0007). Otherwise the earlier plan could still be applied, and its work would be
//! done twice.

use std::collections::BTreeMap;

use super::CheckResult;

/// The last plan of each term: the index of the state that it was based on, and the index of its
/// last entry.
#[derive(Default)]
pub(super) struct Plans(BTreeMap<u64, (u64, u64)>);

impl Plans {
    /// Records a plan that is based on the state at `seen` and ends with the entry `last`.
    pub(super) fn proposed(&mut self, term: u64, seen: u64, last: u64) -> CheckResult {
        let (_, before) = self.0.insert(term, (seen, last)).unwrap_or_default();
        if before > seen {
            return Err(format!("the leader of term {term} planned from the state at {seen} while its plan up to {before} was pending"));
        }
        Ok(())
    }

    /// Returns the index of the state on which the term's current plan is based.
    pub(super) fn seen(&self, term: u64) -> u64 {
        self.0.get(&term).map_or(u64::MAX, |(seen, _)| *seen)
    }
}
