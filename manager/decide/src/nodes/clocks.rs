//! Decides what the cluster's time is, from the clocks of the nodes.
//!
//! Only a manager's clock can give the time. A worker's can confirm it, or supply a downtime of less than a day that
//! no manager's clock tells. Workers therefore cannot make credentials valid again or data old.

use std::time::Duration;

use cluster_types::{ClockOffset, Timestamp};

/// A manager that starts trusts its clock if that shows a shorter downtime than this.
const MAX_PLAUSIBLE_GAP: Duration = Duration::from_secs(86_400);
/// How long a single clock must contradict the cluster's time before that follows. NTP corrects it sooner.
const UNCONFIRMED_DELAY: Duration = Duration::from_secs(5 * 60);
/// The same for a majority, while this manager leads. A step interrupts the leader's work, so one reading is too little.
const CONFIRMED_DELAY: Duration = Duration::from_secs(8);

/// The time that the clocks suggest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Verdict {
    /// The time.
    pub time: Timestamp,
    /// Whether at least two clocks, and most of them, agree on it.
    pub is_confirmed: bool,
}

fn agree(one: Timestamp, other: Timestamp) -> bool {
    !ClockOffset::between(one, other).is_significant()
}

/// Compares simultaneous readings with the cluster's time `now`. The first of `managers` is this manager's own.
/// `is_resumed` is that of [`Steering`].
#[must_use]
pub fn verdict(now: Timestamp, managers: &[Timestamp], workers: &[Timestamp], is_resumed: bool) -> Verdict {
    let all = [managers, workers].concat();
    for voters in [managers, &all] {
        let has_majority = |time: &&Timestamp| voters.iter().filter(|vote| agree(**vote, **time)).count() > (voters.len() / 2).max(1);
        if let Some(time) = managers.iter().find(has_majority) {
            return Verdict { time: *time, is_confirmed: true };
        }
    }
    let nearest = managers.iter().copied().min_by_key(|time| time.0.abs_diff(now.0)).unwrap_or(now);
    let is_plausible = |time: &Timestamp| if is_resumed { may_follow(now, *time) } else { agree(*time, now) };
    let time = match workers.iter().copied().filter(is_plausible).min() {
        _ if is_plausible(&nearest) => nearest,
        Some(time) if is_resumed => time,
        Some(_) => now,
        None => nearest,
    };
    Verdict { time, is_confirmed: false }
}

fn may_follow(earlier: Timestamp, time: Timestamp) -> bool {
    !earlier.is_ahead_of(time) && time.since(earlier) < MAX_PLAUSIBLE_GAP
}

/// Returns the time from which a starting manager continues, if its clock `wall` is implausible. `saved` is the
/// cluster's time when it last ran, and `logged` is that of its last entry.
#[must_use]
pub fn resumed_time(wall: Timestamp, saved: Option<Timestamp>, logged: Timestamp) -> Option<Timestamp> {
    match saved {
        // A recovery writes a later entry while no manager runs.
        Some(saved) if logged > saved && may_follow(logged, wall) => None,
        Some(saved) => (!may_follow(saved, wall)).then_some(saved),
        // The log alone cannot show that a clock is behind, because its own time may have been ahead.
        None => (logged != Timestamp::default() && wall.since(logged) >= MAX_PLAUSIBLE_GAP).then_some(logged),
    }
}

/// What to do with the cluster's time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Adjustment {
    /// Adjust gradually to this time.
    Approach(Timestamp),
    /// Jump to this time.
    Step(Timestamp),
    /// Let it run.
    Wait,
}

/// Decides when the cluster's time follows the verdicts.
#[derive(Debug, Default)]
pub struct Steering {
    /// Whether the time continues from [`resumed_time`], and so lacks the downtime.
    pub is_resumed: bool,
    /// Since when the verdicts have had this offset.
    dispute: Option<(Timestamp, ClockOffset)>,
}

impl Steering {
    /// Begins with the result of [`resumed_time`].
    #[must_use]
    pub fn new(resumed: Option<Timestamp>) -> Self {
        Self { is_resumed: resumed.is_some(), dispute: None }
    }

