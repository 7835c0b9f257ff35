//! The recent measurements that the rules need beside the state. Only the leader's memory has them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::activity::{Activity, ContainerPort};
use cluster_types::alert::{Problem, Rule};
use cluster_types::route::ResponseStats;
use cluster_types::{ClockOffset, NodeId, Protocol, RequestId, ServiceId, TaskId, Timestamp, bug};

use super::condition::minutes;

/// How long a matching log line counts as a problem.
pub const LOG_MATCH_LIFETIME: Duration = minutes(5);
/// How long the responses of routes are kept.
pub(super) const RESPONSE_WINDOW: Duration = minutes(5);
/// The age at which a reading is no longer used.
const MAX_AGE: Duration = minutes(1);
/// A disk must have grown in each of [`TREND_STEPS`] periods of this length. One large download is
/// therefore no trend.
const TREND_STEP: Duration = minutes(10);
const TREND_STEPS: usize = 3;
/// A route works if it has had this many responses with at most one error in [`RESPONSES_PER_STRAY_ERROR`].
const MIN_SUCCESSES: u64 = 10;
const RESPONSES_PER_STRAY_ERROR: u64 = 20;
/// How long a deploy is suspected of causing the errors that follow it.
pub(super) const DEPLOY_SUSPICION: Duration = minutes(60);

/// The usage of a node. Each pair is the used and the total amount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct NodeReading {
    /// The bytes of memory.
    pub memory: (u64, u64),
    /// The bytes of the file system that holds the data directory.
    pub disk: (u64, u64),
    /// The inodes of that file system.
    pub inodes: (u64, u64),
}

/// The usage of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct ReplicaReading {
    /// The number of busy cores.
    pub cpus: f64,
    /// The bytes of memory.
    pub memory: u64,
}

#[derive(Debug, Clone, Default)]
struct NodeRecord {
    at: Timestamp,
    reading: NodeReading,
    /// The used bytes of the disk at each step of the trend.
    trend: VecDeque<(Timestamp, u64)>,
}

/// When a route last worked, and when it began to fail.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RouteRecord {
    /// The first reading of the latest errors.
    pub(super) onset: Timestamp,
    /// The last reading at which the route had had [`MIN_SUCCESSES`] good responses in a row.
    pub(super) proven: Timestamp,
    last_failure: Timestamp,
    successes: u64,
}

impl RouteRecord {
    fn add(&mut self, now: Timestamp, responses: &ResponseStats) {
        if responses.errors() <= responses.count() / RESPONSES_PER_STRAY_ERROR {
            self.successes = self.successes.saturating_add(responses.count());
            self.proven = if self.successes >= MIN_SUCCESSES { now } else { self.proven };
            return;
        }
        if self.proven >= self.last_failure || now.since(self.last_failure) > RESPONSE_WINDOW {
            self.onset = now;
        }
        (self.last_failure, self.successes) = (now, 0);
    }
}

/// A user's command that holds up a backup, a restore or a restore test, because it shows no progress or
/// does not end.
#[derive(Debug, Clone)]
pub struct StalledCommand {
    /// The key of the volume.
    pub volume: String,
    /// The key of the command in `x-backup`.
    pub setting: &'static str,
    /// The time of its last progress, or of its start if it makes progress.
    pub since: Timestamp,
    /// The time at which the operation fails, unless it makes progress. It is then a problem only if a backup is overdue.
    pub deadline: Option<Timestamp>,
}

/// The recent measurements.
#[derive(Debug, Clone, Default)]
pub struct Readings {
    /// The nodes whose disks were critically full in the last sample.
    pub disk_pressures: std::sync::Arc<BTreeMap<NodeId, crate::base::measurements::DiskPressure>>,
    /// Why the leader cannot write its history, if it cannot.
    pub history_failure: Option<String>,
    /// The offsets of the nodes' clocks from the cluster's time.
    pub clocks: BTreeMap<NodeId, ClockOffset>,
    /// The part of the cluster's time that does not count toward the age of resolved alerts.
    pub unproven_time: Duration,
    /// The stalled commands, by their operations.
    pub stalls: BTreeMap<RequestId, StalledCommand>,
    /// The autoscaler's last decisions.
    pub scaling: BTreeMap<ServiceId, crate::services::autoscale::Decision>,
    /// For each service, the hosts whose routers have ejected a replica, with that replica.
    pub ejections: BTreeMap<String, BTreeSet<(String, String)>>,
    /// The time of the first reading.
    started: Option<Timestamp>,
    nodes: BTreeMap<NodeId, NodeRecord>,
    replicas: BTreeMap<String, (Timestamp, ReplicaReading)>,
    activities: BTreeMap<TaskId, (Timestamp, Arc<Activity>)>,
    /// When a container of each service was last seen listening on each of its target ports.
    served: BTreeMap<ServiceId, BTreeMap<ContainerPort, Timestamp>>,
    routes: BTreeMap<String, VecDeque<(Timestamp, ResponseStats)>>,
    route_records: BTreeMap<String, RouteRecord>,
    /// The tasks that do not listen on the port of a route.
    unreachable: BTreeSet<TaskId>,
    log_matches: BTreeMap<String, (Timestamp, String)>,
}

impl Readings {
    /// Forgets the readings that are too old.
    pub fn expire(&mut self, now: Timestamp) {
        self.started.get_or_insert(now);
        self.nodes.retain(|_, record| now.since(record.at) <= MAX_AGE);
        self.replicas.retain(|_, (at, _)| now.since(*at) <= MAX_AGE);
        self.activities.retain(|_, (at, _)| now.since(*at) <= MAX_AGE);
        self.unreachable.retain(|task| self.activities.contains_key(task));
        self.route_records.retain(|_, record| now.since(record.proven.max(record.last_failure)) <= DEPLOY_SUSPICION);
        self.log_matches.retain(|_, (at, _)| now.since(*at) <= LOG_MATCH_LIFETIME);
        self.routes.values_mut().for_each(|samples| samples.retain(|(at, _)| now.since(*at) < RESPONSE_WINDOW));
        self.routes.retain(|_, samples| !samples.is_empty());
    }

