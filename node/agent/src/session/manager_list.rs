//! The list of manager addresses, the order in which the agent tries them, and the backoff between
//! failed attempts.

use std::time::Duration;

use rand::Rng as _;
use rand::seq::SliceRandom as _;

const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
const INITIAL_OPEN_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The number of redirects that are followed without delay. After that the normal backoff applies,
/// because two managers may each redirect to the other.
const MAX_IMMEDIATE_REDIRECTS: u32 = 3;

/// The known manager addresses: the configured ones, those received from a manager, and the target
/// of the last redirect.
#[derive(Debug)]
pub(crate) struct ManagerList {
    given: Vec<String>,
    told: Vec<String>,
    /// The addresses left to try in this round, in reverse order.
    order: Vec<String>,
    leader: Option<String>,
    /// The manager of the most recent session. It is tried after the other current managers,
    /// because the session may have ended when its host went down, and an attempt would then only
    /// time out.
    broken: Option<String>,
    redirects: u32,
    failures: u32,
    /// The number of rounds started since the last session.
    rounds: u32,
}

impl ManagerList {
    pub(crate) fn new(given: Vec<String>, told: Vec<String>) -> Self {
        Self { given, told, order: Vec::new(), leader: None, broken: None, redirects: 0, failures: 0, rounds: 0 }
    }

    /// Returns the next address to try: the target of the last redirect, or else each manager in
    /// random order. Returns `None` if no address is known.
    pub(crate) fn next(&mut self) -> Option<String> {
        if let Some(leader) = self.leader.take() {
            // Do not try the leader again in this round. The manager that redirected to it may not
            // have noticed yet that it is down.
            self.order.retain(|manager| *manager != leader);
            return Some(leader);
        }
        if self.order.is_empty() {
            self.rounds += 1;
            self.order = [self.told.as_slice(), &self.given].concat();
            self.order.sort_unstable();
            self.order.dedup();
            self.order.shuffle(&mut rand::rng());
            // Addresses are popped from the end, so those that sort first are tried last. Addresses
            // that appear only in the configuration are tried last, because they may no longer
            // exist and would then cause a timeout in every round.
            self.order.sort_by_key(|manager| (self.told.contains(manager), Some(manager) != self.broken.as_ref()));
        }
        self.order.pop()
    }

    /// Returns the most recently received manager addresses, or the configured ones if none were
    /// received.
    pub(crate) fn managers(&self) -> impl Iterator<Item = &String> {
        if self.told.is_empty() { self.given.iter() } else { self.told.iter() }
    }

    /// Replaces the received addresses with a new list from a manager.
    pub(crate) fn update(&mut self, managers: &[String]) {
        if !managers.is_empty() {
            self.told = managers.to_vec();
            self.order.clear();
        }
    }

    /// Records a redirect to the leader.
    pub(crate) fn redirected(&mut self, leader: String) {
        self.leader = Some(leader);
    }

    /// Records that a session with `manager` is open. When it ends, the other managers are tried
    /// first, because they can redirect to the new leader.
    pub(crate) fn succeeded(&mut self, manager: &str) {
        (self.redirects, self.failures, self.rounds) = (0, 0, 0);
        self.order.clear();
        self.broken = Some(manager.to_owned());
    }

    /// Returns the timeout for opening a session with `manager`.
    ///
    /// The timeout is short in the first round, because an attempt to reach a partitioned host
    /// hangs instead of failing. It grows in later rounds to allow for overloaded managers. The
    /// manager of the previous session gets a shorter timeout, because it may have failed while
    /// other managers still redirect to it.
    pub(crate) fn open_timeout(&self, manager: &str) -> Duration {
        let first = if self.broken.as_deref() == Some(manager) { INITIAL_OPEN_TIMEOUT / 3 } else { INITIAL_OPEN_TIMEOUT };
        first * (1 << self.rounds.saturating_sub(1).min(3))
    }

