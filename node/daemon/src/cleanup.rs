//! Takes away what a daemon made on its host outside its own files: containers, links, rules and control groups. `cluster uninstall` calls it when no
//! daemon runs any more.

use crate::containers;
use cluster_host::config::DaemonConfig;
use cluster_host::error::DaemonError;
use cluster_host::files;
use cluster_membership::leave;

/// See the module.
///
/// # Errors
/// When a daemon still runs, or the host does not let its parts be opened.
pub async fn clear(config: &DaemonConfig) -> Result<(), DaemonError> {
    let _lock = files::lock(config)?;
    let containers = containers::open(config).await?;
    if let Some(plain) = &containers.plain {
        plain.remove_all().await;
    }
    leave::remove_containers(containers.runtime.as_ref()).await;
    leave::close_ways(containers.data_path.as_ref()).await;
    if let Some(network) = &containers.network {
        network.close().await;
    }
    Ok(())
}