    /// Records the usage of a node.
    pub fn add_node(&mut self, now: Timestamp, node: NodeId, reading: NodeReading) {
        let record = self.nodes.entry(node).or_default();
        (record.at, record.reading) = (now, reading);
        if record.trend.back().is_none_or(|(at, _)| now.since(*at) >= TREND_STEP) {
            record.trend.drain(..record.trend.len().saturating_sub(TREND_STEPS));
            record.trend.push_back((now, reading.disk.0));
        }
    }

    /// Records the usage of a replica, by the name of its task.
    pub fn add_replica(&mut self, now: Timestamp, name: &str, reading: ReplicaReading) {
        self.replicas.insert(name.to_owned(), (now, reading));
    }

    /// Records what a node has seen inside a task's container.
    pub fn add_activity(&mut self, now: Timestamp, view: &View, task: TaskId, activity: Activity) {
        if let Some((service, listeners)) = view.task(task).and_then(|task| view.service(task.service)).zip(activity.listeners.as_ref()) {
            if !self.served.contains_key(&service.id) {
                self.served.retain(|id, _| view.service(*id).is_some());
            }
            let routes = service.spec.routes.iter().map(|route| (route.port, Protocol::Tcp));
            if routes.clone().all(|port| listeners.open.contains(&port)) {
                self.unreachable.remove(&task);
            } else {
                self.unreachable.insert(task);
            }
            let targets = service.spec.ports.iter().map(|port| (port.target, port.protocol)).chain(routes);
            self.served.entry(service.id).or_default().extend(targets.filter(|it| listeners.open.contains(it)).map(|it| (it, now)));
        }
        self.activities.insert(task, (now, Arc::new(activity)));
    }

    /// Records the responses of a route since its previous reading.
    pub fn add_responses(&mut self, now: Timestamp, route: &str, responses: ResponseStats) {
        if responses.count() > 0 {
            self.route_records.entry(route.to_owned()).or_default().add(now, &responses);
            self.routes.entry(route.to_owned()).or_default().push_back((now, responses));
        }
    }

    /// Records a log line that matches one of its service's patterns.
    pub fn add_log_match(&mut self, at: Timestamp, service: &str, line: String) {
        self.log_matches.insert(service.to_owned(), (at, line));
    }

    pub(super) fn node(&self, node: NodeId) -> Option<NodeReading> {
        self.nodes.get(&node).map(|record| record.reading)
    }

    /// Returns when a node's disk will be full, at the slowest of its recent rates of growth.
    pub(super) fn time_until_full(&self, node: NodeId) -> Option<Duration> {
        let NodeRecord { reading, trend, .. } = self.nodes.get(&node).filter(|record| record.trend.len() > TREND_STEPS)?;
        let steps = trend.iter().zip(trend.iter().skip(1));
        let rate = steps.map(|(from, to)| to.1.saturating_sub(from.1) / to.0.since(from.0).as_secs().max(1)).min()?;
        reading.disk.1.saturating_sub(reading.disk.0).checked_div(rate).map(Duration::from_secs)
    }

    pub(super) fn replica(&self, name: &str) -> Option<ReplicaReading> {
        self.replicas.get(name).map(|(_, reading)| *reading)
    }

    pub(super) fn activity(&self, task: TaskId) -> Option<(Timestamp, Arc<Activity>)> {
        self.activities.get(&task).cloned()
    }

    /// Returns the tasks that do not listen on the port of one of their routes.
    #[must_use]
    pub fn unreachable_tasks(&self) -> BTreeSet<TaskId> {
        self.unreachable.clone()
    }

    pub(super) fn route_record(&self, route: &str) -> RouteRecord {
        self.route_records.get(route).copied().unwrap_or_default()
    }

    pub(super) fn served_ports(&self, service: ServiceId) -> BTreeMap<ContainerPort, Timestamp> {
        self.served.get(&service).cloned().unwrap_or_default()
    }

    pub(super) fn responses(&self, route: &str, now: Timestamp, window: Duration) -> ResponseStats {
        let samples = self.routes.get(route).into_iter().flatten().filter(|(at, _)| now.since(*at) < window || bug!(ErrorsKept));
        samples.fold(ResponseStats::default(), |sum, (_, responses)| sum.merged(responses))
    }

    pub(super) fn log_match(&self, service: &str) -> Option<&str> {
        self.log_matches.get(service).map(|(_, line)| line.as_str())
    }

    /// Returns whether there are enough readings to tell that a problem is over.
    pub(super) fn can_clear(&self, view: &View, problem: &Problem, now: Timestamp) -> bool {
        let has_steps = |steps: usize| {
            let nodes = || view.nodes_by_hostname(&problem.name);
            nodes().next().is_none() || nodes().any(|node| self.nodes.get(&node.id).is_some_and(|record| record.trend.len() > steps))
        };
        match problem.rule {
            Rule::DiskFull | Rule::NodeMemory | Rule::NodeNetwork => has_steps(0),
            Rule::DiskFilling => has_steps(TREND_STEPS),
            Rule::RouteErrors | Rule::Latency if view.service_by_name(&problem.name).is_none() => true,
            Rule::RouteErrors | Rule::Latency => self.started.is_some_and(|started| now.since(started) >= RESPONSE_WINDOW),
            _ => true,
        }
    }
}