    /// Returns the adjustment for the latest verdict.
    pub fn next(&mut self, now: Timestamp, verdict: Verdict, is_leading: bool) -> Adjustment {
        if agree(verdict.time, now) {
            *self = Self::default();
            return Adjustment::Approach(verdict.time);
        }
        let same = self.dispute.filter(|(_, offset)| agree(offset.reading_at(now), verdict.time));
        let (since, _) = *self.dispute.insert(same.unwrap_or((now, ClockOffset::between(verdict.time, now))));
        let delay = match verdict.is_confirmed {
            _ if self.is_resumed && may_follow(now, verdict.time) => Duration::ZERO,
            true if is_leading => CONFIRMED_DELAY,
            true => Duration::ZERO,
            false => UNCONFIRMED_DELAY,
        };
        if now.since(since) < delay {
            return Adjustment::Wait;
        }
        *self = Self::default();
        Adjustment::Step(verdict.time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(1_700_000_000_000);
    const AHEAD: Timestamp = Timestamp(NOW.0 + 4 * 86_400_000);
    const BEHIND: Timestamp = Timestamp(5);

    #[test]
    fn one_wrong_clock_never_gives_the_time_while_another_node_has_the_right_one() {
        for wrong in [AHEAD, BEHIND] {
            let cases: [(&[Timestamp], &[Timestamp], bool); 7] = [
                (&[wrong, NOW, NOW], &[], true),
                (&[NOW, wrong, NOW], &[wrong; 9], true),
                (&[wrong, NOW], &[], false),
                (&[wrong, NOW], &[NOW], true),
                (&[wrong], &[NOW], false),
                (&[NOW], &[wrong; 3], false),
                (&[NOW], &[NOW, wrong], true),
            ];
            for (managers, workers, is_confirmed) in cases {
                assert_eq!(verdict(NOW, managers, workers, false), Verdict { time: NOW, is_confirmed }, "{managers:?} {workers:?}");
            }
            assert_eq!(verdict(wrong, &[wrong, NOW, NOW], &[], false).time, NOW);
            let before_restart = Timestamp(NOW.0 - 60_000);
            assert_eq!(verdict(before_restart, &[wrong], &[NOW], true).time, NOW);
        }
    }

    #[test]
    fn a_manager_resumes_its_last_time_unless_its_clock_is_plausible() {
        let (soon, none) = (NOW.plus(Duration::from_secs(3_600)), Timestamp::default());
        assert_eq!([soon, AHEAD, BEHIND].map(|wall| resumed_time(wall, Some(NOW), NOW)), [None, Some(NOW), Some(NOW)]);
        assert_eq!([soon, AHEAD, BEHIND].map(|wall| resumed_time(wall, None, NOW)), [None, Some(NOW), None]);
        assert_eq!([resumed_time(AHEAD, Some(NOW), AHEAD), resumed_time(NOW, None, none)], [None; 2]);
    }

    /// Returns after how many seconds the time steps, if a clock always has this offset.
    fn seconds_until_step(mut steering: Steering, offset_ms: i64, is_confirmed: bool, is_leading: bool) -> Option<u64> {
        (0..1_000).find(|seconds| {
            let now = NOW.plus(Duration::from_secs(*seconds));
            let verdict = Verdict { time: ClockOffset(offset_ms).reading_at(now), is_confirmed };
            matches!(steering.next(now, verdict, is_leading), Adjustment::Step(_))
        })
    }

    #[test]
    fn the_time_follows_a_majority_soon_and_a_single_clock_late() {
        let (days, resumed) = (4 * 86_400_000, || Steering::new(Some(NOW)));
        for offset in [days, -days] {
            assert_eq!(seconds_until_step(resumed(), offset, false, true), Some(300));
            assert_eq!(seconds_until_step(resumed(), offset, true, true), Some(8));
            assert_eq!(seconds_until_step(resumed(), offset, true, false), Some(0));
        }
        assert_eq!(seconds_until_step(resumed(), 60_000, false, true), Some(0), "the clock was corrected");
        assert_eq!(seconds_until_step(Steering::default(), 60_000, false, true), Some(300));
        assert_eq!(seconds_until_step(Steering::default(), 9_000, true, true), None);
    }
}
