//! Metrics under the names that Docker and Swarm use, so that existing dashboards and collectors
//! keep working. Docker's quirks are preserved: some gauges end in `_total`, and workers report 0
//! for manager metrics.

use cluster_manager::ClusterMetrics;
use cluster_types::{NodeState, TaskState};

use crate::page::Page;
use cluster_host::machine;
use cluster_membership::NodeHandle;

/// The node states and their label values.
pub(crate) const NODE_STATES: [(NodeState, &str); 4] =
    [(NodeState::Unknown, "unknown"), (NodeState::Ready, "ready"), (NodeState::Disconnected, "disconnected"), (NodeState::Down, "down")];

/// Writes Docker's container and host metrics.
pub(crate) fn engine(page: &mut Page, part: Option<&NodeHandle>, running: u64, stopped: u64) {
    let mut states = page.gauge("engine_daemon_container_states_containers", "Number of containers, by state (Docker-compatible).");
    for (state, count) in [("paused", 0), ("running", running), ("stopped", stopped)] {
        states.sample(&[("state", state)], count);
    }
    let capacity = machine::describe(None).capacity;
    page.gauge("engine_daemon_engine_cpus_cpus", "Number of CPUs of the host (Docker-compatible).").set(capacity.nano_cpus / 1_000_000_000);
    page.gauge("engine_daemon_engine_memory_bytes", "Total memory of the host (Docker-compatible).").set(capacity.memory);
    if let Some(part) = part {
        let identity = part.credentials.identity();
        let (node, cluster) = (identity.node.to_string(), identity.cluster.to_string());
        page.gauge("swarm_node_info", "Node ID and cluster ID of this node (Docker-compatible).")
            .sample(&[("node_id", &node), ("swarm_id", &cluster)], 1);
    }
}

/// Writes the Swarm metrics of a manager.
pub(crate) fn manager(page: &mut Page, tally: &ClusterMetrics, leads: bool) {
    write(page, true, leads, tally);
}

/// Writes the Swarm metrics of a worker, which are all zero.
pub(crate) fn worker(page: &mut Page) {
    write(page, false, false, &ClusterMetrics::default());
}

fn write(page: &mut Page, manages: bool, leads: bool, tally: &ClusterMetrics) {
    page.gauge("swarm_node_manager", "Whether this node is a manager (Docker-compatible).").set(u8::from(manages));
    page.gauge("swarm_manager_leader", "Whether this manager is the leader (Docker-compatible).").set(u8::from(leads));
    let mut nodes = page.gauge("swarm_manager_nodes", "Number of nodes, by state (Docker-compatible).");
    for (state, word) in NODE_STATES {
        nodes.sample(&[("state", word)], tally.nodes.get(&state).copied().unwrap_or_default());
    }
    page.gauge("swarm_manager_services_total", "Number of services (Docker-compatible).").set(tally.services.len());
    page.gauge("swarm_manager_networks_total", "Number of networks (Docker-compatible).").set(tally.networks);
    let mut tasks = page.gauge("swarm_manager_tasks_total", "Number of tasks, by state (Docker-compatible).");
    for state in TaskState::ALL {
        tasks.sample(&[("state", state.as_str())], tally.tasks.get(&state).copied().unwrap_or_default());
    }
}
