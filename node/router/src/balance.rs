//! Which replica gets the next request: of two that chance names, the one that will have answered first, by how long its answers took lately and
//! how many are open. Where replicas are unequal that is far better than taking turns, and no host needs to know what others send. Pure.

use std::time::Duration;

/// Below this, times differ by noise.
const FAST: Duration = Duration::from_millis(2);
/// So much more a replica on another host is taken to cost.
const FAR: f64 = 1.2;
/// A new replica's share grows for so long, from a tenth.
const WARMING: Duration = Duration::from_secs(10);
/// What is known of a time halves in so long: one that was slow once is tried again.
const HALF_LIFE: Duration = Duration::from_secs(1);

/// What is known of a replica.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Load {
    /// Requests that it has not answered whole.
    pub(crate) open: usize,
    /// Until its answers began, of late.
    pub(crate) time: Duration,
    /// For how long it has taken requests.
    pub(crate) age: Duration,
    pub(crate) is_here: bool,
    /// Whether it failed just now, and is left alone for a while.
    pub(crate) is_out: bool,
}

impl Load {
    fn cost(self) -> f64 {
        self.time.max(FAST).as_secs_f64() * (self.open + 1) as f64 * if self.is_here { 1.0 } else { FAR }
    }

    fn warmth(self) -> f64 {
        self.age.div_duration_f64(WARMING).clamp(0.1, 1.0)
    }
}

/// `load` says nothing of one that must not be taken; `chance` gives a number below another. One that is out is taken only when all are.
pub(crate) fn choose<T>(all: &[T], load: impl Fn(&T) -> Option<Load>, mut chance: impl FnMut(usize) -> usize) -> Option<&T> {
    let from = |place: usize| all[place..].iter().chain(&all[..place]).filter_map(|one| Some((one, load(one)?)));
    if all.len() <= 1 {
        return from(0).next().map(|(only, _)| only);
    }
    let first = chance(all.len());
    let [one, other] = [first, (first + 1 + chance(all.len() - 1)) % all.len()].map(|place| from(place).find(|(_, load)| !load.is_out));
    let Some((one, other)) = one.zip(other) else { return from(first).next().map(|(any, _)| any) };
    let (better, worse) = if other.1.cost() < one.1.cost() { (other, one) } else { (one, other) };
    Some(if chance(100) as f64 >= 100.0 * better.1.warmth() / worse.1.warmth() { worse.0 } else { better.0 })
}

/// The time of late with one more: peaks count at once, and fade.
pub(crate) fn learn(time: Duration, took: Duration) -> Duration {
    if took > time { took } else { time - (time - took) / 8 }
}

/// What is left of a time that was learned so long ago.
pub(crate) fn faded(time: Duration, ago: Duration) -> Duration {
    if time <= FAST { time } else { time.mul_f64((-ago.div_duration_f64(HALF_LIFE)).exp2()) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// How often the first of two is taken, of all 200 things that chance can say.
    fn share(loads: [Load; 2]) -> usize {
        let takes = |number: &usize| {
            let mut said = [number / 100, 0, number % 100].into_iter();
            choose(&[0, 1], |place| Some(loads[*place]), |_| said.next().unwrap()) == Some(&0)
        };
        (0..200).filter(takes).count()
    }

    #[test]
    fn the_slow_the_busy_the_far_and_the_new_get_less() {
        let usual = Load { time: 10 * FAST, age: WARMING, ..Load::default() };
        let here = |times| Load { is_here: true, time: times * FAST, ..usual };
        let others = [usual, Load { open: 1, ..usual }, here(11), here(13), Load { age: WARMING / 2, ..usual }];
        assert_eq!(others.map(|other| share([other, usual])), [100, 0, 200, 0, 50]);
        assert_eq!([learn(FAST, 9 * FAST), learn(9 * FAST, FAST), faded(8 * FAST, 2 * HALF_LIFE)], [9 * FAST, 8 * FAST, 2 * FAST]);
    }

    proptest! {
        #[test]
        fn whoever_is_well_is_taken(out in proptest::collection::vec(any::<Option<bool>>(), 0..6), chance: usize) {
            let taken = choose(&out, |out| out.map(|is_out| Load { is_out, ..Load::default() }), |below| chance % below);
            prop_assert_eq!(taken.and_then(|out| *out), out.iter().flatten().copied().min());
        }
    }
}
