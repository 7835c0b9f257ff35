//! Resource usage of nodes, services and tasks. All nodes are sampled at once, and rates are
//! computed from two consecutive samples.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_api::pb;

use crate::route::{RouteKey, RouteLoad, RouteSamples};
use crate::{Client, Failure};

/// The interval between the first two samples: long enough to measure CPU usage, short enough not
/// to be noticed.
const FIRST_SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// Resource usage. Rates are per second, and `None` if there is only one sample.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Load {
    /// CPUs in use: 1.5 means one and a half CPUs.
    pub cpus: Option<f64>,
    /// Bytes received over the network.
    pub received: Option<f64>,
    /// Bytes sent over the network.
    pub sent: Option<f64>,
    /// Bytes read from disk.
    pub read: Option<f64>,
    /// Bytes written to disk.
    pub written: Option<f64>,
    /// The latest counters.
    pub now: pb::Counters,
}

impl Load {
    /// Computes the usage between two samples of the same counters.
    pub fn between(before: Option<&pb::Counters>, now: &pb::Counters) -> Self {
        let Some(before) = before.filter(|before| before.at_ns < now.at_ns) else { return Self { now: *now, ..Self::default() } };
        let passed = (now.at_ns - before.at_ns) as f64;
        // A counter that decreased was reset, so it has no rate.
        let rate = |counter: fn(&pb::Counters) -> u64| Some(counter(now).checked_sub(counter(before))? as f64 / passed);
        let per_second = |counter| rate(counter).map(|rate| rate * 1e9);
        Self {
            cpus: rate(|counters| counters.cpu_ns),
            received: per_second(|counters| counters.received),
            sent: per_second(|counters| counters.sent),
            read: per_second(|counters| counters.read),
            written: per_second(|counters| counters.written),
            now: *now,
        }
    }

    /// Returns the sum of two usages.
    pub fn combine(self, other: Self) -> Self {
        let sum = |one: Option<f64>, other: Option<f64>| one.zip(other).map(|(one, other)| one + other).or(one).or(other);
        let (now, more) = (self.now, other.now);
        Self {
            cpus: sum(self.cpus, other.cpus),
            received: sum(self.received, other.received),
            sent: sum(self.sent, other.sent),
            read: sum(self.read, other.read),
            written: sum(self.written, other.written),
            now: pb::Counters {
                at_ns: now.at_ns.max(more.at_ns),
                cpu_ns: now.cpu_ns + more.cpu_ns,
                memory: now.memory + more.memory,
                processes: now.processes + more.processes,
                received: now.received + more.received,
                sent: now.sent + more.sent,
                read: now.read + more.read,
                written: now.written + more.written,
            },
        }
    }
}

/// A task and its resource usage.
#[derive(Debug, Clone, PartialEq)]
pub struct TaskLoad {
    /// The task's names and limits.
    pub usage: pb::TaskUsage,
    /// The hostname of the task's node.
    pub node_hostname: String,
    /// The node's total memory in bytes.
    pub node_memory: u64,
    /// The task's resource usage.
    pub load: Load,
}

/// One sample of everything that was requested.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct UsageSample {
    /// The nodes that responded.
    pub nodes: Vec<(pb::UsageResponse, Load)>,
    /// The requested tasks.
    pub tasks: Vec<TaskLoad>,
    /// The traffic of each route, if requested.
    pub routes: BTreeMap<RouteKey, RouteLoad>,
    /// Warnings about nodes that did not respond.
    pub warnings: Vec<String>,
}

/// Samples usage, once or repeatedly.
pub struct UsagePoller<'a> {
    client: &'a Client,
    request: pb::UsageRequest,
    /// The previous counters, by node or task ID.
    before: BTreeMap<String, pb::Counters>,
    routes: RouteSamples,
}

impl<'a> UsagePoller<'a> {
    /// Takes a first sample and waits briefly, so that the next sample has rates.
    pub async fn start(client: &'a Client, request: pb::UsageRequest) -> Result<Self, Failure> {
        let mut look = Self { client, request, before: BTreeMap::new(), routes: RouteSamples::default() };
        look.next().await?;
        tokio::time::sleep(if look.request.routes { 10 * FIRST_SAMPLE_INTERVAL } else { FIRST_SAMPLE_INTERVAL }).await;
        Ok(look)
    }

    /// Samples the routers' request counters for `services`, or for all services if it is empty. On
    /// failure, such as without a leader, the sample holds only a warning.
    pub async fn sample_routes(client: &'a Client, services: Vec<String>) -> UsageSample {
        let request = pb::UsageRequest { routes: true, references: services, ..pb::UsageRequest::default() };
        let read = Self { client, request, before: BTreeMap::new(), routes: RouteSamples::default() }.next().await;
        read.unwrap_or_else(|failure| UsageSample {
            warnings: vec![format!("request counts are unavailable: {}", failure.what)],
            ..UsageSample::default()
        })
    }

    /// Returns the usage since the previous sample.
    pub async fn next(&mut self) -> Result<UsageSample, Failure> {
        let mut answers = self.client.control().usage(self.request.clone()).await?.into_inner();
        let (mut usage_sample, mut read) = (UsageSample::default(), BTreeMap::new());
        while let Some(mut answer) = answers.message().await? {
            if !answer.silent.is_empty() {
                usage_sample.warnings.push(format!("{} {}: its usage is not included", answer.node_hostname, answer.silent));
                continue;
            }
            self.routes.add(&answer, &mut usage_sample.routes);
            let node_memory = answer.capacity.unwrap_or_default().memory;
            for usage in std::mem::take(&mut answer.tasks) {
                let load = self.load(&mut read, &usage.task, usage.counters);
                usage_sample.tasks.push(TaskLoad { usage, node_hostname: answer.node_hostname.clone(), node_memory, load });
            }
            let load = self.load(&mut read, &answer.node, answer.host);
            usage_sample.nodes.push((answer, load));
        }
        usage_sample.warnings.sort();
        self.before = read;
        Ok(usage_sample)
    }

    fn load(&self, read: &mut BTreeMap<String, pb::Counters>, id: &str, counters: Option<pb::Counters>) -> Load {
        let now = counters.unwrap_or_default();
        read.insert(id.to_owned(), now);
        Load::between(self.before.get(id), &now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_rates_are_computed_from_two_samples() {
        let before = pb::Counters { at_ns: 1_000_000_000, cpu_ns: 500, received: 100, written: 9, ..Default::default() };
        let now = pb::Counters { at_ns: 1_500_000_000, cpu_ns: 250_000_500, received: 1_100, written: 8, memory: 7, ..Default::default() };
        let load = Load::between(Some(&before), &now);
        assert_eq!((load.cpus, load.received, load.now.memory), (Some(0.5), Some(2_000.0), 7));
        assert_eq!(load.written, None, "the counter was reset");
        assert_eq!(Load::between(None, &now).cpus, None);
        assert_eq!(Load::between(Some(&now), &now).cpus, None, "no time has passed");
        let both = load.combine(load).combine(Load::between(None, &now));
        assert_eq!((both.cpus, both.now.memory), (Some(1.0), 21));
    }
}
