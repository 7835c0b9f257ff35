//! The interface through which a manager sends and receives overlay probes. It is a trait, because
//! the sockets belong to the node and the daemon provides them.

use std::net::Ipv4Addr;

use tokio::sync::OwnedSemaphorePermit;

/// Sends and receives probes at this manager's overlay address.
#[tonic::async_trait]
pub trait Prober: Send + Sync + 'static {
    /// Returns the address and MTU that this manager probes from.
    ///
    /// # Errors
    /// Returns a message for users that explains why probing is not possible.
    async fn source(&self) -> Result<ProbeSource, String>;

    /// Sends a few probes to another host and receives that host's probes. Both directions use the
    /// overlay's UDP port and carry the nonce.
    ///
    /// # Errors
    /// Returns a message for users that explains why probing is not possible.
    async fn exchange(&self, probe: Probe) -> Result<ProbeResult, String>;
}

/// The address and MTU that a manager probes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProbeSource {
    /// The manager's overlay address.
    pub address: Ipv4Addr,
    /// The MTU of the interface with that address, which is the size of a full-size probe.
    pub mtu: u32,
}

/// The parameters of a probe exchange.
#[derive(Debug)]
pub struct Probe {
    /// The address of the other host.
    pub peer: Ipv4Addr,
    /// The overlay's UDP port.
    pub port: u16,
    /// The nonce that both sides put in every probe.
    pub nonce: [u8; 16],
    /// The permit that limits concurrent probes. It is dropped once the last probe is sent.
    pub turn: OwnedSemaphorePermit,
}

/// The result of a probe exchange.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ProbeResult {
    /// Whether a small probe arrived.
    pub small: bool,
    /// Whether a probe with the other host's full MTU arrived.
    pub full: bool,
    /// The error that prevented this host from sending, if any.
    pub last_error: Option<String>,
}
