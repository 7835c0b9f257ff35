//! A fleet of fake agents in one process, for `cluster-bench agents` and for load tests of
//! managers. The agents have real sessions and task state machines, but no containers and no
//! persistence.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_fake_runtime::FakeRuntime;
use cluster_types::{NodeDescription, NodeId, Platform, Reservation};
use futures::StreamExt as _;

use cluster_agent::{Agent, AgentConfig, Dial, SessionState, TaskStoreError};

use crate::endpoint_counter::EndpointCounter;

/// The number of agents that start concurrently. It is limited because handshakes are expensive for
/// the managers.
const MAX_CONCURRENT_STARTS: usize = 64;
/// The minimum interval at which the fleet's progress is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The sleep between polls is at least this multiple of the time that a poll takes, which limits
/// the CPU usage of polling.
const POLL_SLEEP_FACTOR: u32 = 50;

/// A fake node with its own identity and certificate.
#[derive(Clone)]
pub(crate) struct FleetNode {
    /// The node's ID.
    pub(crate) node: NodeId,
    /// Creates the node's channels to the managers.
    pub(crate) dial: Arc<dyn Dial>,
}

/// A group of fake agents in one process.
pub(crate) struct FakeFleet {
    agents: Vec<(Agent, Arc<FakeRuntime>, Arc<EndpointCounter>)>,
}

/// The progress of a fleet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct FleetProgress {
    /// The number of agents with an open session.
    pub(crate) sessions: usize,
    /// The number of running fake containers.
    pub(crate) running: usize,
    /// The number of tasks whose running status is committed to the managers' log.
    pub(crate) acknowledged: u64,
}

/// The error returned when a fleet does not reach a target in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("timed out after {waited:?} with {} sessions, {} running tasks and {} acknowledged tasks (target: {wanted})", .progress.sessions, .progress.running, .progress.acknowledged)]
pub(crate) struct FleetTimeout {
    /// The time spent waiting.
    pub(crate) waited: Duration,
    /// The target number of sessions or tasks.
    pub(crate) wanted: u64,
    /// The progress at the time of the timeout.
    pub(crate) progress: FleetProgress,
}

impl FakeFleet {
    /// Starts an agent for each node. The sessions open in the background.
    ///
    /// # Errors
    /// Fails if [`Agent::start`] fails for any node.
    pub(crate) async fn start(nodes: Vec<FleetNode>, managers: Vec<String>) -> Result<Self, TaskStoreError> {
        let peers = nodes.len().saturating_sub(1);
        let starting = nodes.into_iter().enumerate().map(|(number, node)| start_one((number, peers), node, managers.clone()));
        let started: Vec<_> = futures::stream::iter(starting).buffer_unordered(MAX_CONCURRENT_STARTS).collect().await;
        Ok(Self { agents: started.into_iter().collect::<Result<_, _>>()? })
    }

    /// Returns the fleet's current progress.
    #[must_use]
    pub(crate) fn progress(&self) -> FleetProgress {
        let mut progress = FleetProgress { acknowledged: self.acknowledged(), ..FleetProgress::default() };
        for (agent, runtime, _) in &self.agents {
            progress.sessions += usize::from(self.is_open(agent));
            progress.running += runtime.running().len();
        }
        progress
    }

    /// Returns the total size of the network view items that the agents have received.
    pub(crate) fn view_bytes(&self) -> usize {
        self.agents.iter().map(|(agent, ..)| agent.view_bytes()).sum()
    }

    fn is_open(&self, agent: &Agent) -> bool {
        matches!(agent.status().presence, SessionState::Open { .. })
    }

    fn acknowledged(&self) -> u64 {
        self.agents.iter().map(|(agent, ..)| agent.running_committed()).sum()
    }

    /// Waits until every agent has a session, and returns the elapsed time.
    ///
    /// # Errors
    /// Fails if the timeout `timeout` expires first.
    pub(crate) async fn connected(&self, timeout: Duration) -> Result<Duration, FleetTimeout> {
        let all = || self.agents.iter().all(|(agent, ..)| self.is_open(agent));
        self.wait_until(all, self.agents.len() as u64, timeout).await
    }

    /// Waits until every agent knows all others as its peers, which is the last effect of their joining.
    pub(crate) async fn know_each_other(&self, timeout: Duration) -> Result<Duration, FleetTimeout> {
        let all = || self.agents.iter().all(|(.., view)| view.has_all_peers());
        self.wait_until(all, self.agents.len() as u64, timeout).await
    }

