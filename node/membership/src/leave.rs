//! `cluster leave`: this node goes for good. Its containers are removed, then the ways to other nodes, then everything that it knew of the
//! cluster.

use std::sync::Arc;

use cluster_types::{SyncUpdate, Version};

use crate::host::Host;
use crate::managers;
use crate::member::{Member, remove_raft};
use cluster_agent::DataPath;
use cluster_host::error::DaemonError;
use cluster_host::files::remove_directory;
use cluster_runtime::Runtime;

/// Leaves. A manager must be demoted first, unless forced; with force it goes even when nobody answers.
///
/// # Errors
/// When the managers refuse or, without force, do not answer; the node is then still a member and `member` is given back.
pub(crate) async fn leave(host: &Host, member: Member, force: bool) -> Result<(), (Box<Member>, DaemonError)> {
    if let Err(error) = managers::leave(&member.managers(), &member.credentials, force).await {
        if !force {
            return Err((Box::new(member), error.into()));
        }
        tracing::warn!(%error, "leaving without the managers' word: they may still list this node");
    }
    member.stop(host).await;
    vanish(host).await;
    Ok(())
}

/// Removes all that there is of the cluster on this host. What stays is logged.
pub(crate) async fn vanish(host: &Host) {
    remove_containers(host.engine.runtime.as_ref()).await;
    close_ways(host.engine.data_path.as_ref()).await;
    if let Err(error) = forget(host) {
        tracing::error!(%error, "not everything of the old cluster could be removed");
    }
}

/// Removes all of them; one that stays is logged.
pub async fn remove_containers(runtime: &dyn Runtime) {
    for task in runtime.list().await.unwrap_or_default() {
        if let Err(error) = runtime.remove(task).await {
            tracing::warn!(%task, %error, "a container could not be removed");
        }
    }
}

/// A node of no cluster has an empty view: no overlay, no published ports, no routes to other nodes, no router.
pub async fn close_ways(data_path: &dyn DataPath) {
    data_path.update_certificates(&SyncUpdate { full: true, ..SyncUpdate::default() });
    if let Err(error) = data_path.apply(&Arc::default(), Version::default()).await {
        tracing::warn!(%error, "not everything of the old cluster's network could be removed");
    }
}

/// Removes what this node knew of its cluster. The identity goes first: without it the rest means nothing.
fn forget(host: &Host) -> Result<(), DaemonError> {
    host.identities.forget().map_err(DaemonError::host("forgetting this node's identity"))?;
    remove_directory(&host.config.data_dir.join("agent")).map_err(DaemonError::host("removing the ledger"))?;
    remove_raft(host)
}
