//! The recent load of a service, and its averages.

use std::collections::VecDeque;
use std::time::Duration;

use cluster_types::Timestamp;
use cluster_types::scaling::Signal;

/// The window for a sudden load.
pub(super) const SURGE: Duration = Duration::from_secs(1);
/// The window for adding replicas.
pub(super) const SHORT: Duration = Duration::from_secs(6);
/// The window for removing replicas.
pub(super) const LONG: Duration = Duration::from_secs(60);

/// The total load of a service since the previous reading.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Load {
    /// The CPU time, in percent of one replica's size.
    pub cpu: f64,
    /// The same in cores.
    pub cores: f64,
    /// The average number of requests that wait for a response.
    pub in_flight: f64,
    /// The arriving requests per second.
    pub rate: f64,
    /// The requests per second that get a response other than a server error.
    pub throughput: f64,
    /// Whether any request has arrived or is open.
    pub is_active: bool,
    /// Whether readings are missing. They count as zero.
    pub is_incomplete: bool,
}

impl Load {
    pub(super) fn of(&self, signal: Signal) -> f64 {
        [self.cpu, self.in_flight, self.rate][signal as usize]
    }
}

/// The readings of the longest window, the newest first.
#[derive(Debug, Default)]
pub(super) struct Window(VecDeque<(Timestamp, Load)>);

impl Window {
    pub(super) fn push(&mut self, now: Timestamp, load: Load) {
        self.0.push_front((now, load));
        self.0.retain(|(at, _)| now.since(*at) < LONG);
    }

    pub(super) fn mean(&self, window: Duration, value: impl Fn(&Load) -> f64) -> f64 {
        self.within(window).map(value).sum::<f64>() / self.within(window).count() as f64
    }

    /// Returns the level that a signal has kept in the last two readings.
    pub(super) fn sustained(&self, signal: Signal) -> f64 {
        let [last, previous] = [0, 1].map(|age| self.0.get(age).map_or(0.0, |(_, load)| load.of(signal)));
        last.min(previous)
    }

    fn within(&self, window: Duration) -> impl Iterator<Item = &Load> {
        self.0.iter().take_while(move |(at, _)| self.0[0].0.since(*at) < window).map(|(_, load)| load)
    }
}
