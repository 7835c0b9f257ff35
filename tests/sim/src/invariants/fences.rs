//! Invariant: an agent never accepts assignments from a leader older than the one in its saved
//! fence.

use std::collections::BTreeMap;

use cluster_task::Fence;
use cluster_types::SessionStamp;

use super::CheckResult;

/// The newest fence that each host has saved to disk.
#[derive(Default)]
pub(super) struct Fences(BTreeMap<usize, Fence>);

impl Fences {
    pub(super) fn saved(&mut self, host: usize, fence: Fence) {
        let known = self.0.entry(host).or_default();
        *known = fence.max(*known);
    }

    pub(super) fn check_stamp(&self, host: usize, stamp: SessionStamp) -> CheckResult {
        let told = Fence { incarnation: stamp.incarnation, term: stamp.term };
        match self.0.get(&host) {
            Some(known) if told < *known => {
                Err(format!("host {host} accepted the leader of term {} after the leader of term {}", told.term, known.term))
            }
            Some(_) | None => Ok(()),
        }
    }

    pub(super) fn forget(&mut self, host: usize) {
        self.0.remove(&host);
    }
}