    /// Waits until `tasks` tasks have been acknowledged as running since the fleet started, and
    /// returns the time spent waiting.
    ///
    /// # Errors
    /// Fails if the timeout `timeout` expires first.
    pub(crate) async fn acknowledged_tasks(&self, tasks: u64, timeout: Duration) -> Result<Duration, FleetTimeout> {
        self.wait_until(|| self.acknowledged() >= tasks, tasks, timeout).await
    }

    /// Waits until every node that runs a task knows all `count` endpoints, or all in its group, and returns the time spent
    /// waiting.
    pub(crate) async fn complete_views(&self, count: u64, timeout: Duration) -> Result<Duration, FleetTimeout> {
        let all = || {
            let mut groups = self.groups();
            let whole = groups.remove(&None);
            whole.is_none_or(|(_, known)| known >= count)
                && (groups.is_empty() || groups.values().map(|(_, known)| known).sum::<u64>() >= count)
        };
        self.wait_until(all, count, timeout).await
    }

    /// Returns the ratio between the largest and the smallest share of a replica, if all nodes sent equally much traffic.
    pub(crate) fn share_ratio(&self) -> f64 {
        let shares = Vec::from_iter(self.groups().into_values().map(|(nodes, endpoints)| f64::from(nodes) / endpoints as f64));
        shares.iter().copied().fold(0.0, f64::max) / shares.iter().copied().fold(f64::MAX, f64::min)
    }

    /// Returns the number of nodes in each group, and the fewest endpoints that one of them knows.
    fn groups(&self) -> BTreeMap<Option<u16>, (u32, u64)> {
        let mut groups = BTreeMap::new();
        for (.., endpoints) in self.agents.iter().filter(|(agent, ..)| agent.running_committed() > 0) {
            let (group, known) = endpoints.count().unwrap_or_default();
            let (nodes, fewest) = groups.entry(group).or_insert((0, known));
            (*nodes, *fewest) = (*nodes + 1, known.min(*fewest));
        }
        groups
    }

    async fn wait_until(&self, reached: impl Fn() -> bool, wanted: u64, timeout: Duration) -> Result<Duration, FleetTimeout> {
        let begun = Instant::now();
        loop {
            let looked = Instant::now();
            if reached() {
                return Ok(begun.elapsed());
            }
            if begun.elapsed() > timeout {
                return Err(FleetTimeout { waited: begun.elapsed(), wanted, progress: self.progress() });
            }
            tokio::time::sleep(POLL_INTERVAL.max(looked.elapsed() * POLL_SLEEP_FACTOR)).await;
        }
    }

    /// Shuts down all agents.
    pub(crate) async fn shutdown(self) {
        futures::future::join_all(self.agents.iter().map(|(agent, ..)| agent.shutdown())).await;
    }
}

async fn start_one(
    (number, peers): (usize, usize),
    node: FleetNode,
    managers: Vec<String>,
) -> Result<(Agent, Arc<FakeRuntime>, Arc<EndpointCounter>), TaskStoreError> {
    let runtime = Arc::new(FakeRuntime::new());
    let describe = move || NodeDescription {
        hostname: format!("fake-{number}"),
        platform: Platform { os: "linux".to_owned(), arch: std::env::consts::ARCH.to_owned() },
        // The capacity is large so that reservations never block scheduling.
        capacity: Reservation { nano_cpus: 64_000_000_000, memory: 256 << 30 },
        version: env!("CARGO_PKG_VERSION").to_owned(),
        data_address: data_address(number),
        generic: std::collections::BTreeMap::new(),
        registry: None,
        format: cluster_types::FormatVersion::CURRENT,
        standalone: Default::default(),
    };
    // Fake agents receive network views, so they put the same load on the managers as real nodes.
    // They decode and keep each view, but have no data path to configure.
    let endpoints = Arc::new(EndpointCounter::new(peers));
    let config =
        AgentConfig { data_path: endpoints.clone(), describe: Arc::new(describe), ..AgentConfig::new(node.node, node.dial, managers) };
    Ok((Agent::start(config, Arc::clone(&runtime) as Arc<dyn cluster_runtime::Runtime>).await?, runtime, endpoints))
}

/// Returns an unused address from the range reserved for benchmarks. Giving each fake node a data
/// address makes the fake nodes overlay peers of each other, like real nodes.
fn data_address(number: usize) -> Option<Ipv4Addr> {
    const RANGE: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 0);
    Some(Ipv4Addr::from(u32::from(RANGE) + u32::try_from(number % (1 << 17)).ok()?))
}
