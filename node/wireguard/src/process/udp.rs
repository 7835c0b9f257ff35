//! The UDP socket of a device in user space.
//!
//! It replaces the sender of `gotatun`, in which one unreachable peer delays or discards the packets
//! of all others. This sender never waits, and drops only the packet that cannot be sent. It also
//! passes runs of packets to the kernel in one call.

use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use gotatun::packet::Packet;
use gotatun::udp::socket::{UdpSocket, UdpSocketFactory};
use gotatun::udp::{UdpSend, UdpTransportFactory, UdpTransportFactoryParams};
use nix::sys::socket::{ControlMessage, MsgFlags, SockaddrStorage, sendmsg, setsockopt, sockopt};

const BUFFER_BYTES: usize = 7 << 20;
/// The kernel's limits for one segmented datagram.
const MAX_SEGMENTS: usize = 64;
const MAX_DATAGRAM_BYTES: usize = 65_000;
/// The process of a device that was just deleted may still have the port, so binding is retried.
const BIND_RETRIES: u32 = 20;
const BIND_RETRY_DELAY: Duration = Duration::from_millis(50);

/// A bound socket for both address families.
#[derive(Clone)]
pub(super) struct Transport(UdpSocket);

impl Transport {
    pub(super) async fn open(port: u16) -> io::Result<Self> {
        let mut retries = 0..BIND_RETRIES;
        let socket = loop {
            match UdpSocketFactory::default().bind(&UdpTransportFactoryParams { addr: None, port, fwmark: None }).await {
                Err(error) if error.kind() == ErrorKind::AddrInUse && retries.next().is_some() => {
                    tokio::time::sleep(BIND_RETRY_DELAY).await
                }
                bound => break bound?.0,
            }
        };
        // Without the privilege for larger buffers, only the throughput suffers.
        let _ = setsockopt(&socket, sockopt::RcvBufForce, &BUFFER_BYTES);
        let _ = setsockopt(&socket, sockopt::SndBufForce, &BUFFER_BYTES);
        Ok(Self(socket))
    }

    /// Sends packets that have the same size and destination.
    fn send_run(&self, run: &[(Packet, SocketAddr)]) {
        let [(first, destination), rest @ ..] = run else { return };
        let slices: Vec<IoSlice<'_>> = run.iter().map(|(packet, _)| IoSlice::new(packet)).collect();
        let size = u16::try_from(first.len()).unwrap_or(u16::MAX);
        let segments = (!rest.is_empty()).then_some(ControlMessage::UdpGsoSegments(&size));
        let destination = SockaddrStorage::from(*destination);
        let sent = sendmsg(self.0.socket().as_raw_fd(), &slices, segments.as_slice(), MsgFlags::MSG_DONTWAIT, Some(&destination));
        // Segmentation fails on interfaces without checksum offload, and for packets above the path's MTU.
        if sent.is_err() && !rest.is_empty() {
            run.chunks(1).for_each(|single| self.send_run(single));
        }
    }
}

impl UdpTransportFactory for Transport {
    type Send = Self;
    type Recv = UdpSocket;

    async fn bind(&mut self, _: &UdpTransportFactoryParams) -> io::Result<(Self, UdpSocket)> {
        Ok((self.clone(), self.0.clone()))
    }
}

impl UdpSend for Transport {
    type SendManyBuf = ();

    async fn send_to(&self, packet: Packet, destination: SocketAddr) -> io::Result<()> {
        self.send_run(&[(packet, destination)]);
        Ok(())
    }

    async fn send_many_to(&self, (): &mut (), packets: &mut Vec<(Packet, SocketAddr)>) -> io::Result<()> {
        for run in packets.chunk_by(|one, next| one.1 == next.1 && one.0.len() == next.0.len()) {
            run.chunks((MAX_DATAGRAM_BYTES / run[0].0.len().max(1)).clamp(1, MAX_SEGMENTS)).for_each(|run| self.send_run(run));
        }
        packets.clear();
        Ok(())
    }

    fn max_number_of_packets_to_send(&self) -> usize {
        2 * MAX_SEGMENTS
    }

    fn local_addr(&self) -> io::Result<Option<SocketAddr>> {
        self.0.local_addr().map(Some)
    }
}
