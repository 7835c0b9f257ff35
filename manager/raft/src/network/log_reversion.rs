//! Detects followers that have lost acknowledged entries, for example because their disk was rolled
//! back or their directory was restored from a backup.
//!
//! The leader cannot repair such a follower, because the follower may also have forgotten its
//! votes. openraft would treat the follower's response as a bug in the leader, so we report the
//! follower as unreachable instead. The follower stays excluded until it is removed and joins
//! again, and the leader continues with the other managers.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use openraft::raft::{StreamAppendError, StreamAppendResult};

use crate::types::TypeConfig;

/// Tracks the highest index that each follower has acknowledged to this leader. Clones share the
/// state.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReversionDetector {
    followers: Arc<Mutex<HashMap<u64, Follower>>>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Follower {
    term: u64,
    index: Option<u64>,
}

/// A follower no longer has entries that it acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("it has lost acknowledged entries: remove this manager, empty its state directory and join it again")]
pub(crate) struct LogReverted;

impl ReversionDetector {
    /// Records that this manager is sending as the leader of `term`. Acknowledgments from earlier
    /// terms are discarded, because those entries may legitimately have been truncated since.
    pub(crate) fn set_term(&self, target: u64, term: u64) {
        let mut followers = self.followers.lock().unwrap_or_else(PoisonError::into_inner);
        let follower = followers.entry(target).or_default();
        if follower.term < term {
            *follower = Follower { term, index: None };
        }
    }

    /// Records a follower's response.
    ///
    /// # Errors
    /// Fails if the follower reports a conflict at an index that it has acknowledged.
    pub(crate) fn check(&self, target: u64, answer: &StreamAppendResult<TypeConfig>) -> Result<(), LogReverted> {
        let mut followers = self.followers.lock().unwrap_or_else(PoisonError::into_inner);
        let follower = followers.entry(target).or_default();
        match answer {
            Ok(matched) => follower.index = follower.index.max(matched.map(|id| id.index)),
            Err(StreamAppendError::Conflict(lacking)) if Some(lacking.index) <= follower.index => return Err(LogReverted),
            Err(StreamAppendError::Conflict(_) | StreamAppendError::HigherVote(_)) => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use openraft::impls::leader_id_adv::LeaderId;

    use super::*;
    use crate::types::LogId;

    fn id(index: u64) -> LogId {
        LogId::new(LeaderId { term: 1, node_id: 1 }, index)
    }

    #[test]
    fn only_losing_entries_acknowledged_in_the_same_term_is_a_reversion() {
        let matched = ReversionDetector::default();
        matched.set_term(2, 1);
        let lacks = |index| Err(StreamAppendError::Conflict(id(index)));
        assert_eq!(matched.check(2, &lacks(5)), Ok(()), "the leader is searching for where the logs diverge");
        assert_eq!(matched.check(2, &Ok(Some(id(5)))), Ok(()));
        assert_eq!(matched.check(2, &lacks(6)), Ok(()));
        assert_eq!(matched.check(2, &lacks(5)), Err(LogReverted));
        assert_eq!(matched.check(3, &lacks(5)), Ok(()), "another follower");
        matched.set_term(2, 2);
        assert_eq!(matched.check(2, &lacks(5)), Ok(()), "another term");
    }
}
