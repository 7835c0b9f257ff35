//! Recovery at agent startup: adopts the containers that a previous agent left and removes orphaned
//! directories and cgroups.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cluster_network::namespace;
use cluster_types::{Cause, TaskId};
use tokio::time::timeout;

use super::container::Container;
use super::{Shared, failed, release, remove, secrets, start, watch};
use crate::RuntimeError;
use crate::record::{self, ExitRecord, Record, StartRecord};
use crate::shim::{UNKNOWN_EXIT_CODE, UNKNOWN_EXIT_REASON};

/// How long to wait for a killed container to exit.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// Loads the container table from disk.
pub(super) async fn adopt(shared: &Arc<Shared>) -> Result<(), RuntimeError> {
    for task in container_ids(&shared.containers_dir()).map_err(failed("read the containers directory"))? {
        match recover_container(shared, task).await {
            Some(container) => drop(shared.map().insert(task, container)),
            None => {
                abandon(shared, task).await;
                remove::discard(shared, task).await?;
            }
        }
    }
    for parent in shared.cgroup_parents() {
        remove_orphaned_cgroups(shared, &parent).await;
    }
    Ok(())
}

/// Kills the task's container, if it is running. Called when the container's directory is unusable,
/// because the runtime would have no way to stop the container later.
async fn abandon(shared: &Shared, task: TaskId) {
    let Ok(Some(started)) = record::load::<StartRecord>(&shared.container_dir(task).state()) else { return };
    tracing::warn!(%task, "removing a container whose record is unreadable");
    started.init.signal(libc::SIGKILL);
    if timeout(KILL_TIMEOUT, watch::wait_for_process_exit(started.monitor)).await.is_err() {
        tracing::warn!(%task, "the container did not exit after SIGKILL");
    }
}

fn container_ids(dir: &Path) -> io::Result<Vec<TaskId>> {
    let mut tasks = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        // Ignore entries whose names are not task IDs.
        tasks.extend(entry?.file_name().to_str().and_then(|name| name.parse::<TaskId>().ok()));
    }
    Ok(tasks)
}

/// Recovers the container in a directory. Returns `None` if the directory is unusable.
async fn recover_container(shared: &Arc<Shared>, task: TaskId) -> Option<Arc<Container>> {
    let directory = shared.container_dir(task);
    let record = record::load::<Record>(&directory.container()).ok()??;
    let same_boot = record.boot == shared.boot;
    if same_boot && !directory.state().exists() {
        start::wait_for_pending_start(&directory).await;
    }
    let started = record::load::<StartRecord>(&directory.state()).unwrap_or_default();
    // This is checked first, because a monitor writes the exit file before it ends.
    let is_gone = started.as_ref().is_some_and(|started| !started.monitor.is_alive() && !started.init.is_alive());
    let exit = record::load::<ExitRecord>(&directory.exit()).unwrap_or_default();
    let leases: Vec<_> = record.upload_images.iter().chain([&record.image_id]).filter_map(|id| shared.config.images.hold(id)).collect();
    let container = Arc::new(Container::prepared(directory, record, Some(Box::new(leases))));
    match (started, exit) {
        (_, Some(exit)) => {
            watch::start_log_forwarding(&container);
            release::exited(shared, &container, &exit).await;
        }
        (Some(_), None) if !same_boot => {
            let exit = ExitRecord {
                code: UNKNOWN_EXIT_CODE,
                oom: false,
                at: watch::now_ms(),
                error: Some(format!("the host was restarted: {UNKNOWN_EXIT_REASON}")),
            };
            if let Err(error) = record::save(&container.directory.exit(), &exit, true) {
                tracing::warn!(%error, %task, "failed to record the container's exit");
            }
            release::exited(shared, &container, &exit).await;
        }
        (Some(started), None) => {
            // Thaw the container in case the previous agent exited while it was frozen.
            if let Some(Err(error)) = container.record.freezer().map(|freezer| freezer.set_frozen(false)) {
                tracing::debug!(%error, %task, "failed to thaw a possibly frozen container");
            }
            container.set_output_mask(secrets::of_running(&container.record, started.init));
            container.set_running(&started);
            // A host that is itself a container keeps the kernel's boot ID when it restarts.
            if is_gone {
                container.set_exit_error(Cause::HostRestarted, UNKNOWN_EXIT_REASON);
            }
            watch::spawn(shared, &container);
        }
        // A container prepared during this boot is still usable, unless its network namespace is
        // gone or is shared with another container. A shared namespace may belong to a different
        // container by now.
        (None, None) if same_boot && has_network(&container.record) => {}
        // A standalone container is prepared again before each start, and its files must be kept.
        (None, None) if container.is_standalone() => {}
        (None, None) => return None,
    }
    Some(container)
}

fn has_network(record: &Record) -> bool {
    record.config.network_parent.is_none() && record.netns.as_deref().is_none_or(namespace::is_alive)
}

/// Kills and removes the cgroups below this node's parent cgroup that belong to no container.
async fn remove_orphaned_cgroups(shared: &Shared, parent: &str) {
    let known: BTreeSet<String> = shared.map().values().map(|container| container.record.cgroup.clone()).collect();
    for group in groups(shared, parent).difference(&known) {
        tracing::info!(group, "removing an orphaned cgroup");
        shared.layout.kill(group);
        if let Err(error) = remove::remove_group(&shared.layout, group).await {
            tracing::warn!(%error, group, "failed to remove the cgroup");
        }
    }
    if !known.iter().any(|group| Path::new(group).starts_with(parent)) {
        shared.layout.remove_if_empty(parent);
    }
}

/// Returns the children of a cgroup across all hierarchies.
fn groups(shared: &Shared, parent: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for directory in shared.layout.directories(parent) {
        let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
        let groups = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        names.extend(groups.map(|entry| format!("{parent}/{}", entry.file_name().to_string_lossy())));
    }
    names
}
