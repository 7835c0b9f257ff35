//! Decides whether the node was removed from the cluster. A single rejection is not enough, because
//! accepting the removal stops every container. A follower that redirects the node to the leader
//! counts as agreeing with the leader.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// The minimum number of rejections.
const MIN_REJECTIONS: u32 = 3;
/// How long the rejections must persist if every manager agrees.
const CONFIRMATION_PERIOD_ALL_MANAGERS: Duration = Duration::from_secs(2);
/// How long the rejections must persist if some managers do not respond.
const CONFIRMATION_PERIOD_SOME_MANAGERS: Duration = Duration::from_secs(30);

/// Tracks consecutive responses that report the node as removed, with no session opened in between.
#[derive(Debug, Default)]
pub(crate) struct RemovalDetector {
    since: Option<Instant>,
    times: u32,
    by: BTreeSet<String>,
}

impl RemovalDetector {
    /// Records that a manager rejected the node as removed. Returns whether the removal is now
    /// confirmed.
    pub(super) fn record_rejection<'a>(&mut self, manager: &str, mut managers: impl Iterator<Item = &'a String>, now: Instant) -> bool {
        let since = *self.since.get_or_insert(now);
        self.times += 1;
        self.by.insert(manager.to_owned());
        let enough = if managers.all(|manager| self.by.contains(manager)) {
            CONFIRMATION_PERIOD_ALL_MANAGERS
        } else {
            CONFIRMATION_PERIOD_SOME_MANAGERS
        };
        self.times >= MIN_REJECTIONS && now.duration_since(since) >= enough
    }

    /// Records that a manager redirected the node to the leader, which counts as agreeing with the
    /// leader.
    pub(super) fn record_redirect(&mut self, manager: &str) {
        if self.since.is_some() {
            self.by.insert(manager.to_owned());
        }
    }

    /// Discards the recorded rejections because a manager accepted the node.
    pub(super) fn reset(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_requires_rejection_by_all_managers_or_for_a_long_period() {
        let managers = ["a".to_owned(), "b".to_owned()];
        let (mut removal, start) = (RemovalDetector::default(), Instant::now());
        let second = |number| start + Duration::from_secs(number);
        assert!(!removal.record_rejection("a", managers.iter(), second(0)));
        assert!(!removal.record_rejection("a", managers.iter(), second(1)));
        assert!(!removal.record_rejection("a", managers.iter(), second(9)), "one manager of two may lag behind");
        assert!(removal.record_rejection("b", managers.iter(), second(10)));
        removal.reset();
        removal.record_redirect("a");
        assert!(!removal.record_rejection("b", managers.iter(), second(11)));
        assert!(!removal.record_rejection("b", managers.iter(), second(40)));
        assert!(removal.record_rejection("b", managers.iter(), second(41)));
    }

    #[test]
    fn the_leaders_rejection_is_enough_when_all_others_redirect_to_it() {
        let managers = ["a".to_owned(), "b".to_owned()];
        let (mut removal, start) = (RemovalDetector::default(), Instant::now());
        for second in 0..3 {
            assert!(!removal.record_rejection("a", managers.iter(), start + Duration::from_secs(second)));
        }
        removal.record_redirect("b");
        assert!(removal.record_rejection("a", managers.iter(), start + Duration::from_secs(3)));
    }
}
