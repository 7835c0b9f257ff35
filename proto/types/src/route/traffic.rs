//! What routers count of the requests of a route. It is asked for when somebody looks, and never enters the log.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Upper ends of the classes of times, in microseconds; one more class has all above.
pub const TIME_BOUNDS: [u64; 15] =
    [1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 64_000, 125_000, 250_000, 500_000, 1_000_000, 2_000_000, 4_000_000, 8_000_000, 16_000_000];

/// The requests of one route to one revision, since a router began.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteTraffic {
    /// The service's name.
    pub service: String,
    /// The route's name.
    pub route: String,
    /// Of the replicas that were asked; 0 where the router answered by itself.
    pub revision: u64,
    /// How they were answered.
    pub answers: Answers,
    /// Requests that a replica of this revision failed, and that were tried again.
    pub retries: u64,
    /// Requests that waited for a replica.
    pub held: u64,
    /// Requests that these replicas have now, of any route.
    pub open: u64,
    /// Replicas that are left alone now because they failed.
    pub ejected: Vec<String>,
}

/// How requests were answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Answers {
    /// By the class of their status, 1xx to 5xx.
    pub statuses: [u64; 5],
    /// By the time until the answer began: see [`TIME_BOUNDS`].
    pub times: [u64; TIME_BOUNDS.len() + 1],
    /// All these times together, in microseconds.
    pub time: u64,
}

impl Answers {
    /// Counts one, with its microseconds.
    pub fn note(&mut self, status: u16, time: u64) {
        self.statuses[usize::from(status / 100).clamp(1, 5) - 1] += 1;
        self.times[TIME_BOUNDS.partition_point(|bound| *bound < time)] += 1;
        self.time = self.time.saturating_add(time);
    }

    /// How many.
    #[must_use]
    pub fn count(&self) -> u64 {
        sum(&self.statuses)
    }

    /// How many had a status of 500 or above.
    #[must_use]
    pub fn errors(&self) -> u64 {
        self.statuses[4]
    }

    /// How many are of classes of times that begin at this one or later.
    #[must_use]
    pub fn slower_than(&self, time: Duration) -> u64 {
        sum(self.times.get(TIME_BOUNDS.partition_point(|bound| Duration::from_micros(*bound) < time) + 1..).unwrap_or_default())
    }

    /// The end of the first class within which so many of a hundred were answered; the last end for all above it.
    #[must_use]
    pub fn percentile(&self, percent: u64) -> Duration {
        let wanted = sum(&self.times).saturating_mul(percent).div_ceil(100);
        let last = TIME_BOUNDS.len() - 1;
        Duration::from_micros(TIME_BOUNDS[(0..last).find(|class| sum(&self.times[..=*class]) >= wanted).unwrap_or(last)])
    }

    /// Of both together.
    #[must_use]
    pub fn and(&self, other: &Self) -> Self {
        self.zip(other, u64::saturating_add)
    }

    /// What came since an earlier reading. Where that was higher, the router has begun anew.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        if self.count() < earlier.count() { *self } else { self.zip(earlier, u64::saturating_sub) }
    }

    fn zip(&self, other: &Self, with: fn(u64, u64) -> u64) -> Self {
        Self {
            statuses: std::array::from_fn(|class| with(self.statuses[class], other.statuses[class])),
            times: std::array::from_fn(|class| with(self.times[class], other.times[class])),
            time: with(self.time, other.time),
        }
    }
}

/// A node may say any numbers.
fn sum(counts: &[u64]) -> u64 {
    counts.iter().fold(0, |sum, count| sum.saturating_add(*count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_counted_by_status_and_time() {
        let mut answers = Answers::default();
        (0..98).for_each(|_| answers.note(200, 1_500));
        let before = answers;
        answers.note(503, 100_000);
        answers.note(999, u64::MAX);
        assert_eq!((answers.count(), answers.errors(), answers.slower_than(Duration::from_millis(2))), (100, 2, 2));
        assert_eq!([50, 99, 100].map(|percent| answers.percentile(percent).as_millis()), [2, 125, 16_000]);
        assert_eq!((answers.since(&before).count(), before.since(&answers).count()), (2, 98));
    }
}
