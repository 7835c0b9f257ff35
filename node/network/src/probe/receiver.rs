//! Receives the other host's probes, regardless of which program owns the port.

use std::time::Duration;

use rustix::net::{AddressFamily, SocketAddrV4, SocketFlags, SocketType, bind, connect, ipproto, socket_with};
use tokio::net::UdpSocket;

use super::datagram::{ProbeSize, parse};
use super::{ProbePath, ReceivedProbes};
use crate::NetworkError;

/// The maximum size of an IP packet.
const MAX_PACKET_BYTES: usize = 1 << 16;

/// A raw UDP socket. It is bound and connected, so that the kernel copies only the other host's
/// packets to it and not all of the node's traffic.
pub(super) struct Receiver {
    way: ProbePath,
    /// Despite its type, this is a raw socket, so received data starts with the IP header.
    socket: UdpSocket,
}

impl Receiver {
    pub(super) fn open(way: ProbePath) -> Result<Self, NetworkError> {
        let step = "listening for connectivity probes";
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = socket_with(AddressFamily::INET, SocketType::RAW, flags, Some(ipproto::UDP)).map_err(NetworkError::kernel(step))?;
        bind(&socket, &SocketAddrV4::new(way.own, 0)).map_err(NetworkError::kernel(step))?;
        connect(&socket, &SocketAddrV4::new(way.peer, 0)).map_err(NetworkError::kernel(step))?;
        Ok(Self { way, socket: UdpSocket::from_std(socket.into()).map_err(NetworkError::kernel(step))? })
    }

    /// Waits until both kinds of probe are received or the timeout expires, and returns the
    /// received kinds.
    pub(super) async fn wait_for_probes(&self, timeout: Duration) -> ReceivedProbes {
        let mut arrived = ReceivedProbes::default();
        // Probes that were received before the timeout still count.
        drop(tokio::time::timeout(timeout, self.listen(&mut arrived)).await);
        arrived
    }

    async fn listen(&self, arrived: &mut ReceivedProbes) {
        let mut packet = vec![0; MAX_PACKET_BYTES];
        while !arrived.all() {
            match self.socket.recv(&mut packet).await {
                Ok(length) => match packet.get(..length).and_then(|packet| parse(packet, &self.way)) {
                    Some(ProbeSize::Small) => arrived.small = true,
                    Some(ProbeSize::Full) => arrived.full = true,
                    None => {}
                },
                // Errors on a connected socket, such as an ICMP rejection from the other host, do
                // not mean that no probes will arrive.
                Err(error) => tracing::debug!(%error, "error while listening for connectivity probes"),
            }
        }
    }
}
