//! Turns the cumulative counters that nodes report into the increases of one interval.

use std::collections::BTreeMap;

use cluster_api::pb::{self, HistoryPoint, SeriesKind};
use cluster_types::Timestamp;
use cluster_types::route::ResponseStats;

use crate::{Frame, MINUTE_MS};

/// The age at which a node's previous sample is forgotten. What it counted during a longer silence
/// would otherwise appear as a spike.
const MAX_BASELINE_AGE_MS: u64 = MINUTE_MS;

/// The previous sample of each node and router. A first sample only sets the baseline.
#[derive(Debug, Default)]
pub struct Sampler {
    previous: Timestamp,
    hosts: BTreeMap<String, HostBaseline>,
    routers: BTreeMap<String, RouterBaseline>,
}

#[derive(Debug)]
struct HostBaseline {
    at: Timestamp,
    host: pb::Counters,
    tasks: BTreeMap<String, pb::Counters>,
}

#[derive(Debug)]
struct RouterBaseline {
    at: Timestamp,
    /// The counters by service, route and revision.
    routes: BTreeMap<(String, String, u64), ResponseStats>,
}

/// A frame that is being filled.
struct Interval {
    frame: Frame,
    end: Timestamp,
    covered_ms: u64,
}

impl Interval {
    fn add(&mut self, kind: SeriesKind, name: &str, point: &HistoryPoint) {
        let empty = || HistoryPoint { covered_ms: self.covered_ms, ..HistoryPoint::default() };
        self.frame.0.entry((kind, name.to_owned())).or_insert_with(empty).combine(point);
    }
}

impl Sampler {
    /// Returns the frame for the time since the previous call, given the responses that arrived.
    pub fn sample(&mut self, now: Timestamp, hosts: &[pb::UsageResponse], routers: &[pb::UsageResponse]) -> Frame {
        let is_recent = |at: Timestamp| now.0.saturating_sub(at.0) <= MAX_BASELINE_AGE_MS;
        self.hosts.retain(|_, baseline| is_recent(baseline.at));
        self.routers.retain(|_, baseline| is_recent(baseline.at));
        let covered_ms = now.0.saturating_sub(std::mem::replace(&mut self.previous, now).0);
        let mut interval = Interval { frame: Frame::default(), end: now, covered_ms };
        hosts.iter().for_each(|response| self.add_host(&mut interval, response));
        routers.iter().for_each(|response| self.add_router(&mut interval, response));
        interval.frame
    }

    fn add_host(&mut self, interval: &mut Interval, response: &pb::UsageResponse) {
        let Some(host) = response.host else { return };
        let tasks = response.tasks.iter().map(|task| (task.task.clone(), task.counters.unwrap_or_default())).collect();
        let Some(before) = self.hosts.insert(response.node.clone(), HostBaseline { at: interval.end, host, tasks }) else { return };
        let elapsed_ms = interval.end.0.saturating_sub(before.at.0);
        let point = HistoryPoint {
            disk_used: response.disk_used,
            disk_size: response.usable_disk_size(),
            ..increase(&before.host, &host, elapsed_ms)
        };
        interval.frame.0.insert((SeriesKind::Node, response.node_hostname.clone()), point);
        for task in &response.tasks {
            // A container without a baseline has started since the previous sample.
            let point =
                increase(&before.tasks.get(&task.task).copied().unwrap_or_default(), &task.counters.unwrap_or_default(), elapsed_ms);
            interval.add(SeriesKind::Replica, &task.task_name, &point);
            interval.add(SeriesKind::Service, &task.service_name, &point);
        }
    }

    fn add_router(&mut self, interval: &mut Interval, response: &pb::UsageResponse) {
        let entry = |traffic: &pb::RouteTraffic| ((traffic.service.clone(), traffic.route.clone(), traffic.revision), traffic.into());
        let routes: BTreeMap<_, ResponseStats> = response.routes.iter().map(entry).collect();
        if let Some(before) = self.routers.get_mut(&response.node) {
            // A node reports no routes if its router is too busy to respond, and the baseline still applies.
            if routes.is_empty() {
                before.at = interval.end;
                return;
            }
            for (key, responses) in &routes {
                let mut point = HistoryPoint::default();
                point.set_responses(&responses.since(&before.routes.get(key).copied().unwrap_or_default()));
                interval.add(SeriesKind::Service, &key.0, &point);
                interval.add(SeriesKind::Route, &key.1, &point);
            }
        }
        self.routers.insert(response.node.clone(), RouterBaseline { at: interval.end, routes });
    }
}

/// Returns the point between two samples. A counter that went back, as after a reboot, adds nothing.
fn increase(before: &pb::Counters, now: &pb::Counters, covered_ms: u64) -> HistoryPoint {
    let cpu_us = now.cpu_ns.saturating_sub(before.cpu_ns) / 1_000;
    HistoryPoint {
        covered_ms,
        cpu_us,
        peak_millicpus: cpu_us.div_ceil(covered_ms.max(1)),
        memory: now.memory,
        peak_memory: now.memory,
        received: now.received.saturating_sub(before.received),
        sent: now.sent.saturating_sub(before.sent),
        read: now.read.saturating_sub(before.read),
        written: now.written.saturating_sub(before.written),
        ..HistoryPoint::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn web(frame: &Frame) -> Option<&HistoryPoint> {
        frame.0.get(&(SeriesKind::Service, "web".to_owned()))
    }

    #[test]
    fn a_service_adds_up_its_containers_including_new_ones() {
        let mut sampler = Sampler::default();
        let mut sample = |second: u64, tasks: &[(&str, u64)]| {
            let task = |(id, seconds): &(&str, u64)| {
                let counters = Some(pb::Counters { cpu_ns: seconds * 1_000_000_000, memory: 5, ..Default::default() });
                pb::TaskUsage { task: (*id).to_owned(), service_name: "web".to_owned(), counters, ..Default::default() }
            };
            let response =
                pb::UsageResponse { host: Some(pb::Counters::default()), tasks: tasks.iter().map(task).collect(), ..Default::default() };
            web(&sampler.sample(Timestamp(second * 1_000), &[response], &[])).map(|point| (point.cpus(), point.memory))
        };
        assert_eq!(sample(10, &[("a", 900)]), None);
        assert_eq!(sample(20, &[("a", 910), ("b", 5)]), Some((1.5, 10)));
        assert_eq!(sample(500, &[("b", 400)]), None, "a long silence is a gap");
    }

    #[test]
    fn each_request_counts_once_when_a_router_is_silent_or_restarts() {
        let mut sampler = Sampler::default();
        let counted = (1..).zip([Some(100), Some(110), None, Some(130), Some(4)]).map(|(round, total)| {
            let traffic =
                total.map(|total| pb::RouteTraffic { service: "web".to_owned(), statuses: vec![0, total, 0, 0, 0], ..Default::default() });
            let response = pb::UsageResponse { routes: Vec::from_iter(traffic), ..Default::default() };
            web(&sampler.sample(Timestamp(round * 10_000), &[], &[response])).map(|point| point.responses().count())
        });
        assert_eq!(Vec::from_iter(counted), [None, Some(10), None, Some(20), Some(4)]);
    }
}
