//! Whether one version fails more often than another, beyond what chance explains.

/// The highest probability of a difference by chance at which the difference counts.
const SIGNIFICANCE: f64 = 0.001;

/// The same if the earlier version fails too. A visitor can keep that up, and the counts are tested every second.
const SIGNIFICANCE_IF_BOTH_FAIL: f64 = 1e-7;

/// The failures among some attempts.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Tally {
    pub(super) bad: u64,
    pub(super) all: u64,
}

impl Tally {
    fn share(self) -> f64 {
        self.bad as f64 / self.all.max(1) as f64
    }
}

/// Returns whether `new` fails more than twice as often as `earlier`, and significantly so by Fisher's exact test.
/// If one always fails and the other never does, that takes seven attempts of each.
pub(super) fn is_clearly_worse(new: Tally, earlier: Tally) -> bool {
    if new.bad > new.all || earlier.bad > earlier.all || new.share() <= 2.0 * earlier.share() {
        return false;
    }
    let (bad, all) = (new.bad.saturating_add(earlier.bad), new.all.saturating_add(earlier.all));
    let probability = |in_new: u64| (ln_choose(new.all, in_new) + ln_choose(earlier.all, bad - in_new) - ln_choose(all, bad)).exp();
    let significance = if earlier.bad == 0 { SIGNIFICANCE } else { SIGNIFICANCE_IF_BOTH_FAIL };
    // The terms only become smaller, because the observed number is above the expected one.
    let tail = (new.bad..=bad.min(new.all)).map(probability).take_while(|term| *term > significance * 1e-6).take(10_000);
    tail.sum::<f64>() < significance
}

fn ln_choose(all: u64, chosen: u64) -> f64 {
    ln_factorial(all) - ln_factorial(chosen) - ln_factorial(all.saturating_sub(chosen))
}

/// This is Stirling's series, whose error is below 0.3% even for 1.
fn ln_factorial(number: u64) -> f64 {
    let n = number as f64;
    if number == 0 { 0.0 } else { n * n.ln() - n + (std::f64::consts::TAU * n).ln() / 2.0 + 1.0 / (12.0 * n) }
}

/// Returns whether the share of `new` is higher by more than `margin` and by more than `certainty` standard errors.
/// This two-proportion z-test suits the many requests of a canary analysis.
pub(super) fn exceeds(new: Tally, earlier: Tally, margin: f64, certainty: f64) -> bool {
    let both = Tally { bad: new.bad.saturating_add(earlier.bad), all: new.all.saturating_add(earlier.all) }.share();
    let error = (both * (1.0 - both) * (1.0 / new.all as f64 + 1.0 / earlier.all as f64)).sqrt();
    let more = new.share() - earlier.share();
    more > margin && more > certainty * error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_must_be_large_and_unlikely_by_chance() {
        let is_worse =
            |bad, all, earlier_bad, earlier_all| is_clearly_worse(Tally { bad, all }, Tally { bad: earlier_bad, all: earlier_all });
        assert!(is_worse(7, 7, 0, 7) && !is_worse(6, 6, 0, 6));
        assert!(is_worse(12, 1_000, 0, 1_000) && !is_worse(8, 1_000, 0, 1_000));
        assert!(is_worse(32, 32, 5, 32) && !is_worse(31, 52, 15, 54), "a version that fails too needs a larger difference");
        assert!(!is_worse(1_000, 1_000, 0, 0), "the earlier version has shown nothing");
        assert!(!is_worse(60_000, 100_000, 50_000, 100_000), "significant, but not twice as often");
        assert!(!is_worse(u64::MAX, u64::MAX, u64::MAX, u64::MAX));
    }
}
