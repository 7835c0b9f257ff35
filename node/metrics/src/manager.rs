//! Manager metrics: Raft and the cluster state. Every manager reports the same cluster metrics, as
//! of its applied index, so dashboards must aggregate them with `max`, not `sum`.

use std::time::Duration;

use cluster_manager::{ClusterMetrics, ServiceMetrics};
use cluster_raft::Raft;
use cluster_types::TaskState;
use cluster_types::backup::{Operation, Repository};

use crate::page::Page;
use crate::swarm::{self, NODE_STATES};

/// A voter counts as absent if the leader has had no response from it for this long.
const VOTER_TIMEOUT: Duration = Duration::from_secs(2);

/// Writes the manager metrics. A worker reports only that it is not a manager, and zeros for the
/// Swarm metrics.
pub(crate) fn write(page: &mut Page, raft: Option<&Raft>) {
    page.gauge("cluster_manager", "Whether this node is a manager.").set(u8::from(raft.is_some()));
    let Some(raft) = raft else { return swarm::worker(page) };
    write_raft(page, raft);
    let tally = ClusterMetrics::of(&raft.view());
    let mut nodes = page.gauge("cluster_manager_nodes", "Number of nodes in the cluster, by state.");
    for (state, word) in NODE_STATES {
        nodes.sample(&[("state", word)], tally.nodes.get(&state).copied().unwrap_or_default());
    }
    page.gauge("cluster_manager_lost_nodes", "Number of nodes that are down, other than drained workers.").set(tally.lost_nodes);
    let mut tasks = page.gauge("cluster_manager_tasks", "Number of tasks by state, including terminated tasks in the task history.");
    for state in TaskState::ALL {
        tasks.sample(&[("state", state.as_str())], tally.tasks.get(&state).copied().unwrap_or_default());
    }
    let mut services = page.gauge("cluster_manager_services", "Number of services, by state.");
    for state in ClusterMetrics::SERVICE_STATES {
        services.sample(&[("state", state)], tally.services.iter().filter(|service| service.state == state).count());
    }
    page.gauge("cluster_manager_networks", "Number of networks in the cluster.").set(tally.networks);
    write_services(page, &tally.services);
    write_backups(page, &tally);
    let mut standbys = page.gauge("cluster_standby_current", "Whether the standby of a volume is within max-loss.");
    for (volume, is_current) in &tally.standbys {
        standbys.sample(&[("volume", volume)], u8::from(*is_current));
    }
    swarm::manager(page, &tally, raft.leadership().borrow().is_self_and_ready);
}

fn write_services(page: &mut Page, services: &[ServiceMetrics]) {
    type Count = fn(&ServiceMetrics) -> u64;
    let families: [(&str, &str, Count); 5] = [
        ("cluster_service_updating", "Whether an update or rollback of a service is in progress.", |service| {
            (service.state == "updating").into()
        }),
        ("cluster_service_desired_tasks", "Desired number of tasks of a service.", |service| service.wanted),
        ("cluster_service_wanted_tasks", "Deprecated: use cluster_service_desired_tasks.", |service| service.wanted),
        ("cluster_service_running_tasks", "Number of running tasks of a service.", |service| service.running),
        ("cluster_service_serving_tasks", "Number of running tasks of a service that receive traffic.", |service| service.serving),
    ];
    for (name, help, count) in families {
        let mut family = page.gauge(name, help);
        services.iter().for_each(|service| family.sample(&[("service", &service.name)], count(service)));
    }
    let mut jobs = page.gauge("cluster_job_failed", "Whether the last finished run of a job failed.");
    for (name, has_failed) in services.iter().filter_map(|service| Some((&service.name, service.has_job_failed?))) {
        jobs.sample(&[("service", name)], u8::from(has_failed));
    }
}

