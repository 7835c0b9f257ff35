//! Restart policy calculations: whether a finished task is restarted, and when. Independent of the
//! cluster state.
//!
//! The fields and defaults are Swarm's, plus exponential backoff up to a cap. The failure count is
//! stored in the task, so a new leader continues where the old one stopped. Regardless of the
//! policy, a crash loop is slowed to less than one log write per second.

use std::time::Duration;

use cluster_types::{RestartCondition, RestartPolicy, Task, TaskState, Timestamp};

/// A task that ran for at least this long was healthy, so its exit counts as a first failure again.
pub(crate) const STABLE_RUN_TIME: Duration = Duration::from_secs(10);
/// The minimum delay from the second consecutive failure on, so that a crash loop cannot flood the
/// log.
pub(crate) const CRASH_LOOP_DELAY: Duration = Duration::from_secs(1);
/// The crash loop delay doubles with each failure up to this value, or up to the policy's cap if
/// that is higher. The value is chosen because a task that fails immediately costs up to eight log
/// writes for its creation, scheduling and status reports.
const CRASH_LOOP_DELAY_CAP: Duration = Duration::from_secs(8);
/// Jitter adds at most the delay divided by this number.
const JITTER_DIVISOR: u32 = 10;

/// Returns whether the policy restarts a task that finished in this state.
pub(crate) fn should_restart(condition: RestartCondition, ended: TaskState) -> bool {
    match condition {
        RestartCondition::Any => true,
        RestartCondition::OnFailure => ended != TaskState::Complete,
        RestartCondition::None => false,
    }
}

/// Returns the slot's number of consecutive failures, including this task. Uses the leader's
/// timestamps, because node clocks may be wrong.
pub(crate) fn failures_after(policy: &RestartPolicy, ended: &Task) -> u32 {
    let started = ended.meta.created.plus(max_jittered_delay(policy, ended.failures));
    let lived = ended.meta.updated.since(started);
    let ran = ended.status.container.as_ref().is_some_and(|container| container.exit_code.is_some());
    if ran && lived >= STABLE_RUN_TIME.max(policy.delay.saturating_mul(2)) { 1 } else { ended.failures.saturating_add(1) }
}

/// Returns the delay after `failures` consecutive failures, without jitter:
/// `delay * 2^(failures - 1)`, capped by the policy, and no less than the crash loop minimum.
pub(crate) fn delay(policy: &RestartPolicy, failures: u32) -> Duration {
    let growth = |first: Duration, doublings: u32| first.saturating_mul(2_u32.saturating_pow(doublings.min(31)));
    let wished = growth(policy.delay, failures.saturating_sub(1));
    let least = if failures >= 2 { growth(CRASH_LOOP_DELAY, failures - 2) } else { Duration::ZERO };
    let cap = policy.max_delay.max(policy.delay);
    if failures == 0 { Duration::ZERO } else { wished.min(cap).max(least.min(cap.max(CRASH_LOOP_DELAY_CAP))) }
}

/// Returns the longest delay that [`restart_time`] can produce.
fn max_jittered_delay(policy: &RestartPolicy, failures: u32) -> Duration {
    let delay = delay(policy, failures);
    delay + delay / JITTER_DIVISOR
}

/// Returns the restart time, or `None` to restart immediately. Adds up to 10% jitter, so that slots
/// that failed together do not restart together.
pub(crate) fn restart_time(policy: &RestartPolicy, failures: u32, now: Timestamp, chance: u64) -> Option<Timestamp> {
    let delay = delay(policy, failures);
    let jitter = u64::try_from((delay / JITTER_DIVISOR).as_millis()).unwrap_or(u64::MAX).saturating_add(1);
    (delay > Duration::ZERO).then(|| now.plus(delay + Duration::from_millis(chance % jitter)))
}

/// Returns `until` if the task must still wait. A wait longer than the current policy allows is
/// ignored, so shortening the delay takes effect immediately.
pub(crate) fn pending_until(policy: &RestartPolicy, failures: u32, until: Timestamp, now: Timestamp) -> Option<Timestamp> {
    let wait = until.since(now);
    (wait > Duration::ZERO && wait <= max_jittered_delay(policy, failures)).then_some(until)
}

