//! Chooses the path to one peer and measures it, from the replies to rounds of probes. The code is pure.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use super::addresses::{DIRECT, Lane};

/// The size of a probe that tests only whether a path works.
pub(super) const SMALL: u16 = 36;
/// The packet sizes that are tried below the device's MTU. Most are multiples of 16, to which
/// WireGuard pads its packets.
const SIZES: [u16; 12] = [1420, 1392, 1360, 1328, 1296, 1264, 1232, 1200, 1152, 1024, 800, 576];
/// The number of consecutive rounds without a reply after which a path or a packet size has failed.
const MAX_MISSES: u32 = 3;
/// The number of rounds for which an endpoint is tried without a session. WireGuard repeats a
/// handshake after five seconds.
const HANDSHAKE_ROUNDS: u32 = 6;
/// The number of rounds after a failure in which each endpoint gets one round, because the session
/// is still valid.
const QUICK_ROUNDS: u32 = 8;
/// The intervals, in rounds, at which the MTU is confirmed and at which larger sizes are tried.
const CONFIRM_ROUNDS: u32 = 3;
const RAISE_ROUNDS: u32 = 60;
/// The number of samples of which the lowest is the round-trip time. Load only ever adds delay.
const ROUND_TRIP_SAMPLES: usize = 20;
/// A peer becomes distant above the first round-trip time, and near again below the second.
const DISTANT: Duration = Duration::from_millis(25);
const NEAR: Duration = Duration::from_millis(15);

/// An echo request to the peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Probe {
    pub(super) lane: Lane,
    pub(super) size: u16,
}

/// The path to one peer.
#[derive(Debug, Default)]
pub(super) struct Path {
    /// The lane that carries the traffic.
    pub(super) lane: Lane,
    /// The size of the largest packet that passes, once it is known.
    pub(super) mtu: Option<u16>,
    pub(super) is_distant: bool,
    has_worked: bool,
    rounds: u32,
    lane_misses: u32,
    direct_misses: u32,
    size_misses: u32,
    round_trips: VecDeque<Duration>,
    sent: BTreeSet<Probe>,
    answered: BTreeSet<Probe>,
}

impl Path {
    /// Returns a path that continues with the choices of the previous daemon.
    pub(super) fn resume(lane: Lane, mtu: Option<u16>) -> Self {
        Self { lane, mtu, ..Self::default() }
    }

    pub(super) fn is_working(&self) -> bool {
        self.has_worked && self.lane_misses < MAX_MISSES
    }

    /// Returns whether the path must be probed in every round, even if it carries no traffic.
    pub(super) fn is_in_doubt(&self) -> bool {
        !self.has_worked || self.lane_misses > 0 || self.size_misses > 0
    }

    /// Returns whether the path may rest between probes while it carries no traffic. The traffic of a relayed path is
    /// counted for its relay.
    pub(super) fn may_rest(&self) -> bool {
        self.lane == DIRECT && self.round_trips.len() >= ROUND_TRIP_SAMPLES / 2
    }

    pub(super) fn round_trip(&self) -> Duration {
        self.round_trips.iter().min().copied().unwrap_or_default()
    }

    /// Starts a round and returns its probes.
    pub(super) fn begin_round(&mut self, relays: impl Iterator<Item = Lane>, device_mtu: u16) -> Vec<Probe> {
        self.rounds = self.rounds.wrapping_add(1);
        self.mtu = self.mtu.filter(|mtu| *mtu <= device_mtu);
        let (lane, current) = (self.lane, self.mtu.unwrap_or(device_mtu));
        let alternatives = relays.filter(|_| self.lane_misses > 0);
        let small = [DIRECT, lane].into_iter().chain(alternatives).map(|lane| Probe { lane, size: SMALL });
        let is_due = |size: &u16| match size.cmp(&current) {
            std::cmp::Ordering::Less => self.size_misses > 0,
            std::cmp::Ordering::Equal => self.size_misses > 0 || self.mtu.is_none() || self.rounds.is_multiple_of(CONFIRM_ROUNDS),
            std::cmp::Ordering::Greater => *size <= device_mtu && self.rounds.is_multiple_of(RAISE_ROUNDS),
        };
        let large = SIZES.into_iter().chain([current, device_mtu]).filter(is_due).map(|size| Probe { lane, size });
        self.sent = small.chain(large).collect();
        self.sent.iter().copied().collect()
    }

