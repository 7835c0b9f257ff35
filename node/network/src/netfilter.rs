//! The netfilter netlink socket, used for nftables transactions, the nftables generation and
//! conntrack.
//!
//! A socket belongs to the namespace in which it was opened, so any thread can use it. It is kept
//! open because closing it blocks until the kernel has freed all deleted objects.

pub(crate) mod message;

use std::sync::{Mutex, PoisonError};

use rtnetlink::sys::protocols::NETLINK_NETFILTER;
use rtnetlink::sys::{Socket, SocketAddr};
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv, sockopt};

use crate::NetworkError;
use message::{ACK, DUMP, NFTABLES, NetlinkResponse, REQUEST, parse_responses, request};

/// `NFT_MSG_GETGEN`.
const GET_GENERATION: u16 = (NFTABLES << 8) | 16;
/// `NFT_MSG_GETRULE`.
const GET_RULE: u16 = (NFTABLES << 8) | 7;
/// The path to a rule's packet count: `NFTA_RULE_EXPRESSIONS`, `NFTA_LIST_ELEM`, `NFTA_EXPR_DATA`, `NFTA_COUNTER_PACKETS`.
const COUNTED_PACKETS: [u16; 4] = [4, 1, 2, 2];
/// `NFTA_GEN_ID`.
const GENERATION_ID: u16 = 1;

/// A netfilter netlink socket. Calls block, but only while the kernel processes them.
#[derive(Debug)]
pub(crate) struct Netfilter {
    socket: Mutex<(Socket, u32)>,
}

impl Netfilter {
    /// Opens a socket in the calling thread's namespace.
    pub(crate) fn open() -> Result<Self, NetworkError> {
        let step = "opening a netfilter netlink socket";
        let mut socket = Socket::new(NETLINK_NETFILTER).map_err(NetworkError::file(step))?;
        socket.bind_auto().map_err(NetworkError::file(step))?;
        socket.connect(&SocketAddr::new(0, 0)).map_err(NetworkError::file(step))?;
        // Error messages do not need to echo the request.
        socket.set_cap_ack(true).map_err(NetworkError::file(step))?;
        Ok(Self { socket: Mutex::new((socket, 0)) })
    }

    /// Enlarges the receive buffer, if that is permitted.
    pub(crate) fn set_receive_buffer(&self, bytes: usize) {
        let (socket, _) = &*self.socket.lock().unwrap_or_else(PoisonError::into_inner);
        let _ = sockopt::set_socket_recv_buffer_size_force(socket, bytes);
    }

    /// Returns the nftables generation, which every transaction in this namespace increments.
    pub(crate) fn generation(&self) -> Result<u32, NetworkError> {
        let mut generation = None;
        self.exchange(GET_GENERATION, REQUEST | ACK, &[], |body| generation = message::number(body, GENERATION_ID))?;
        generation.ok_or_else(|| NetworkError::kernel("reading the nftables generation")("the kernel's response has no generation ID"))
    }

    /// Returns the packets that the counter in a chain has counted. The chain's only rule must start with it.
    pub(crate) fn counter(&self, table: &str, chain: &str) -> Result<Option<u64>, NetworkError> {
        // `NFTA_RULE_TABLE` and `NFTA_RULE_CHAIN`.
        let (filter, mut packets) = ([message::put_text(1, table), message::put_text(2, chain)].concat(), None);
        self.exchange(GET_RULE, REQUEST | DUMP, &filter, |rule| {
            let value = COUNTED_PACKETS.into_iter().try_fold(rule, message::find);
            packets = value.and_then(|value| value.try_into().ok()).map(u64::from_be_bytes);
        })?;
        Ok(packets)
    }

    /// Commits a batch atomically.
    pub(crate) fn commit(&self, batch: &[u8]) -> Result<(), NetworkError> {
        let step = "updating the nftables rules";
        let (socket, _) = &*self.socket.lock().unwrap_or_else(PoisonError::into_inner);
        // A batch is sent as a single datagram, so the send buffer must be large enough for it.
        // Root in a user namespace cannot enlarge the buffer. We ignore that error, because small
        // batches still fit and a large one fails in `send`.
        let _ = sockopt::set_socket_send_buffer_size_force(socket, batch.len());
        socket.send(batch, 0).map_err(NetworkError::file(step))?;
        take_error(socket).map_or(Ok(()), |errno| Err(NetworkError::file(step)(errno.into())))
    }

    /// Sends a request and calls `each` with the body of every response message.
    pub(crate) fn exchange(&self, kind: u16, flags: u16, body: &[u8], mut each: impl FnMut(&[u8])) -> Result<(), NetworkError> {
        let step = "sending a netfilter request";
        let mut socket = self.socket.lock().unwrap_or_else(PoisonError::into_inner);
        socket.1 = socket.1.wrapping_add(1);
        let (socket, sequence) = (&socket.0, socket.1);
        socket.send(&request(kind, flags, sequence, body), 0).map_err(NetworkError::file(step))?;
        loop {
            let (bytes, _) = socket.recv_from_full().map_err(NetworkError::file(step))?;
            for answer in parse_responses(&bytes, sequence) {
                match answer {
                    NetlinkResponse::Body(body) => each(body),
                    NetlinkResponse::End(0) => return Ok(()),
                    NetlinkResponse::End(code) => return Err(NetworkError::file(step)(std::io::Error::from_raw_os_error(code))),
                }
            }
        }
    }
}

/// Returns the kernel's first error for the messages sent with sequence number 0. The kernel has
/// processed them when `send` returns, so this does not wait. All errors are drained so that the
/// next caller does not read them.
pub(crate) fn take_error(socket: &Socket) -> Option<Errno> {
    let (mut first, mut bytes) = (None, [0; 1024]);
    loop {
        match recv(socket, &mut bytes, RecvFlags::DONTWAIT) {
            Ok((length, _)) => first = first.or_else(|| parse_error(bytes.get(..length)?)),
            // The receive buffer overflowed. The errors that did fit are read next.
            Err(Errno::NOBUFS) => return take_error(socket).or(Some(Errno::NOBUFS)),
            Err(Errno::AGAIN) => return first,
            Err(errno) => return Some(errno),
        }
    }
}

fn parse_error(bytes: &[u8]) -> Option<Errno> {
    parse_responses(bytes, 0).into_iter().find_map(|answer| match answer {
        NetlinkResponse::End(code @ 1..) => Some(Errno::from_raw_os_error(code)),
        NetlinkResponse::End(_) | NetlinkResponse::Body(_) => None,
    })
}
