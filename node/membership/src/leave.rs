//! Implements `cluster leave`, which permanently removes this node from its cluster. It removes the
//! node's containers, then its network configuration, then its stored cluster state.

use std::sync::Arc;

use cluster_async::compile_once;
use cluster_types::{SyncUpdate, Version};

use crate::host::Host;
use crate::managers;
use crate::member::{Member, remove_raft};
use cluster_agent::DataPath;
use cluster_host::error::DaemonError;
use cluster_host::files::remove_directory;
use cluster_runtime::Runtime;

/// Leaves the cluster. With `force`, a manager does not have to be demoted first, and the node
/// leaves even if no manager responds.
///
/// # Errors
/// Without `force`, the managers reject the request or do not respond. The node then remains a
/// member, and `member` is returned with the error.
pub(crate) async fn leave(host: &Host, member: Member, force: bool) -> Result<(), (Box<Member>, DaemonError)> {
    if let Err(error) = managers::leave(&member.managers(), &member.credentials, force).await {
        if !force {
            return Err((Box::new(member), error.into()));
        }
        tracing::warn!(%error, "leaving without confirmation from the managers: they may still list this node");
    }
    member.stop(host).await;
    remove_cluster_state(host).await;
    Ok(())
}

/// Removes the cluster's containers, network configuration and state from this host. Failures are
/// logged.
pub(crate) async fn remove_cluster_state(host: &Host) {
    remove_containers(host.engine.runtime.as_ref()).await;
    reset_data_path(host.engine.data_path.as_ref()).await;
    if let Err(error) = remove_stored_state(host) {
        tracing::error!(%error, "failed to remove some of the old cluster's state");
    }
}

/// Removes all containers of the runtime, and their archived logs. Failures are logged.
#[compile_once]
pub async fn remove_containers(runtime: &dyn Runtime) {
    for task in runtime.list().await.unwrap_or_default() {
        if let Err(error) = runtime.remove(task).await {
            tracing::warn!(%task, %error, "failed to remove a container");
        }
    }
    if let Err(error) = runtime.clear_log_archive().await {
        tracing::warn!(%error, "failed to remove the archived logs");
    }
}

/// Applies an empty network view, which removes the overlay, the published ports, the routes to
/// other nodes and the router.
#[compile_once]
pub async fn reset_data_path(data_path: &dyn DataPath) {
    data_path.update_certificates(&SyncUpdate { full: true, ..SyncUpdate::default() });
    if let Err(error) = data_path.apply(&Arc::default(), Version::default()).await {
        tracing::warn!(%error, "failed to remove some of the old cluster's network configuration");
    }
}

/// Removes the stored cluster state. The identity is removed first, because the other files are
/// ignored without it.
fn remove_stored_state(host: &Host) -> Result<(), DaemonError> {
    host.identities.remove().map_err(DaemonError::host("failed to remove this node's identity"))?;
    remove_directory(&host.config.data_dir.join("agent")).map_err(DaemonError::host("failed to remove the task store"))?;
    remove_directory(&host.history_dir()).map_err(DaemonError::host("failed to remove the history"))?;
    remove_raft(host)?;
    remove_directory(&host.config.data_dir.join("requests")).map_err(DaemonError::host("failed to remove the archived requests"))
}
