//! Counts the load of one service for the autoscaler.

use std::time::Instant;

use cluster_types::scaling::RouterLoad;

/// The counters of one service.
pub(crate) struct LoadCounter {
    start: Instant,
    load: RouterLoad,
    /// The requests whose responses have not started.
    waiting: u64,
}

impl Default for LoadCounter {
    fn default() -> Self {
        Self { start: Instant::now(), load: RouterLoad::default(), waiting: 0 }
    }
}

impl LoadCounter {
    pub(crate) fn begin(&mut self, now: Instant) {
        self.read(now);
        (self.waiting, self.load.requests, self.load.open) = (self.waiting + 1, self.load.requests + 1, self.load.open + 1);
    }

    pub(crate) fn respond(&mut self, is_answered: bool, now: Instant) {
        self.read(now);
        (self.waiting, self.load.answered) = (self.waiting - 1, self.load.answered + u64::from(is_answered));
    }

    pub(crate) fn end(&mut self) {
        self.load.open -= 1;
    }

    /// Brings the waiting time up to date, and returns the counters.
    pub(crate) fn read(&mut self, now: Instant) -> RouterLoad {
        let at_us = u64::try_from((now - self.start).as_micros()).unwrap_or(u64::MAX).max(self.load.at_us);
        self.load.waited_us = self.load.waited_us.wrapping_add(self.waiting.wrapping_mul(at_us - self.load.at_us));
        self.load.at_us = at_us;
        RouterLoad { streams: self.load.open.saturating_sub(self.waiting), ..self.load }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unanswered_request_adds_waiting_time_and_a_stream_does_not() {
        let mut counter = LoadCounter::default();
        let [first, second, third] = [0, 10, 100].map(|micros| counter.start + std::time::Duration::from_micros(micros));
        counter.begin(first);
        counter.begin(first);
        counter.respond(true, second);
        assert_eq!(counter.read(third), RouterLoad { at_us: 100, requests: 2, answered: 1, waited_us: 110, open: 2, streams: 1 });
    }
}
