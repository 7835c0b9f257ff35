//! Netfilter's own netlink: changes of the rules, their generation, and the table of connections. A socket belongs to the namespace where
//! it was opened, so that any thread may use it. It is kept: to close one waits until the kernel has freed what was deleted.

pub(crate) mod message;

use std::sync::{Mutex, PoisonError};

use rtnetlink::sys::protocols::NETLINK_NETFILTER;
use rtnetlink::sys::{Socket, SocketAddr};
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv, sockopt};

use crate::NetworkError;
use message::{ACK, Answer, NFTABLES, REQUEST, answers, request};

/// `NFT_MSG_GETGEN`.
const GET_GENERATION: u16 = (NFTABLES << 8) | 16;
/// `NFTA_GEN_ID`.
const GENERATION_ID: u16 = 1;

/// A socket. Calls block, but only as long as the kernel works on them.
#[derive(Debug)]
pub(crate) struct Netfilter {
    socket: Mutex<(Socket, u32)>,
}

impl Netfilter {
    /// Opens one in the namespace of the calling thread.
    pub(crate) fn open() -> Result<Self, NetworkError> {
        let step = "opening netfilter's netlink";
        let mut socket = Socket::new(NETLINK_NETFILTER).map_err(NetworkError::file(step))?;
        socket.bind_auto().map_err(NetworkError::file(step))?;
        socket.connect(&SocketAddr::new(0, 0)).map_err(NetworkError::file(step))?;
        // A refusal need not repeat the message.
        socket.set_cap_ack(true).map_err(NetworkError::file(step))?;
        Ok(Self { socket: Mutex::new((socket, 0)) })
    }

    /// A number that grows by one with every transaction on the rules of this namespace, of whomever.
    pub(crate) fn generation(&self) -> Result<u32, NetworkError> {
        let mut generation = None;
        self.exchange(GET_GENERATION, REQUEST | ACK, &[], |body| generation = message::number(body, GENERATION_ID))?;
        generation.ok_or_else(|| NetworkError::kernel("reading the generation of the rules")("the kernel gave none"))
    }

    /// Has the kernel carry out a batch, all or nothing.
    pub(crate) fn commit(&self, batch: &[u8]) -> Result<(), NetworkError> {
        let step = "changing the rules";
        let (socket, _) = &*self.socket.lock().unwrap_or_else(PoisonError::into_inner);
        // A batch is one datagram. Root of a user namespace may not make room for it; then only a large one fails, when it is sent.
        let _ = sockopt::set_socket_send_buffer_size_force(socket, batch.len());
        socket.send(batch, 0).map_err(NetworkError::file(step))?;
        refusal(socket).map_or(Ok(()), |errno| Err(NetworkError::file(step)(errno.into())))
    }

    /// Sends a request and hands out the body of each answer.
    pub(crate) fn exchange(&self, kind: u16, flags: u16, body: &[u8], mut each: impl FnMut(&[u8])) -> Result<(), NetworkError> {
        let step = "talking to netfilter";
        let mut socket = self.socket.lock().unwrap_or_else(PoisonError::into_inner);
        socket.1 = socket.1.wrapping_add(1);
        let (socket, sequence) = (&socket.0, socket.1);
        socket.send(&request(kind, flags, sequence, body), 0).map_err(NetworkError::file(step))?;
        loop {
            let (bytes, _) = socket.recv_from_full().map_err(NetworkError::file(step))?;
            for answer in answers(&bytes, sequence) {
                match answer {
                    Answer::Body(body) => each(body),
                    Answer::End(0) => return Ok(()),
                    Answer::End(code) => return Err(NetworkError::file(step)(std::io::Error::from_raw_os_error(code))),
                }
            }
        }
    }
}

/// The kernel's first complaint about what was sent with the sequence number 0. It is done when `send` returns, so nothing is waited for. All
/// complaints are read: the next sender must not find them.
pub(crate) fn refusal(socket: &Socket) -> Option<Errno> {
    let (mut first, mut bytes) = (None, [0; 1024]);
    loop {
        match recv(socket, &mut bytes, RecvFlags::DONTWAIT) {
            Ok((length, _)) => first = first.or_else(|| complaint(bytes.get(..length)?)),
            // There were more than the socket holds. Those that it does hold come next.
            Err(Errno::NOBUFS) => return refusal(socket).or(Some(Errno::NOBUFS)),
            Err(Errno::AGAIN) => return first,
            Err(errno) => return Some(errno),
        }
    }
}

fn complaint(bytes: &[u8]) -> Option<Errno> {
    answers(bytes, 0).into_iter().find_map(|answer| match answer {
        Answer::End(code @ 1..) => Some(Errno::from_raw_os_error(code)),
        Answer::End(_) | Answer::Body(_) => None,
    })
}
