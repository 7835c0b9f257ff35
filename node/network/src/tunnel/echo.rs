//! Sends the probes of the tunnels and collects their replies. They are ICMP echo requests, which a
//! peer's kernel answers even while its daemon is stopped.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::net::sockopt::{Ipv4PathMtuDiscovery, set_ip_mtu_discover, set_socket_recv_buffer_size_force};
use rustix::net::{AddressFamily, SendFlags, SocketFlags, SocketType, ipproto, sendto, socket_with};
use socket2::SockFilter;
use tokio::net::UdpSocket;
use tokio::sync::mpsc;

pub(super) const IP_HEADER_BYTES: u16 = 20;
/// The limits for replies that have not been evaluated. They suffice for thousands of peers.
const MAX_QUEUED_REPLIES: usize = 1 << 15;
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;

/// The reply to a probe.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reply {
    pub(super) from: Ipv4Addr,
    pub(super) size: u16,
    pub(super) round_trip: Duration,
}

/// A raw ICMP socket with a task that timestamps its replies.
pub(super) struct EchoSocket {
    /// Despite its type, this is a raw socket, so received data starts with the IP header.
    socket: Arc<UdpSocket>,
    id: [u8; 2],
    opened: Instant,
    replies: mpsc::Receiver<Reply>,
}

impl EchoSocket {
    pub(super) fn open() -> io::Result<Self> {
        let socket = socket_with(AddressFamily::INET, SocketType::RAW, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, Some(ipproto::ICMP))?;
        // A probe must not be fragmented, even if it exceeds the MTU that was measured before.
        set_ip_mtu_discover(&socket, Ipv4PathMtuDiscovery::PROBE)?;
        socket2::SockRef::from(&socket).attach_filter(&replies_only())?;
        let _ = set_socket_recv_buffer_size_force(&socket, RECEIVE_BUFFER_BYTES);
        let (socket, id, opened) = (Arc::new(UdpSocket::from_std(socket.into())?), rand::random(), Instant::now());
        let (sender, replies) = mpsc::channel(MAX_QUEUED_REPLIES);
        cluster_async::spawn(receive(Arc::clone(&socket), id, opened, sender));
        Ok(Self { socket, id, opened, replies })
    }

    /// Sends a packet of `size` bytes. A failure shows as a missing reply.
    pub(super) fn send(&self, to: Ipv4Addr, size: u16) {
        let _ = sendto(&*self.socket, &self.request(size), SendFlags::empty(), &SocketAddrV4::new(to, 0));
    }

    /// Builds the ICMP message for a packet of `size` bytes. Its payload starts with the current time.
    pub(super) fn request(&self, size: u16) -> Vec<u8> {
        let now = u64::try_from(self.opened.elapsed().as_micros()).unwrap_or_default();
        let mut message = [[8, 0, 0, 0, self.id[0], self.id[1], 0, 0], now.to_be_bytes()].concat();
        let sum = checksum(&message);
        message[2..4].copy_from_slice(&sum);
        message.resize(size.saturating_sub(IP_HEADER_BYTES).into(), 0);
        message
    }

    /// Returns the replies since the last call.
    pub(super) fn take_replies(&mut self) -> Vec<Reply> {
        std::iter::from_fn(|| self.replies.try_recv().ok()).collect()
    }
}

/// Returns a socket filter that accepts only echo replies, so that the probes of other hosts do not wake the daemon.
fn replies_only() -> [SockFilter; 5] {
    // `BPF_LDX | BPF_B | BPF_MSH`, `BPF_LD | BPF_B | BPF_IND`, `BPF_JMP | BPF_JEQ` and `BPF_RET`.
    let (load_header_length, load_byte_after_header, jump_if_equal, accept_bytes) = (0xb1, 0x50, 0x15, 0x06);
    [
        SockFilter::new(load_header_length, 0, 0, 0),
        SockFilter::new(load_byte_after_header, 0, 0, 0),
        SockFilter::new(jump_if_equal, 0, 1, 0),
        SockFilter::new(accept_bytes, 0, 0, u32::MAX),
        SockFilter::new(accept_bytes, 0, 0, 0),
    ]
}

async fn receive(socket: Arc<UdpSocket>, id: [u8; 2], opened: Instant, replies: mpsc::Sender<Reply>) {
    let mut packet = [0; 128];
    loop {
        let received = tokio::select! {
            () = replies.closed() => return,
            received = socket.recv(&mut packet) => received,
        };
        if let Some(reply) = received.ok().and_then(|length| parse(packet.get(..length)?, id, opened.elapsed())) {
            let _ = replies.try_send(reply);
        }
    }
}

fn parse(packet: &[u8], id: [u8; 2], now: Duration) -> Option<Reply> {
    let from = crate::ping::reply_sender(packet, id)?;
    let sent = packet.get(usize::from(IP_HEADER_BYTES) + 8..)?.first_chunk()?;
    let size = u16::from_be_bytes(*packet.get(2..)?.first_chunk()?);
    Some(Reply { from, size, round_trip: now.checked_sub(Duration::from_micros(u64::from_be_bytes(*sent)))? })
}

/// Returns the Internet checksum of an even number of bytes.
pub(super) fn checksum(bytes: &[u8]) -> [u8; 2] {
    let add = |sum: u16, word: &[u8; 2]| {
        let (sum, carry) = sum.overflowing_add(u16::from_be_bytes(*word));
        sum + u16::from(carry)
    };
    (!bytes.as_chunks().0.iter().fold(0, add)).to_be_bytes()
}
