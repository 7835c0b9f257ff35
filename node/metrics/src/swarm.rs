//! The names that docker and its swarm have for the same things, so that boards and collectors made for them go on. Their habits are kept:
//! gauges that end with `_total`, and a worker that says 0.

use cluster_manager::ClusterMetrics;
use cluster_types::TaskState;

use crate::manager::NODE_STATES;
use crate::page::Page;
use cluster_host::machine;
use cluster_membership::NodeHandle;

/// What docker says of its containers and its host.
pub(crate) fn engine(page: &mut Page, part: Option<&NodeHandle>, running: u64, stopped: u64) {
    let mut states = page.gauge("engine_daemon_container_states_containers", "As docker: containers by state.");
    for (state, count) in [("paused", 0), ("running", running), ("stopped", stopped)] {
        states.sample(&[("state", state)], count);
    }
    let capacity = machine::describe(None).capacity;
    page.gauge("engine_daemon_engine_cpus_cpus", "As docker: processors of the host.").is(capacity.nano_cpus / 1_000_000_000);
    page.gauge("engine_daemon_engine_memory_bytes", "As docker: memory of the host.").is(capacity.memory);
    if let Some(part) = part {
        let identity = part.credentials.identity();
        let (node, cluster) = (identity.node.to_string(), identity.cluster.to_string());
        page.gauge("swarm_node_info", "As docker: this node and its swarm.").sample(&[("node_id", &node), ("swarm_id", &cluster)], 1);
    }
}

/// What docker says of a swarm on a manager.
pub(crate) fn manager(page: &mut Page, tally: &ClusterMetrics, leads: bool) {
    write(page, true, leads, tally);
}

/// The same on a node that is none.
pub(crate) fn worker(page: &mut Page) {
    write(page, false, false, &ClusterMetrics::default());
}

fn write(page: &mut Page, manages: bool, leads: bool, tally: &ClusterMetrics) {
    page.gauge("swarm_node_manager", "As docker: whether this node is a manager.").is(u8::from(manages));
    page.gauge("swarm_manager_leader", "As docker: whether this manager leads.").is(u8::from(leads));
    let mut nodes = page.gauge("swarm_manager_nodes", "As docker: nodes by state.");
    for (state, word) in NODE_STATES {
        nodes.sample(&[("state", word)], tally.nodes.get(&state).copied().unwrap_or_default());
    }
    page.gauge("swarm_manager_services_total", "As docker: services.").is(tally.services.len());
    page.gauge("swarm_manager_networks_total", "As docker: networks.").is(tally.networks);
    let mut tasks = page.gauge("swarm_manager_tasks_total", "As docker: tasks by state.");
    for state in TaskState::ALL {
        tasks.sample(&[("state", state.as_str())], tally.tasks.get(&state).copied().unwrap_or_default());
    }
}
