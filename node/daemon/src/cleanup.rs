//! Removes the resources that a daemon created outside its data directory. `cluster uninstall` uses
//! this after it has stopped the daemon.

use crate::containers;
use cluster_async::compile_once;
use cluster_host::config::DaemonConfig;
use cluster_host::error::DaemonError;
use cluster_host::files;
use cluster_membership::leave;

/// Removes the daemon's containers, interfaces, firewall rules and cgroups.
///
/// # Errors
/// A daemon is still running, or the runtime or the network cannot be opened.
#[compile_once]
pub async fn clean_up_host(config: &DaemonConfig) -> Result<(), DaemonError> {
    let _lock = files::lock(config)?;
    let containers = containers::open(config).await?;
    if let Some(plain) = &containers.plain {
        plain.remove_all().await;
    }
    leave::remove_containers(containers.runtime.as_ref()).await;
    if let Some(standbys) = &containers.standbys {
        standbys.close().await;
    }
    leave::reset_data_path(containers.data_path.as_ref()).await;
    if let Some(network) = &containers.network {
        network.close().await;
    }
    Ok(())
}
