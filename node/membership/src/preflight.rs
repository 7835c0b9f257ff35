//! Preflight checks: the checks of daemon startup, init and join, run without a daemon and without
//! changing anything. `cluster node add` and `cluster init HOST` run them on the target host.

use cluster_api::pb;
use cluster_async::compile_once;
pub use cluster_network::firewall::{PortCommands, port_commands};
use tokio::net::TcpListener;

pub use crate::init::default_data_port;
use crate::join::CheckResult;
use crate::{join, prober};
use cluster_host::config::DaemonConfig;
use cluster_host::error::DaemonError;
use cluster_host::{address, requirements};

/// Checks that the host meets the requirements for running containers.
///
/// # Errors
/// The first requirement that is not met.
#[compile_once]
pub async fn host() -> Result<(), DaemonError> {
    requirements::check().await
}

/// Runs the checks of [`host`] that work before nftables is installed.
///
/// # Errors
/// The first requirement that is not met.
pub fn runtime() -> Result<(), DaemonError> {
    requirements::check_runtime()
}

/// Checks that the manager port is free.
///
/// # Errors
/// The port cannot be bound.
#[compile_once]
pub async fn port(config: &DaemonConfig) -> Result<String, DaemonError> {
    let taken = |error| DaemonError::Host { step: "the manager port is not available", reason: format!("{}/tcp: {error}", config.listen) };
    TcpListener::bind(config.listen).await.map_err(taken)?;
    Ok(format!("{}/tcp is free", config.listen.port()))
}

/// Checks that the host can join a cluster, and reports each result to `tell`.
///
/// # Errors
/// The first check that fails.
#[compile_once]
pub async fn join(
    config: &DaemonConfig,
    request: &pb::JoinRequest,
    tell: &(dyn Fn(pb::JoinResponse) + Send + Sync),
) -> Result<(), DaemonError> {
    join::check(config, true, request, &|check: &str, checked: CheckResult| tell(checked.into_response(check))).await.map(drop)
}

/// Checks that the host can create a cluster, and reports each result to `tell`.
///
/// # Errors
/// The first check that fails.
#[compile_once]
pub async fn init(
    config: &DaemonConfig,
    request: &pb::InitRequest,
    tell: &(dyn Fn(pb::JoinResponse) + Send + Sync),
) -> Result<(), DaemonError> {
    let asked = Some(request.advertise_address.as_str()).filter(|asked| !asked.is_empty()).or(config.advertise.as_deref());
    let advertise =
        address::choose(asked, config.listen.port(), None).map_err(DaemonError::host("failed to determine the advertise address"))?;
    tell(CheckResult::Passed(format!("{} ({})", advertise.address, advertise.reason)).into_response("address"));
    let network = crate::init::choose_network(request, advertise.address)?;
    tell(
        CheckResult::Passed(format!(
            "{} is not in use on this host; cluster hosts will be unable to reach other machines in that range (see --addr-pool)",
            network.pool
        ))
        .into_response("pool"),
    );
    let port = network.data_port;
    prober::require_free_port(port).await?;
    if request.overlay_encryption != Some(false) {
        prober::require_encryption_support(port).await?;
    }
    tell(CheckResult::Passed(format!("{port}/udp is free")).into_response("data port"));
    Ok(())
}
