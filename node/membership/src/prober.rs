//! The prober that a manager uses to test the overlay path to a joining node, and the check that
//! the overlay port is free.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use cluster_manager::{Probe, ProbeResult, ProbeSource, Prober};
use cluster_network::probe::{Interface, ProbeExchange, ProbePath, bind_port, overlay_interface};

use crate::host::Host;
use cluster_host::address;
use cluster_host::error::DaemonError;

/// How long a manager listens for probes. The joining node listens slightly longer.
const LISTEN_DURATION: Duration = Duration::from_millis(2_200);

/// Sends probes from this host's advertised address.
struct HostProber {
    initial: Ipv4Addr,
    network: cluster_network::HostNetwork,
}

/// Returns the host's prober, or `None` if the host has no overlay because it uses the fake runtime
/// or has no IPv4 address.
pub(crate) fn for_host(host: &Host, advertise: SocketAddr) -> Option<Arc<dyn Prober>> {
    Some(Arc::new(HostProber { network: host.engine.network.clone()?, initial: address::underlay(advertise)? }))
}

/// Checks that no other program, such as Docker's swarm mode, uses the overlay port.
///
/// # Errors
/// The port cannot be bound.
pub(crate) async fn require_free_port(port: u16) -> Result<(), DaemonError> {
    let taken = |how| DaemonError::Host {
        step: "the overlay port is not available",
        reason: format!(
            "{port}/udp is {how}. Docker's swarm mode uses 4789 by default. Stop that program, or create the cluster with another port: \
             cluster init --data-port PORT"
        ),
    };
    bind_port(port).await.map(drop).map_err(taken)
}

/// Checks that this host can run WireGuard, and that the ports next to the data port are free.
///
/// # Errors
/// The host has neither WireGuard nor TUN devices, or a port cannot be bound.
pub(crate) async fn require_encryption_support(data_port: u16) -> Result<(), DaemonError> {
    if !cluster_network::wireguard::is_supported() {
        let reason = "the kernel has no WireGuard, and /dev/net/tun cannot be opened. Load the module `wireguard` or `tun`, or use a cluster \
                      with --overlay-encryption=false";
        return Err(DaemonError::Host { step: "this host cannot encrypt the overlay", reason: reason.to_owned() });
    }
    for port in &cluster_types::overlay::OverlayPorts::around(data_port)[1..] {
        require_free_port(*port).await?;
    }
    Ok(())
}

impl HostProber {
    /// Returns the current address, which can change while the manager runs.
    fn own(&self) -> Ipv4Addr {
        self.network.underlay().and_then(|own| address::underlay((own, 0).into())).unwrap_or(self.initial)
    }

    async fn interface(&self, peer: Option<Ipv4Addr>) -> Result<Interface, String> {
        let found = overlay_interface(self.own(), peer).await.map_err(|error| error.to_string())?;
        found.ok_or_else(|| format!("the host's address {} is not assigned to any interface, and no route was found", self.own()))
    }
}

#[tonic::async_trait]
impl Prober for HostProber {
    async fn source(&self) -> Result<ProbeSource, String> {
        Ok(ProbeSource { address: self.own(), mtu: self.interface(None).await?.mtu })
    }

    async fn exchange(&self, Probe { peer, port, nonce, turn }: Probe) -> Result<ProbeResult, String> {
        let Interface { address: own, mtu, .. } = self.interface(Some(peer)).await?;
        let exchange = ProbeExchange::open(ProbePath { own, peer, port, nonce }, mtu).await.map_err(|error| error.to_string())?;
        let (arrived, last_error) = exchange.run(LISTEN_DURATION, turn).await;
        Ok(ProbeResult { small: arrived.small, full: arrived.full, last_error })
    }
}
