//! The arithmetic of history points, which managers and clients share. It saturates, because nodes can
//! report arbitrary numbers.

use cluster_types::route::ResponseStats;

use crate::pb;

impl pb::HistoryPoint {
    /// Adds the point of another interval of the same series.
    pub fn extend(&mut self, other: &Self) {
        let weight = |point: &Self| u128::from(point.memory) * u128::from(point.covered_ms);
        let covered_ms = self.covered_ms.saturating_add(other.covered_ms);
        self.memory = u64::try_from(weight(self).saturating_add(weight(other)) / u128::from(covered_ms.max(1))).unwrap_or(u64::MAX);
        self.covered_ms = covered_ms;
        self.peak_millicpus = self.peak_millicpus.max(other.peak_millicpus);
        self.peak_memory = self.peak_memory.max(other.peak_memory);
        self.disk_used = self.disk_used.max(other.disk_used);
        self.disk_size = self.disk_size.max(other.disk_size);
        self.add_counters(other);
    }

    /// Adds the point of another container or router in the same interval.
    pub fn combine(&mut self, other: &Self) {
        self.memory = self.memory.saturating_add(other.memory);
        self.peak_memory = self.peak_memory.saturating_add(other.peak_memory);
        self.add_counters(other);
        self.peak_millicpus = self.cpu_us.div_ceil(self.covered_ms.max(1));
    }

    fn add_counters(&mut self, other: &Self) {
        self.cpu_us = self.cpu_us.saturating_add(other.cpu_us);
        self.received = self.received.saturating_add(other.received);
        self.sent = self.sent.saturating_add(other.sent);
        self.read = self.read.saturating_add(other.read);
        self.written = self.written.saturating_add(other.written);
        if !other.statuses.is_empty() {
            self.set_responses(&self.responses().merged(&other.responses()));
        }
    }

    /// Returns the responses in the interval.
    #[must_use]
    pub fn responses(&self) -> ResponseStats {
        ResponseStats {
            statuses: std::array::from_fn(|class| self.statuses.get(class).copied().unwrap_or_default()),
            times: std::array::from_fn(|bucket| self.times.get(bucket).copied().unwrap_or_default()),
            time: self.time_us,
        }
    }

    /// Sets the responses in the interval, if there were any.
    pub fn set_responses(&mut self, responses: &ResponseStats) {
        if responses.count() > 0 {
            (self.statuses, self.times, self.time_us) = (responses.statuses.into(), responses.times.into(), responses.time);
        }
    }

    /// Converts one of this point's counters to a rate per second.
    #[must_use]
    pub fn rate(&self, counter: u64) -> f64 {
        counter as f64 * 1_000.0 / self.covered_ms.max(1) as f64
    }

    /// Returns the average number of busy cores.
    #[must_use]
    pub fn cpus(&self) -> f64 {
        self.rate(self.cpu_us) / 1e6
    }
}

impl pb::UsageResponse {
    /// Returns the size of the node's disk without the space that is reserved for root, as `df` does
    /// for its percentage.
    #[must_use]
    pub fn usable_disk_size(&self) -> u64 {
        self.headroom.map_or(self.disk_size, |headroom| self.disk_used.saturating_add(headroom.available))
    }
}
