//! Tests whether overlay packets can pass between two hosts before one of them joins. Each host
//! sends a few datagrams to the other's data port, both small ones and full-size ones with
//! fragmentation disabled, and reports which ones it received.
//!
//! The kernel's VXLAN device may own the port, so the probes are received on a raw socket, which
//! like the device is subject to the firewall's input rules. Probes start with `PROBE_MAGIC`, which
//! the device drops and a node's rules allow. The daemon interprets the result. `datagram` and the
//! parsing of `/proc` tables are pure.

mod datagram;
mod interface;
mod port_owner;
mod receiver;
mod sender;

use std::net::Ipv4Addr;
use std::time::Duration;

pub use interface::{Interface, interface, overlay_interface};
pub use port_owner::{BoundPort, bind_port};

use crate::NetworkError;
use cluster_async::compile_once;
use receiver::Receiver;
use sender::Sender;

/// Distinguishes the packets of one exchange from all others.
pub type Nonce = [u8; 16];

/// The addresses, port and nonce of a probe exchange, from one host's point of view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProbePath {
    /// The address of this host that the overlay uses.
    pub own: Ipv4Addr,
    /// The address of the other host.
    pub peer: Ipv4Addr,
    /// The overlay's UDP port on both hosts.
    pub port: u16,
    /// The nonce that identifies this exchange's packets.
    pub nonce: Nonce,
}

/// The kinds of probes received from the other host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ReceivedProbes {
    /// Whether a small packet was received.
    pub small: bool,
    /// Whether an unfragmented full-size packet was received.
    pub full: bool,
}

impl ReceivedProbes {
    /// Returns whether both kinds were received.
    #[must_use]
    pub fn all(self) -> bool {
        self.small && self.full
    }
}

/// A probe exchange with another host.
pub struct ProbeExchange {
    receiver: Receiver,
    sender: Sender,
}

impl ProbeExchange {
    /// Opens the receiving and sending sockets. `mtu` is the size of a full-size probe, which is
    /// the MTU of the interface that has `way.own`.
    ///
    /// # Errors
    /// Fails if the process may not open raw sockets or the address does not belong to this host.
    #[compile_once]
    pub async fn open(way: ProbePath, mtu: u32) -> Result<Self, NetworkError> {
        Ok(Self { receiver: Receiver::open(way)?, sender: Sender::open(way, mtu).await? })
    }

    /// Sends probes and listens until both kinds are received or the timeout `timeout` expires.
    /// Returns the received kinds and the first send error.
    ///
    /// Sending continues in the background until all rounds are done, because the other host may
    /// still be waiting for probes. `kept` is held until the last round has been sent.
    pub async fn run(self, timeout: Duration, kept: impl Send + 'static) -> (ReceivedProbes, Option<String>) {
        let Self { receiver, sender } = self;
        // The first round is sent before listening, because the other host's probes may already
        // have arrived, which would end the wait immediately.
        let last_error = sender.send().await;
        cluster_async::spawn(async move {
            sender.resend().await;
            drop(kept);
        });
        (receiver.wait_for_probes(timeout).await, last_error)
    }
}

#[cfg(test)]
mod tests;