    pub(super) fn record_reply(&mut self, probe: Probe, round_trip: Duration) {
        self.answered.insert(probe);
        if probe == (Probe { lane: self.lane, size: SMALL }) {
            self.round_trips.push_front(round_trip);
            self.round_trips.truncate(ROUND_TRIP_SAMPLES);
            if self.round_trips.len() >= ROUND_TRIP_SAMPLES / 2 {
                self.is_distant = self.round_trip() > if self.is_distant { NEAR } else { DISTANT };
            }
        }
    }

    /// Evaluates the round, if one was started. Returns whether to try the peer's next endpoint.
    pub(super) fn end_round(&mut self) -> bool {
        let (sent, answered) = (std::mem::take(&mut self.sent), std::mem::take(&mut self.answered));
        if sent.is_empty() {
            return false;
        }
        let count = |lane, misses: u32| if answered.iter().any(|probe| probe.lane == lane) { 0 } else { misses.saturating_add(1) };
        (self.direct_misses, self.lane_misses) = (count(DIRECT, self.direct_misses), count(self.lane, self.lane_misses));
        if self.lane_misses == 0 {
            self.has_worked = true;
            self.measure(&sent, &answered);
        }
        // The direct lane sorts first, so the traffic returns to it as soon as it works.
        if let Some(best) = answered.first().filter(|best| best.lane != self.lane && (best.lane == DIRECT || !self.is_working())) {
            (self.lane, self.lane_misses, self.has_worked) = (best.lane, 0, true);
            self.round_trips.clear();
        }
        let is_quick = self.has_worked && (MAX_MISSES..MAX_MISSES + QUICK_ROUNDS).contains(&self.direct_misses);
        is_quick || self.direct_misses % HANDSHAKE_ROUNDS == MAX_MISSES
    }

    fn measure(&mut self, sent: &BTreeSet<Probe>, answered: &BTreeSet<Probe>) {
        let largest = |probes: &BTreeSet<Probe>| {
            probes.iter().filter(|probe| probe.lane == self.lane && probe.size > SMALL).map(|probe| probe.size).max()
        };
        let (Some(tried), passed) = (largest(sent), largest(answered)) else { return };
        self.size_misses += 1;
        if passed.is_some_and(|passed| self.mtu.is_none_or(|mtu| passed >= mtu) || self.size_misses >= MAX_MISSES) {
            (self.mtu, self.size_misses) = (passed.min(Some(tried)), 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs rounds in which the probes that `passes` selects are answered. Returns the lane after each.
    fn run(path: &mut Path, rounds: u32, passes: impl Fn(&Probe) -> bool) -> Vec<Lane> {
        let round = |_| {
            for probe in path.begin_round([2, 3].into_iter(), 1420).into_iter().filter(&passes) {
                path.record_reply(probe, Duration::from_millis(if probe.lane == 3 { 80 } else { 1 }));
            }
            path.end_round();
            path.lane
        };
        (0..rounds).map(round).collect()
    }

    #[test]
    fn three_misses_move_the_traffic_to_a_working_relay_until_the_direct_path_returns() {
        let mut path = Path::default();
        assert_eq!(run(&mut path, 1, |_| true), [0]);
        assert_eq!(run(&mut path, 4, |probe| probe.lane != DIRECT), [0, 0, 2, 2]);
        assert_eq!(run(&mut path, 3, |probe| probe.lane == 3), [2, 2, 3]);
        assert_eq!(run(&mut path, 1, |_| true), [0]);
        assert_eq!((run(&mut path, 3, |_| false), path.is_working()), (vec![0; 3], false));
    }

    #[test]
    fn the_mtu_follows_the_path_down_and_up_but_ignores_a_single_loss() {
        let mut path = Path::default();
        for (rounds, limit, expected) in [(2, 1500, 1420), (1, 1300, 1420), (1, 1500, 1420), (5, 1300, 1296), (RAISE_ROUNDS, 1500, 1420)] {
            run(&mut path, rounds, |probe| probe.size <= limit);
            assert_eq!(path.mtu, Some(expected), "after {rounds} rounds at {limit} bytes");
        }
    }

    #[test]
    fn a_peer_is_distant_only_while_every_recent_round_trip_is_long() {
        let mut path = Path::default();
        run(&mut path, 5, |probe| probe.lane == 3);
        assert!(!path.is_distant);
        run(&mut path, 10, |probe| probe.lane == 3);
        assert!(path.is_distant);
        run(&mut path, 11, |_| true);
        assert!(!path.is_distant);
    }
}
