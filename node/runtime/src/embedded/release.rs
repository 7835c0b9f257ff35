//! Releases the addresses, host ports and plugin volumes of an exited container. Its log is kept.
//!
//! This must happen before the exit is reported, because the managers may reassign the address as
//! soon as they learn of the exit.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::TaskId;
use tokio::time::timeout;

use super::Shared;
use super::container::Container;
use crate::record::ExitRecord;

/// How long to wait for the network detach. After this timeout the exit is reported anyway, because
/// never reporting it would be worse than reassigning an address that is still in use.
const DETACH_TIMEOUT: Duration = Duration::from_secs(5);

/// Releases the container's network, then marks it as exited.
pub(super) async fn exited(shared: &Shared, container: &Arc<Container>, exit: &ExitRecord) {
    if container.record.netns.is_some() && container.record.config.spec.sidecar_of().is_none() {
        release(shared, container.record.config.task).await;
    }
    super::volume_plugins::unmount_all(container).await;
    // The exit must not be reported without the last writes, or the next task could start elsewhere.
    super::uploads::check_copies(container).await;
    container.set_exited(exit);
}

async fn release(shared: &Shared, task: TaskId) {
    let Some(network) = shared.config.network.clone() else { return };
    // Spawn a task so that the detach continues after a timeout.
    let detached = cluster_async::spawn(async move { network.detach(task).await });
    match timeout(DETACH_TIMEOUT, detached).await {
        Ok(Ok(Ok(()))) => {}
        Ok(Ok(Err(error))) => tracing::warn!(%error, %task, "failed to detach an exited container from the network"),
        Ok(Err(error)) => tracing::error!(%error, %task, "the task that detaches a container from the network was aborted"),
        Err(_) => tracing::warn!(%task, "detaching an exited container from the network is taking too long"),
    }
}