/// Returns the number of restarts that count at `now`: the tasks created within the window, except
/// the very first, which is not a restart. `created` holds the creation times of the slot's tasks
/// of one spec, in any order.
pub(crate) fn attempts(window: Duration, now: Timestamp, created: &[Timestamp]) -> u64 {
    let Some(first) = created.iter().min() else { return 0 };
    let counts = |at: &&Timestamp| window.is_zero() || now.since(at.or_long_ago(now)) < window;
    let counted = created.iter().filter(counts).count() - usize::from(counts(&first));
    u64::try_from(counted).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testbed;
    use cluster_types::ContainerStatus;
    use proptest::prelude::*;

    fn policy(delay: u64, max_delay: u64) -> RestartPolicy {
        RestartPolicy { delay: Duration::from_secs(delay), max_delay: Duration::from_secs(max_delay), ..RestartPolicy::default() }
    }

    #[test]
    fn the_delay_doubles_up_to_its_cap() {
        let seconds: Vec<u64> = (1..=8).map(|failures| delay(&policy(5, 300), failures).as_secs()).collect();
        assert_eq!(seconds, [5, 10, 20, 40, 80, 160, 300, 300]);
    }

    #[test]
    fn a_zero_delay_restarts_immediately_but_a_crash_loop_backs_off() {
        assert_eq!(restart_time(&policy(0, 0), 1, Timestamp(7), 3), None);
        assert_eq!(delay(&policy(0, 0), 9), CRASH_LOOP_DELAY_CAP);
        assert_eq!([1, 2, 3, 9].map(|failures| delay(&policy(2, 2), failures).as_secs()), [2, 2, 2, 8]);
        assert_eq!(delay(&policy(0, 60), 4), CRASH_LOOP_DELAY * 4);
    }

    #[test]
    fn restart_conditions_match_docker_swarm() {
        use RestartCondition::{Any, None, OnFailure};
        for (condition, complete, failed) in [(Any, true, true), (OnFailure, false, true), (None, false, false)] {
            assert_eq!(should_restart(condition, TaskState::Complete), complete);
            assert_eq!(should_restart(condition, TaskState::Failed), failed);
            assert_eq!(should_restart(condition, TaskState::Rejected), failed);
        }
    }

    #[test]
    fn a_long_run_resets_the_failures_and_a_long_delay_does_not() {
        let policy = policy(5, 300);
        let mut task = testbed::task(1);
        (task.failures, task.status.container) = (3, Some(ContainerStatus { exit_code: Some(1), ..ContainerStatus::default() }));
        task.meta.updated = task.meta.created.plus(Duration::from_secs(22 + 9));
        assert_eq!(failures_after(&policy, &task), 4, "20 s of its 31 were delay");
        task.meta.updated = task.meta.created.plus(Duration::from_secs(22 + 10));
        assert_eq!(failures_after(&policy, &task), 1);
        task.status.container = None;
        assert_eq!(failures_after(&policy, &task), 4, "it never ran");
    }

    #[test]
    fn attempts_are_counted_within_the_window_and_exclude_the_first_run() {
        let created = [10_u64, 20, 30].map(|second| Timestamp(second * 1000));
        let now = Timestamp(35_000);
        assert_eq!(attempts(Duration::ZERO, now, &created), 2);
        assert_eq!(attempts(Duration::from_secs(10), now, &created), 1);
        assert_eq!(attempts(Duration::from_secs(60), now, &created), 2);
        assert_eq!(attempts(Duration::ZERO, now, &[]), 0);
    }

    proptest! {
        #[test]
        fn a_delay_never_shrinks_with_failures_and_stays_within_cap_and_jitter(
            first in 0_u64..100_000, cap in 0_u64..1_000_000, failures in 1_u32..200, chance: u64,
        ) {
            let policy = RestartPolicy {
                delay: Duration::from_millis(first), max_delay: Duration::from_millis(cap), ..RestartPolicy::default()
            };
            let base = delay(&policy, failures);
            prop_assert!(base <= delay(&policy, failures + 1));
            prop_assert!(base >= policy.delay);
            prop_assert!(base <= policy.max_delay.max(policy.delay).max(CRASH_LOOP_DELAY_CAP));
            let at = restart_time(&policy, failures, Timestamp(5), chance).map_or(Duration::ZERO, |at| at.since(Timestamp(5)));
            prop_assert!(at >= base && at <= max_jittered_delay(&policy, failures));
        }
    }
}
