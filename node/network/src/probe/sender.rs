//! Sends a few probes at increasing intervals, so that a single lost packet does not affect the
//! result.

use std::net::Ipv4Addr;
use std::time::Duration;

use rustix::net::sockopt::{Ipv4PathMtuDiscovery, set_ip_mtu_discover};
use tokio::net::UdpSocket;
use tokio::time::Instant;

use super::ProbePath;
use super::datagram::{ProbeSize, payload};
use crate::NetworkError;

/// The times at which both probes are resent, in milliseconds after the first round. That makes ten
/// datagrams in total.
const RESEND_OFFSETS_MS: [u64; 4] = [30, 150, 600, 1500];

pub(super) struct Sender {
    socket: UdpSocket,
    peer: (Ipv4Addr, u16),
    probes: [Vec<u8>; 2],
}

impl Sender {
    /// Opens a socket on an ephemeral source port, as VXLAN does, so that a stateful firewall does
    /// not treat the other host's probes as replies.
    pub(super) async fn open(way: ProbePath, mtu: u32) -> Result<Self, NetworkError> {
        let step = "opening a socket for connectivity probes";
        let socket = UdpSocket::bind((way.own, 0)).await.map_err(NetworkError::kernel(step))?;
        // Disable fragmentation and ignore the kernel's cached path MTU.
        set_ip_mtu_discover(&socket, Ipv4PathMtuDiscovery::PROBE).map_err(NetworkError::kernel(step))?;
        let probes = [ProbeSize::Small, ProbeSize::Full].map(|size| payload(size, &way.nonce, mtu));
        Ok(Self { socket, peer: (way.peer, way.port), probes })
    }

    /// Sends one probe of each size and returns the first error.
    pub(super) async fn send(&self) -> Option<String> {
        let mut last_error = None;
        for probe in &self.probes {
            if let Err(error) = self.socket.send_to(probe, self.peer).await {
                last_error.get_or_insert(error.to_string());
            }
        }
        last_error
    }

    /// Resends both probes on the schedule.
    pub(super) async fn resend(&self) {
        let start = Instant::now();
        for at in RESEND_OFFSETS_MS {
            tokio::time::sleep_until(start + Duration::from_millis(at)).await;
            // Any send error was already reported for the first round.
            let _ = self.send().await;
        }
    }
}