    /// Returns the delay before the next attempt. It doubles with each failure and has jitter, so
    /// that many agents do not reconnect at the same moment.
    pub(crate) fn next_backoff(&mut self) -> Duration {
        if self.leader.is_some() && self.redirects < MAX_IMMEDIATE_REDIRECTS {
            self.redirects += 1;
            return Duration::ZERO;
        }
        let pause = INITIAL_BACKOFF.saturating_mul(1 << self.failures.min(10)).min(MAX_BACKOFF);
        self.failures += 1;
        self.redirects = 0;
        pause.mul_f64(rand::rng().random_range(0.5..1.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manager_list() -> ManagerList {
        ManagerList::new(vec!["a".to_owned(), "b".to_owned()], vec!["b".to_owned(), "c".to_owned()])
    }

    #[test]
    fn every_manager_is_tried_once_per_round() {
        let mut list = manager_list();
        for _ in 0..5 {
            let mut round: Vec<String> = (0..3).filter_map(|_| list.next()).collect();
            round.sort_unstable();
            assert_eq!(round, ["a", "b", "c"]);
        }
        assert_eq!(ManagerList::new(Vec::new(), Vec::new()).next(), None);
    }

    #[test]
    fn only_the_first_few_leader_redirects_skip_the_backoff() {
        let mut list = manager_list();
        let mut waits = Vec::new();
        for _ in 0..4 {
            list.redirected("leader".to_owned());
            waits.push(list.next_backoff());
            assert_eq!(list.next().as_deref(), Some("leader"));
        }
        assert_eq!(waits[..3], [Duration::ZERO; 3]);
        assert!(waits[3] > Duration::ZERO);
    }

    #[test]
    fn backoff_grows_to_a_limit_and_resets_after_a_session() {
        let mut list = manager_list();
        let pauses: Vec<Duration> = (0..20).map(|_| list.next_backoff()).collect();
        assert!(pauses[0] <= INITIAL_BACKOFF && pauses.iter().all(|pause| *pause <= MAX_BACKOFF));
        assert!(pauses[19] >= MAX_BACKOFF / 2);
        list.succeeded("a");
        assert!(list.open_timeout("a") < list.open_timeout("b"));
        assert!(list.next_backoff() <= INITIAL_BACKOFF);
    }

    #[test]
    fn the_open_timeout_grows_from_round_to_round_to_a_limit() {
        let mut list = manager_list();
        let mut round = || (0..3).map(|_| list.next().map(|manager| list.open_timeout(&manager)).unwrap()).max().unwrap();
        let rounds: Vec<Duration> = (0..6).map(|_| round()).collect();
        assert_eq!(rounds, [1, 2, 4, 8, 8, 8].map(|times| INITIAL_OPEN_TIMEOUT * times));
    }

    /// The other managers redirect to a failed leader until they elect a new one. The time lost
    /// must be less than the timeout after which a node is marked down.
    #[test]
    fn redirects_to_an_unreachable_leader_cause_only_short_delays() {
        let mut list = manager_list();
        list.next();
        list.succeeded("b");
        let mut lost = Duration::ZERO;
        for _ in 0..3 {
            if list.next().is_some_and(|manager| manager != "b") {
                list.redirected("b".to_owned());
                lost += list.next_backoff();
                assert_eq!(list.next().as_deref(), Some("b"));
            }
            lost += list.open_timeout("b") + list.next_backoff();
        }
        assert!(lost < Duration::from_millis(2_500), "{lost:?}");
    }

    #[test]
    fn the_last_manager_is_tried_after_the_others_and_before_unlisted_ones() {
        for _ in 0..20 {
            let mut list = manager_list();
            list.next();
            list.succeeded("b");
            let round: Vec<String> = (0..3).filter_map(|_| list.next()).collect();
            assert_eq!(round, ["c", "b", "a"]);
        }
    }
}
