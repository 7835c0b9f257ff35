//! Turns readings of counters into the demand that is reported. The code is pure.

use std::collections::BTreeMap;
use std::time::Instant;

use cluster_types::scaling::RouterLoad;
use cluster_types::{Demand, Demands, ServiceId};

/// The time constant with which the rate is smoothed.
const SMOOTHING_SECONDS: f64 = 10.0;
/// A rate is reported again when it has changed by one part in this many.
const REPORT_PRECISION: u32 = 16;

/// The state of one divided service. A counter that could not be read is `None`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reading {
    pub(super) service: ServiceId,
    pub(super) connections: Option<u64>,
    pub(super) router: Option<RouterLoad>,
    pub(super) is_queried: bool,
    pub(super) has_all: bool,
}

#[derive(Default)]
pub(super) struct DemandMeter(BTreeMap<ServiceId, ServiceMeter>);

#[derive(Default)]
struct ServiceMeter {
    read_at: Option<Instant>,
    connections: Option<u64>,
    requests: Option<u64>,
    per_minute: f64,
    had_streams: bool,
}

impl DemandMeter {
    /// Updates `reported` if the demand differs enough from it, and returns whether it did.
    pub(super) fn update(&mut self, readings: &[Reading], now: Instant, reported: &mut Demands) -> bool {
        self.0.retain(|service, _| readings.iter().any(|reading| reading.service == *service));
        let all = readings.iter().map(|reading| (reading.service, self.0.entry(reading.service).or_default().update(reading, now)));
        let demands: Demands = all.filter(|(_, demand)| *demand != Demand::default()).collect();
        let is_alike = |(old, new): (&Demand, &Demand)| {
            old.rate.abs_diff(new.rate) <= old.rate / REPORT_PRECISION && *old == Demand { rate: old.rate, ..*new }
        };
        let has_changed = reported.keys().ne(demands.keys()) || !reported.values().zip(demands.values()).all(is_alike);
        if has_changed {
            *reported = demands;
        }
        has_changed
    }
}

impl ServiceMeter {
    #[expect(clippy::cast_possible_truncation, reason = "the conversion saturates")]
    fn update(&mut self, reading: &Reading, now: Instant) -> Demand {
        let events =
            increase(&mut self.connections, reading.connections) + increase(&mut self.requests, reading.router.map(|load| load.requests));
        let seconds = self.read_at.replace(now).map_or(0.0, |before| (now - before).as_secs_f64());
        self.per_minute = self.per_minute * (-seconds / SMOOTHING_SECONDS).exp() + events as f64 * 60.0 / SMOOTHING_SECONDS;
        // A router closes its streams to a replica that leaves the view, so it must not lose replicas that are running.
        let has_streams = reading.router.map_or(self.had_streams, |load| load.streams > 0);
        let has_lasting_streams = std::mem::replace(&mut self.had_streams, has_streams) && has_streams;
        Demand { rate: self.per_minute.round() as u32, needs_all: reading.is_queried || has_lasting_streams, has_all: reading.has_all }
    }
}

/// Returns the increase of a counter that may have started at zero again.
fn increase(last: &mut Option<u64>, current: Option<u64>) -> u64 {
    current.and_then(|current| last.replace(current).map(|last| current.checked_sub(last).unwrap_or(current))).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const SERVICE: ServiceId = ServiceId::from_bits(1);

    /// Takes one reading per second, and returns the reports.
    fn reports(counters: impl IntoIterator<Item = (Option<u64>, RouterLoad)>) -> Vec<Option<Demand>> {
        let (mut meter, mut reported, start) = (DemandMeter::default(), Demands::new(), Instant::now());
        let report = |((connections, router), second)| {
            let reading = Reading { service: SERVICE, connections, router: Some(router), is_queried: false, has_all: false };
            meter.update(&[reading], start + Duration::from_secs(second), &mut reported).then(|| reported.get(&SERVICE).copied())
        };
        counters.into_iter().zip(0..).filter_map(report).collect()
    }

    #[test]
    fn steady_traffic_is_reported_only_until_its_rate_has_settled() {
        let steady =
            |seconds| (0..seconds).map(|second| (Some(7 + second * 10), RouterLoad { requests: second * 90, ..Default::default() }));
        let all = reports(steady(60));
        assert!((5_400..6_600).contains(&all.last().unwrap().unwrap().rate), "{all:?}");
        assert_eq!(reports(steady(600)), all);
    }

    #[test]
    fn an_unused_service_is_not_reported_and_counters_may_restart_or_fail() {
        assert_eq!(reports([Some(500), None, Some(500), Some(0)].map(|count| (count, RouterLoad::default()))), []);
        let once = reports((0..100).map(|second| (Some(second.min(1)), RouterLoad::default())));
        assert_eq!((once[0].map(|demand| demand.rate), once.last()), (Some(6), Some(&None)));
    }

    #[test]
    fn only_streams_that_last_need_all_endpoints() {
        let needs = |streams: [u64; 3]| reports(streams.map(|streams| (None, RouterLoad { streams, ..Default::default() })));
        assert_eq!(needs([1, 0, 1]), []);
        assert_eq!(needs([1, 1, 0]), [Some(Demand { needs_all: true, ..Demand::default() }), None]);
    }
}
