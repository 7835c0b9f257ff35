//! What a daemon and a router say to each other: over the router's unix socket, one call for each connection, as JSON with sockets beside it.
//!
//! After an upgrade a daemon talks to the router of the build before it, so these words outlive a version.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};

use cluster_types::{Delivered, Delivery, NamedId, Scheme, ViewItem};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::UnixStream;

/// Bytes of a message.
const BYTES: u32 = 128 << 20;

/// What a daemon wants.
#[derive(Serialize, Deserialize)]
pub(crate) enum Call {
    /// Answered by a [`Hello`] with the sockets of its ports.
    Hello,
    /// Answered by the addresses of those that get no new requests and have not answered all old ones.
    View(Delivery<ViewItem>),
    /// Serve with these.
    Certificates(Delivery<Bundle>),
    /// Accept on the socket that comes with it.
    Listen(Scheme),
    /// Accept no more, and end when the last client is gone.
    Retire,
    /// Answered when the router wants a successor. That the line breaks says that it has ended.
    Watch,
    /// Answered by what was counted for the services with these names, or for all.
    Traffic(Vec<String>),
    /// Answered by a [`Page`]: of the requests from this number on, or of those that are wanted at first.
    Requests(Wanted, Option<u64>),
}

/// What a router is.
#[derive(Serialize, Deserialize)]
pub(crate) struct Hello {
    /// What its daemon called the program.
    pub(crate) build: String,
    /// Where it accepts.
    pub(crate) ports: Vec<Scheme>,
}

/// A certificate with its key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bundle {
    /// Its object, and when it came.
    pub(crate) key: (NamedId, u64),
    pub(crate) pem: String,
}

impl Delivered for Bundle {
    type Key = (NamedId, u64);

    fn key(&self) -> Self::Key {
        self.key
    }
}

/// Which requests somebody wants to read.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Wanted {
    /// The name of their service.
    pub service: String,
    /// So many from the end; none is all.
    pub tail: Option<u64>,
    /// Only those that ended since then, in nanoseconds since 1970.
    pub since_ns: Option<u64>,
}

/// A line of the log of requests.
#[derive(Debug, Serialize, Deserialize)]
pub struct Logged {
    /// When the request ended, in nanoseconds since 1970.
    pub at_ns: u64,
    /// A JSON object.
    pub text: String,
}

/// Some lines, and the number of the next.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Page {
    pub(crate) lines: Vec<Logged>,
    pub(crate) next: u64,
}

/// The sockets travel with the message's length.
pub(crate) async fn send(line: &mut UnixStream, message: &impl Serialize, sockets: &[BorrowedFd<'_>]) -> io::Result<()> {
    let text = serde_json::to_vec(message)?;
    let length = u32::try_from(text.len()).map_err(io::Error::other)?.to_be_bytes();
    let first = || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(Scheme::ALL.len()))];
        let mut beside = SendAncillaryBuffer::new(&mut space);
        beside.push(SendAncillaryMessage::ScmRights(sockets));
        Ok(sendmsg(&*line, &[IoSlice::new(&length)], &mut beside, SendFlags::NOSIGNAL)?)
    };
    line.async_io(Interest::WRITABLE, first).await?;
    line.write_all(&text).await
}

pub(crate) async fn receive<T: DeserializeOwned>(line: &mut UnixStream) -> io::Result<(T, Vec<OwnedFd>)> {
    let (mut length, mut sockets, mut text) = ([0; 4], Vec::new(), Vec::new());
    let first = || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(Scheme::ALL.len()))];
        let mut beside = RecvAncillaryBuffer::new(&mut space);
        recvmsg(&*line, &mut [IoSliceMut::new(&mut length)], &mut beside, RecvFlags::CMSG_CLOEXEC)?;
        if let Some(RecvAncillaryMessage::ScmRights(came)) = beside.drain().next() {
            sockets.extend(came);
        }
        Ok(())
    };
    line.async_io(Interest::READABLE, first).await?;
    line.take(u32::from_be_bytes(length).min(BYTES).into()).read_to_end(&mut text).await?;
    Ok((serde_json::from_slice(&text)?, sockets))
}
