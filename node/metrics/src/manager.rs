//! The managers' side: Raft, and the cluster as this manager knows it. Every manager says the same, each as far as it has come: boards take
//! the `max` of them, never the sum.

use std::time::Duration;

use cluster_manager::{ClusterMetrics, ServiceMetrics};
use cluster_raft::Raft;
use cluster_types::{NodeState, TaskState};

use crate::page::Page;
use crate::swarm;

/// A manager that the leader has not heard for so long is not there.
const SILENCE: Duration = Duration::from_secs(2);

/// The states of a node, as the label has them.
pub(crate) const NODE_STATES: [(NodeState, &str); 4] =
    [(NodeState::Unknown, "unknown"), (NodeState::Ready, "ready"), (NodeState::Disconnected, "disconnected"), (NodeState::Down, "down")];

/// Writes them. A node that is no manager says so, and no more.
pub(crate) fn write(page: &mut Page, raft: Option<&Raft>) {
    page.gauge("cluster_manager", "Whether this node is a manager.").is(u8::from(raft.is_some()));
    let Some(raft) = raft else { return swarm::worker(page) };
    group(page, raft);
    let tally = ClusterMetrics::of(&raft.view());
    let mut nodes = page.gauge("cluster_manager_nodes", "Nodes of the cluster by their state.");
    for (state, word) in NODE_STATES {
        nodes.sample(&[("state", word)], tally.nodes.get(&state).copied().unwrap_or_default());
    }
    let mut tasks = page.gauge("cluster_manager_tasks", "Tasks by their state, those that ended and are remembered included.");
    for state in TaskState::ALL {
        tasks.sample(&[("state", state.as_str())], tally.tasks.get(&state).copied().unwrap_or_default());
    }
    let mut services = page.gauge("cluster_manager_services", "Services by how they are.");
    for state in ClusterMetrics::SERVICE_STATES {
        services.sample(&[("state", state)], tally.services.iter().filter(|service| service.state == state).count());
    }
    page.gauge("cluster_manager_networks", "Networks of the cluster.").is(tally.networks);
    of_services(page, &tally.services);
    swarm::manager(page, &tally, raft.leadership().borrow().is_self_and_ready);
}

fn of_services(page: &mut Page, services: &[ServiceMetrics]) {
    type Count = fn(&ServiceMetrics) -> u64;
    let families: [(&str, &str, Count); 3] = [
        ("cluster_service_wanted_tasks", "Tasks of a service that should run.", |service| service.wanted),
        ("cluster_service_running_tasks", "Those that run.", |service| service.running),
        ("cluster_service_serving_tasks", "Those that run and take traffic.", |service| service.serving),
    ];
    for (name, help, count) in families {
        let mut family = page.gauge(name, help);
        services.iter().for_each(|service| family.sample(&[("service", &service.name)], count(service)));
    }
}

fn group(page: &mut Page, raft: &Raft) {
    let (leadership, progress, members) = (*raft.leadership().borrow(), raft.progress(), raft.membership());
    page.gauge("cluster_raft_leader", "Whether this manager leads.").is(u8::from(leadership.is_self_and_ready));
    page.gauge("cluster_raft_leader_known", "Whether this manager knows a leader.").is(u8::from(leadership.leader.is_some()));
    page.gauge("cluster_raft_term", "Counts leaders.").is(leadership.term);
    page.gauge("cluster_raft_voters", "Managers that vote.").is(members.voters.len());
    if leadership.is_self_and_ready {
        let heard = progress
            .heard
            .iter()
            .filter(|(id, heard)| members.voters.iter().any(|voter| voter.id == **id) && heard.is_some_and(|heard| heard < SILENCE));
        // The leader itself is there.
        page.gauge("cluster_raft_voters_present", "Managers that vote and answer; only the leader says it.").is(heard.count() + 1);
    }
    let (last, applied) = (progress.last.unwrap_or_default(), progress.applied.unwrap_or_default());
    page.gauge("cluster_raft_last_index", "The newest entry of the log.").is(last);
    page.gauge("cluster_raft_applied_index", "The newest entry that is applied.").is(applied);
    page.gauge("cluster_raft_unapplied_entries", "Committed entries that are not applied yet.")
        .is(progress.committed.unwrap_or_default().saturating_sub(applied));
    page.gauge("cluster_raft_log_bytes", "Entries that no snapshot has replaced.").is(progress.log_bytes);
    page.counter("cluster_raft_written_bytes_total", "Bytes written to the log.").is(progress.written_bytes);
    page.counter("cluster_raft_syncs_total", "Syncs of the log.").is(progress.syncs);
    page.gauge("cluster_raft_last_sync_seconds", "How long the last write and sync of the log took.").is(progress.last_sync.as_secs_f64());
    page.gauge("cluster_raft_disk_full", "Whether the disk is too full for changes.").is(u8::from(progress.disk_full));
}
