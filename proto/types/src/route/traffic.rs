//! The request statistics that routers collect for each route. They are never written
//! to the Raft log.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The upper bounds of the latency histogram's buckets, in microseconds. One more bucket holds all
/// larger values.
pub const LATENCY_BUCKETS: [u64; 15] =
    [1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 64_000, 125_000, 250_000, 500_000, 1_000_000, 2_000_000, 4_000_000, 8_000_000, 16_000_000];

/// The statistics of one route and service revision since the router started.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteTraffic {
    /// The service's name.
    pub service: String,
    /// The route's name.
    pub route: String,
    /// The revision of the replicas that handled the requests, or 0 if the router itself responded.
    pub revision: u64,
    /// The response statistics.
    pub answers: ResponseStats,
    /// The number of requests that failed on a replica of this revision and were retried.
    pub retries: u64,
    /// The number of requests that waited for a replica.
    pub held: u64,
    /// The number of requests in flight on the replicas of this revision, across all routes.
    pub open: u64,
    /// The replicas that are currently ejected because of failures.
    pub ejected: Vec<String>,
}

/// Response counts by status and latency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ResponseStats {
    /// The counts by status class, from 1xx to 5xx.
    pub statuses: [u64; 5],
    /// A histogram of the time until the response started. See [`LATENCY_BUCKETS`].
    pub times: [u64; LATENCY_BUCKETS.len() + 1],
    /// The sum of all latencies, in microseconds.
    pub time: u64,
}

impl ResponseStats {
    /// Records one response. `time` is its latency in microseconds.
    pub fn record(&mut self, status: u16, time: u64) {
        self.statuses[usize::from(status / 100).clamp(1, 5) - 1] += 1;
        self.times[LATENCY_BUCKETS.partition_point(|bound| *bound < time)] += 1;
        self.time = self.time.saturating_add(time);
    }

    /// Returns the number of responses.
    #[must_use]
    pub fn count(&self) -> u64 {
        saturating_sum(&self.statuses)
    }

    /// Returns the number of responses with a status of 500 or above.
    #[must_use]
    pub fn errors(&self) -> u64 {
        self.statuses[4]
    }

    /// Returns the number of responses in buckets whose lower bound is at least `time`.
    #[must_use]
    pub fn slower_than(&self, time: Duration) -> u64 {
        saturating_sum(
            self.times.get(LATENCY_BUCKETS.partition_point(|bound| Duration::from_micros(*bound) < time) + 1..).unwrap_or_default(),
        )
    }

    /// Returns the upper bound of the bucket that contains the given percentile, capped at the
    /// largest bound.
    #[must_use]
    pub fn percentile(&self, percent: u64) -> Duration {
        let wanted = saturating_sum(&self.times).saturating_mul(percent).div_ceil(100);
        let last = LATENCY_BUCKETS.len() - 1;
        Duration::from_micros(LATENCY_BUCKETS[(0..last).find(|class| saturating_sum(&self.times[..=*class]) >= wanted).unwrap_or(last)])
    }

    /// Estimates a percentile by interpolating within its bucket, as Prometheus does. Returns `None` if
    /// there are no responses.
    #[must_use]
    pub fn estimate_percentile(&self, percent: u8) -> Option<Duration> {
        let (mut rank, mut lower) = (saturating_sum(&self.times) as f64 * f64::from(percent) / 100.0, Duration::ZERO);
        for (count, upper) in self.times.iter().map(|count| *count as f64).zip(LATENCY_BUCKETS.map(Duration::from_micros)) {
            if count > 0.0 && rank <= count {
                return Some(lower + (upper - lower).mul_f64(rank / count));
            }
            (rank, lower) = (rank - count, upper);
        }
        (rank > 0.0).then_some(lower)
    }

    /// Returns the sum of both sets of counters.
    #[must_use]
    pub fn merged(&self, other: &Self) -> Self {
        self.zip(other, u64::saturating_add)
    }

    /// Returns the increase since an earlier sample. If the earlier sample has a higher count, the
    /// router has restarted in between, so the current counters are returned unchanged.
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

/// Sums without overflow, because nodes can report arbitrary numbers.
fn saturating_sum(counts: &[u64]) -> u64 {
    counts.iter().fold(0, |sum, count| sum.saturating_add(*count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_are_counted_by_status_and_latency() {
        let mut answers = ResponseStats::default();
        (0..98).for_each(|_| answers.record(200, 1_500));
        let before = answers;
        answers.record(503, 100_000);
        answers.record(999, u64::MAX);
        assert_eq!((answers.count(), answers.errors(), answers.slower_than(Duration::from_millis(2))), (100, 2, 2));
        assert_eq!([50, 99, 100].map(|percent| answers.percentile(percent).as_millis()), [2, 125, 16_000]);
        assert_eq!([49, 100].map(|percent| answers.estimate_percentile(percent).unwrap().as_micros()), [1_500, 16_000_000]);
        assert_eq!(ResponseStats::default().estimate_percentile(50), None);
        assert_eq!((answers.since(&before).count(), before.since(&answers).count()), (2, 98));
    }
}
