//! Removes a container completely: its processes, network, cgroup and files.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use cluster_types::{ContainerPhase, TaskId};
use tokio::time::timeout;

use super::container::Container;
use super::{Shared, failed, log_archive, start, stop, watch};
use crate::RuntimeError;
use crate::cgroup::Layout;

/// How long to wait for a killed container to exit.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// Removes a container. Succeeds if it does not exist.
pub(super) async fn remove(shared: &Arc<Shared>, task: TaskId) -> Result<(), RuntimeError> {
    let Ok(container) = shared.find(task) else { return discard(shared, task).await };
    kill_and_wait(shared, &container).await?;
    remove_group(&shared.layout, &container.record.cgroup).await.map_err(failed("remove the cgroup"))?;
    log_archive::keep(shared, &container).await;
    discard(shared, task).await?;
    let waiting = Arc::clone(shared);
    cluster_async::spawn_blocking(move || unregister(&waiting, task)).await.map_err(failed("unregister the container"))?;
    shared.notify(task);
    Ok(())
}

/// Removes a cgroup. Failures are retried for a while, because there is no notification when the
/// last killed process has left it.
pub(super) async fn remove_group(layout: &Layout, group: &str) -> io::Result<()> {
    // Use a blocking thread: even finding that the cgroup is gone takes a kernel lock, which the
    // monitors of all exiting containers contend for.
    let remove = async || {
        let (layout, group) = (layout.clone(), group.to_owned());
        cluster_async::spawn_blocking(move || layout.remove(&group)).await?
    };
    for _ in 0..200 {
        if remove().await.is_ok() {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    remove().await
}

/// Removes the container from the container map, and removes the parent cgroup if no containers
/// remain. The map stays locked so that no container can start between the two steps.
fn unregister(shared: &Shared, task: TaskId) {
    let mut containers = shared.map();
    containers.remove(&task);
    if containers.is_empty() {
        shared.cgroup_parents().iter().for_each(|parent| shared.layout.remove_if_empty(parent));
    }
}

/// Kills the container if it is running, and waits for its monitor to exit.
pub(super) async fn kill_and_wait(shared: &Shared, container: &Container) -> Result<(), RuntimeError> {
    let Some(started) = container.started() else {
        start::wait_for_pending_start(&container.directory).await;
        return Ok(());
    };
    if container.phase() == ContainerPhase::Running {
        stop::kill(container, &started);
        if timeout(KILL_TIMEOUT, container.wait_for_exit()).await.is_err() {
            shared.layout.kill(&container.record.cgroup);
            return Err(RuntimeError::Failed("the container did not exit after SIGKILL; its files are kept until it does".to_owned()));
        }
    }
    timeout(KILL_TIMEOUT, watch::wait_for_process_exit(started.monitor))
        .await
        .map_err(failed("wait for the container monitor"))?
        .map_err(failed("watch the container monitor"))
}

/// Detaches a task's network and removes its directory, whether or not the task is in the container
/// map.
pub(super) async fn discard(shared: &Shared, task: TaskId) -> Result<(), RuntimeError> {
    detach(shared, task).await?;
    let directory = shared.container_dir(task).0;
    match cluster_async::spawn_blocking(move || crate::remove_tree(&directory)).await.map_err(failed("remove the container's files"))? {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed("remove the container's files")(error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

pub(super) async fn detach(shared: &Shared, task: TaskId) -> Result<(), RuntimeError> {
    let Some(network) = &shared.config.network else { return Ok(()) };
    network.detach(task).await.map_err(failed("detach the container from the network"))
}
