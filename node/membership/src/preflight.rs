//! What must hold before a host is made one of a cluster: the checks of the daemon and of its join, made without a daemon. Nothing is changed.
//! `cluster node add` and `cluster init HOST` have them made on the host itself.

use cluster_api::pb;
pub use cluster_network::firewall::{PortCommands, port_commands};
use tokio::net::TcpListener;

use crate::join::Checked;
use crate::{join, prober};
use cluster_host::config::DaemonConfig;
use cluster_host::error::DaemonError;
use cluster_host::{address, pool, requirements};

/// Whether the host has what real containers take.
///
/// # Errors
/// What it lacks first.
pub async fn host() -> Result<(), DaemonError> {
    requirements::check().await
}

/// The part of [`host`] that works before nftables is installed.
///
/// # Errors
/// The first requirement that is not met.
pub fn runtime() -> Result<(), DaemonError> {
    requirements::check_runtime()
}

/// Whether the port that a manager listens on is free.
///
/// # Errors
/// When it is not.
pub async fn port(config: &DaemonConfig) -> Result<String, DaemonError> {
    let taken = |error| DaemonError::Host { step: "the managers' port", reason: format!("{}/tcp: {error}", config.listen) };
    TcpListener::bind(config.listen).await.map_err(taken)?;
    Ok(format!("{}/tcp is free", config.listen.port()))
}

/// Whether the host can enter a cluster; each check that passes is told.
///
/// # Errors
/// The first check that fails.
pub async fn join(
    config: &DaemonConfig,
    request: &pb::JoinRequest,
    tell: &(dyn Fn(pb::JoinResponse) + Send + Sync),
) -> Result<(), DaemonError> {
    join::check(config, request, &|check: &str, checked: Checked| tell(checked.told(check))).await.map(drop)
}

/// Whether the host can be the first of a cluster; each check that passes is told.
///
/// # Errors
/// The first check that fails.
pub async fn init(
    config: &DaemonConfig,
    request: &pb::InitRequest,
    tell: &(dyn Fn(pb::JoinResponse) + Send + Sync),
) -> Result<(), DaemonError> {
    let asked = Some(request.advertise_address.as_str()).filter(|asked| !asked.is_empty()).or(config.advertise.as_deref());
    let advertise = address::choose(asked, config.listen.port(), None).map_err(DaemonError::host("finding this node's address"))?;
    tell(Checked::Passed(format!("{} ({})", advertise.address, advertise.reason)).told("address"));
    let network = pool::choose(request.network.clone().unwrap_or_default(), &pool::taken(advertise.address))?;
    tell(
        Checked::Passed(format!("{} is free here; the hosts will not reach other machines in that range (--addr-pool)", network.pool))
            .told("pool"),
    );
    let port = network.data_port;
    prober::require_free_port(port).await?;
    tell(Checked::Passed(format!("{port}/udp is free")).told("data port"));
    Ok(())
}
