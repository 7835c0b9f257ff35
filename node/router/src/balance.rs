//! Pure load balancing with the power of two choices and a peak EWMA of latency. Of two random
//! replicas, it picks the one that is expected to respond first, based on recent latency and
//! requests in flight. With unequal replicas this is much better than round robin, and it needs no
//! coordination between hosts.

use std::time::Duration;

/// Latencies below this are treated as equal, because their differences are noise.
const LATENCY_FLOOR: Duration = Duration::from_millis(2);
/// The cost multiplier of a replica on another host.
const REMOTE_COST_FACTOR: f64 = 1.2;
/// The period over which a new replica's share of requests grows from a tenth to full.
const SLOW_START_PERIOD: Duration = Duration::from_secs(10);
/// The half-life of the latency estimate. The estimate decays so that a replica that was slow once
/// is eventually tried again.
const LATENCY_HALF_LIFE: Duration = Duration::from_secs(1);

/// The load balancing inputs of one replica.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ReplicaLoad {
    /// The number of requests in flight.
    pub(crate) open: usize,
    /// The recent time to first byte.
    pub(crate) time: Duration,
    /// How long the replica has been receiving requests.
    pub(crate) age: Duration,
    pub(crate) is_here: bool,
    /// Whether the replica is temporarily ejected after a failure.
    pub(crate) is_out: bool,
}

impl ReplicaLoad {
    fn cost(self) -> f64 {
        self.time.max(LATENCY_FLOOR).as_secs_f64() * (self.open + 1) as f64 * if self.is_here { 1.0 } else { REMOTE_COST_FACTOR }
    }

    fn slow_start_weight(self) -> f64 {
        self.age.div_duration_f64(SLOW_START_PERIOD).clamp(0.1, 1.0)
    }
}

/// Chooses a replica. `load` returns `None` for a replica that must not be chosen, and `chance(n)`
/// returns a random number below `n`. An ejected replica is chosen only if all are ejected.
pub(crate) fn choose<T>(all: &[T], load: impl Fn(&T) -> Option<ReplicaLoad>, mut chance: impl FnMut(usize) -> usize) -> Option<&T> {
    let from = |place: usize| all[place..].iter().chain(&all[..place]).filter_map(|one| Some((one, load(one)?)));
    if all.len() <= 1 {
        return from(0).next().map(|(only, _)| only);
    }
    let first = chance(all.len());
    let [one, other] = [first, (first + 1 + chance(all.len() - 1)) % all.len()].map(|place| from(place).find(|(_, load)| !load.is_out));
    let Some((one, other)) = one.zip(other) else { return from(first).next().map(|(any, _)| any) };
    let (better, worse) = if other.1.cost() < one.1.cost() { (other, one) } else { (one, other) };
    Some(if chance(100) as f64 >= 100.0 * better.1.slow_start_weight() / worse.1.slow_start_weight() { worse.0 } else { better.0 })
}

/// Updates a latency estimate with a new sample. A higher sample takes effect immediately, and a
/// lower one gradually.
pub(crate) fn update_latency(time: Duration, took: Duration) -> Duration {
    if took > time { took } else { time - (time - took) / 8 }
}

/// Returns a latency estimate decayed by the time since its last update.
pub(crate) fn decayed_latency(time: Duration, ago: Duration) -> Duration {
    if time <= LATENCY_FLOOR { time } else { time.mul_f64((-ago.div_duration_f64(LATENCY_HALF_LIFE)).exp2()) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns how often the first of two replicas is chosen over all 200 possible random outcomes.
    fn share(loads: [ReplicaLoad; 2]) -> usize {
        let takes = |number: &usize| {
            let mut said = [number / 100, 0, number % 100].into_iter();
            choose(&[0, 1], |place| Some(loads[*place]), |_| said.next().unwrap()) == Some(&0)
        };
        (0..200).filter(takes).count()
    }

    #[test]
    fn slow_busy_remote_and_new_replicas_get_less_traffic() {
        let usual = ReplicaLoad { time: 10 * LATENCY_FLOOR, age: SLOW_START_PERIOD, ..ReplicaLoad::default() };
        let here = |times| ReplicaLoad { is_here: true, time: times * LATENCY_FLOOR, ..usual };
        let others = [usual, ReplicaLoad { open: 1, ..usual }, here(11), here(13), ReplicaLoad { age: SLOW_START_PERIOD / 2, ..usual }];
        assert_eq!(others.map(|other| share([other, usual])), [100, 0, 200, 0, 50]);
        assert_eq!(
            [
                update_latency(LATENCY_FLOOR, 9 * LATENCY_FLOOR),
                update_latency(9 * LATENCY_FLOOR, LATENCY_FLOOR),
                decayed_latency(8 * LATENCY_FLOOR, 2 * LATENCY_HALF_LIFE)
            ],
            [9 * LATENCY_FLOOR, 8 * LATENCY_FLOOR, 2 * LATENCY_FLOOR]
        );
    }

    proptest! {
        #[test]
        fn a_healthy_replica_is_preferred(out in proptest::collection::vec(any::<Option<bool>>(), 0..6), chance: usize) {
            let taken = choose(&out, |out| out.map(|is_out| ReplicaLoad { is_out, ..ReplicaLoad::default() }), |below| chance % below);
            prop_assert_eq!(taken.and_then(|out| *out), out.iter().flatten().copied().min());
        }
    }
}
