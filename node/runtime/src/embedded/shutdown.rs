//! Stops all containers when the host shuts down.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster_types::ContainerPhase;
use futures::future::join_all;
use tokio::time::timeout;

use super::container::Container;
use super::{Shared, stop};
use crate::record::{self, ExitRecord};

/// How long a container may take to exit after its grace period. A container that survives SIGKILL
/// must not block the shutdown.
const KILL_TIMEOUT: Duration = Duration::from_secs(15);

/// Sends each running container its stop signal and waits for it to exit. No container starts
/// afterwards, regardless of its restart policy.
pub(super) async fn stop_all(shared: &Arc<Shared>) {
    shared.is_shutting_down.store(true, Ordering::SeqCst);
    // Wait for starts that are in progress.
    drop(shared.launches.write().await);
    let running: Vec<Arc<Container>> =
        shared.map().values().filter(|container| container.phase() == ContainerPhase::Running).cloned().collect();
    tracing::info!(containers = running.len(), "the host is shutting down: stopping its containers");
    join_all(running.iter().map(|container| stop_one(shared, container))).await;
}

async fn stop_one(shared: &Arc<Shared>, container: &Container) {
    let config = &container.record.config;
    // A paused container cannot handle its signal.
    if let Some(Err(error)) = container.record.freezer().map(|freezer| freezer.set_frozen(false)) {
        tracing::debug!(%error, name = config.name, "failed to unpause a container");
    }
    let stopped = stop::stop(shared, config.task).is_ok()
        && timeout(config.spec.container.stop_timeout().saturating_add(KILL_TIMEOUT), container.wait_for_exit()).await.is_ok();
    if !stopped {
        return tracing::warn!(name = config.name, "a container did not stop in time for the host shutdown");
    }
    if let Err(error) = record_reason(container) {
        tracing::warn!(%error, name = config.name, "failed to record the reason for a container's exit");
    }
}

/// Adds an error to the exit record of a task that the host shutdown stopped. Such a task has not
/// finished its work even if it exits with 0. The error makes the task count as failed after the
/// reboot, so that it is restarted.
fn record_reason(container: &Container) -> std::io::Result<()> {
    let path = container.directory.exit();
    match record::load::<ExitRecord>(&path)?.filter(|_| !container.is_standalone()) {
        Some(exit) => {
            let error = Some(format!("stopped because the host shut down (exit code {})", exit.code));
            record::save(&path, &ExitRecord { error, ..exit }, true)
        }
        None => Ok(()),
    }
}
