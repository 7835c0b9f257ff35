//! Decides whether the node was removed from the cluster. A single rejection is not enough, because
//! accepting the removal stops every container. A follower that redirects the node to the leader
//! counts as agreeing with the leader.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// The minimum number of rejections.
const TIMES: u32 = 3;
/// How long the rejections must persist if every manager agrees.
const BY_ALL: Duration = Duration::from_secs(2);
/// How long the rejections must persist if some managers do not respond.
const BY_SOME: Duration = Duration::from_secs(30);

/// Tracks consecutive responses that report the node as removed, with no session opened in between.
#[derive(Debug, Default)]
pub(crate) struct Removal {
    since: Option<Instant>,
    times: u32,
    by: BTreeSet<String>,
}

impl Removal {
    /// Records that a manager rejected the node as removed. Returns whether the removal is now
    /// confirmed.
    pub(super) fn said<'a>(&mut self, manager: &str, mut managers: impl Iterator<Item = &'a String>, now: Instant) -> bool {
        let since = *self.since.get_or_insert(now);
        self.times += 1;
        self.by.insert(manager.to_owned());
        let enough = if managers.all(|manager| self.by.contains(manager)) { BY_ALL } else { BY_SOME };
        self.times >= TIMES && now.duration_since(since) >= enough
    }

    /// Records that a manager redirected the node to the leader, which counts as agreeing with the
    /// leader.
    pub(super) fn deferred(&mut self, manager: &str) {
        if self.since.is_some() {
            self.by.insert(manager.to_owned());
        }
    }

    /// Discards the recorded rejections because a manager accepted the node.
    pub(super) fn denied(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_takes_all_managers_or_a_long_time() {
        let managers = ["a".to_owned(), "b".to_owned()];
        let (mut removal, start) = (Removal::default(), Instant::now());
        let second = |number| start + Duration::from_secs(number);
        assert!(!removal.said("a", managers.iter(), second(0)));
        assert!(!removal.said("a", managers.iter(), second(1)));
        assert!(!removal.said("a", managers.iter(), second(9)), "one manager of two may lag behind");
        assert!(removal.said("b", managers.iter(), second(10)));
        removal.denied();
        removal.deferred("a");
        assert!(!removal.said("b", managers.iter(), second(11)));
        assert!(!removal.said("b", managers.iter(), second(40)));
        assert!(removal.said("b", managers.iter(), second(41)));
    }

    #[test]
    fn the_leaders_word_is_enough_when_all_others_leave_it_to_it() {
        let managers = ["a".to_owned(), "b".to_owned()];
        let (mut removal, start) = (Removal::default(), Instant::now());
        for second in 0..3 {
            assert!(!removal.said("a", managers.iter(), start + Duration::from_secs(second)));
        }
        removal.deferred("b");
        assert!(removal.said("a", managers.iter(), start + Duration::from_secs(3)));
    }
}