fn write_backups(page: &mut Page, tally: &ClusterMetrics) {
    type Reading = fn(&Repository) -> Option<u64>;
    page.gauge("cluster_backup_unprotected_volumes", "Number of volumes that have no backup and have not opted out.")
        .set(tally.unprotected_volumes);
    let families: [(&str, &str, Reading); 4] = [
        ("cluster_backup_last_success_timestamp_seconds", "Time of the newest backup.", |stored| Some(stored.backups.last()?.at.0 / 1_000)),
        ("cluster_backup_last_verified_timestamp_seconds", "Time of the newest backup that passed a restore test.", |stored| {
            Some(stored.last_verified()?.at.0 / 1_000)
        }),
        ("cluster_backup_size_bytes", "Size of the files in the newest backup.", |stored| Some(stored.backups.last()?.size)),
        ("cluster_backup_overdue", "Whether two scheduled backups in a row were missed.", |stored| Some(stored.is_overdue.into())),
    ];
    let paths = || tally.backups.iter().map(|backups| (backups.target.as_str(), backups.repository.subject.path(), &backups.repository));
    for (name, help, read) in families {
        let mut family = page.gauge(name, help);
        for (target, path, value) in paths().filter_map(|(target, path, stored)| Some((target, path, read(stored)?))) {
            family.sample(&[("target", target), ("repository", &path)], value);
        }
    }
    let mut failures = page.gauge("cluster_backup_consecutive_failures", "Number of failures of an operation since its last success.");
    let operations =
        [(Operation::Backup, "backup"), (Operation::Verify, "verify"), (Operation::Restore, "restore"), (Operation::Prune, "prune")];
    for ((target, path, stored), (operation, word)) in paths().flat_map(|found| operations.map(|operation| (found.clone(), operation))) {
        let count = stored.failure(operation).map_or(0, |failure| u64::from(failure.count));
        failures.sample(&[("target", target), ("repository", &path), ("operation", word)], count);
    }
}

fn write_raft(page: &mut Page, raft: &Raft) {
    let (leadership, progress, members) = (*raft.leadership().borrow(), raft.progress(), raft.membership());
    page.gauge("cluster_raft_leader", "Whether this manager is the Raft leader.").set(u8::from(leadership.is_self_and_ready));
    page.gauge("cluster_raft_leader_known", "Whether this manager has a known Raft leader.").set(u8::from(leadership.leader.is_some()));
    page.gauge("cluster_raft_term", "Current Raft term.").set(leadership.term);
    page.gauge("cluster_raft_voters", "Number of voting managers.").set(members.voters.len());
    if leadership.is_self_and_ready {
        let heard = progress
            .heard
            .iter()
            .filter(|(id, heard)| members.voters.iter().any(|voter| voter.id == **id) && heard.is_some_and(|heard| heard < VOTER_TIMEOUT));
        // Add one for the leader itself.
        page.gauge("cluster_raft_voters_present", "Number of reachable voting managers. Reported only by the leader.")
            .set(heard.count() + 1);
    }
    let (last, applied) = (progress.last.unwrap_or_default(), progress.applied.unwrap_or_default());
    page.gauge("cluster_raft_last_index", "Index of the last entry in the Raft log.").set(last);
    page.gauge("cluster_raft_applied_index", "Index of the last applied Raft entry.").set(applied);
    page.gauge("cluster_raft_unapplied_entries", "Committed entries that are not applied yet.")
        .set(progress.committed.unwrap_or_default().saturating_sub(applied));
    page.gauge("cluster_raft_log_bytes", "Size of the Raft log entries not yet compacted into a snapshot.").set(progress.log_bytes);
    page.counter("cluster_raft_written_bytes_total", "Total bytes written to the Raft log.").set(progress.written_bytes);
    page.counter("cluster_raft_syncs_total", "Total number of Raft log syncs to disk.").set(progress.syncs);
    page.gauge("cluster_raft_last_sync_seconds", "Duration of the last write and sync of the Raft log.")
        .set(progress.last_sync.as_secs_f64());
    page.gauge("cluster_raft_disk_full", "Whether the disk is too full to accept changes.").set(u8::from(progress.disk_full));
}
