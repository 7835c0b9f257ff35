//! Invariant: an acknowledged request is stored on a quorum and is never lost. This relies on one
//! leader per term and one entry per index, which are checked too.

use std::collections::BTreeMap;

use cluster_types::RequestId;

use super::CheckResult;

/// The log as it was first committed.
#[derive(Default)]
pub(super) struct Acknowledged {
    begins: u64,
    entries: Vec<(u64, Option<RequestId>)>,
    elected: BTreeMap<u64, usize>,
}

impl Acknowledged {
    pub(super) fn begin(&mut self, index: u64) {
        self.begins = index;
    }

    pub(super) fn elected(&mut self, manager: usize, term: u64) -> CheckResult {
        match self.elected.insert(term, manager) {
            Some(other) if other != manager => Err(format!("managers {other} and {manager} were both leaders in term {term}")),
            Some(_) | None => Ok(()),
        }
    }

    /// Records an applied entry. Returns whether this manager is the first to apply it.
    pub(super) fn applied(&mut self, manager: usize, index: u64, term: u64, request: Option<RequestId>) -> Result<bool, String> {
        let place = usize::try_from(index - self.begins - 1).unwrap_or(usize::MAX);
        match self.entries.get(place) {
            Some(known) if *known == (term, request) => Ok(false),
            Some((known, _)) => {
                Err(format!("manager {manager} applied an entry of term {term} at index {index}, which previously had term {known}"))
            }
            None if place == self.entries.len() => {
                self.entries.push((term, request));
                Ok(true)
            }
            None => Err(format!(
                "manager {manager} applied index {index} before any manager applied {}",
                self.begins + self.entries.len() as u64 + 1
            )),
        }
    }

    pub(super) fn acknowledged(&self, index: u64, key: RequestId) -> CheckResult {
        let place = usize::try_from(index - self.begins - 1).unwrap_or(usize::MAX);
        match self.entries.get(place) {
            Some((_, Some(request))) if *request == key => Ok(()),
            other => Err(format!("a client was told that its request {key} is at index {index}, which holds {other:?}")),
        }
    }
}
