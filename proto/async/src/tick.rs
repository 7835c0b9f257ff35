//! A common beat for periodic work. Most of an idle process's CPU time is the cost of waking up, so all of its periodic
//! tasks should run in the same wakeup.

use std::sync::OnceLock;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// The distances between ticks. tokio's timer wheel has slots of 64 ms, and wakes twice for a deadline within a slot.
const GRIDS: [Duration; 2] = [Duration::from_millis(1_024), Duration::from_millis(512)];

static ORIGIN: OnceLock<Instant> = OnceLock::new();

/// Creates the process's runtime, so that the ticks coincide with the slots of its timer wheel.
///
/// # Errors
/// Fails if the runtime cannot be created.
pub fn ticking_runtime() -> std::io::Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.enable_all();
    ORIGIN.get_or_init(Instant::now);
    builder.build()
}

/// Returns when work with this period should run next. That is after at least half of the period, and at most 1/32 late.
#[must_use]
pub fn next_tick(period: Duration) -> Instant {
    let (origin, now) = (*ORIGIN.get_or_init(Instant::now), Instant::now());
    now + delay(now.saturating_duration_since(origin), period)
}

/// Sleeps until [`next_tick`].
pub fn tick(period: Duration) -> Sleep {
    sleep_until(next_tick(period))
}

fn delay(elapsed: Duration, period: Duration) -> Duration {
    let longest = period + period / 32;
    let Some(grid) = GRIDS.into_iter().find(|grid| *grid <= longest) else { return period };
    (longest - Duration::from_nanos_u128((elapsed + longest).as_nanos() % grid.as_nanos())).max(period / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_period_reaches_the_common_beat_and_keeps_its_bounds() {
        for (period, start) in [500, 700, 1_000, 2_000, 5_000].into_iter().flat_map(|period| (0..1_024).map(move |start| (period, start))) {
            let (period, mut elapsed) = (Duration::from_millis(period), Duration::from_millis(start));
            for _ in 0..3 {
                let delay = delay(elapsed, period);
                assert!((period / 2..=period * 33 / 32).contains(&delay), "{delay:?} for {period:?} from {elapsed:?}");
                elapsed += delay;
            }
            assert_eq!(elapsed.as_micros() % 512_000, 0, "{period:?} from {start} ms");
        }
        assert_eq!(delay(Duration::from_millis(7), Duration::from_millis(100)), Duration::from_millis(100));
    }
}
