//! The control protocol between the daemon and a router. Each connection to the router's Unix
//! socket carries one request and its response as JSON, with file descriptors as ancillary data.
//!
//! After an upgrade, the daemon talks to a router of the previous version, so the names of variants
//! and fields must not change.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};

use cluster_types::{NamedId, Scheme, SyncItem, SyncUpdate, ViewItem};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::UnixStream;

/// The maximum size of a message.
const MAX_MESSAGE_BYTES: u32 = 128 << 20;

/// A request from the daemon to a router.
#[derive(Serialize, Deserialize)]
pub(crate) enum ControlRequest {
    /// Identifies the router. The response is a [`HelloResponse`] with the listening sockets.
    Hello,
    /// Updates the network view. The response lists the addresses of draining replicas, which get
    /// no new requests but still have some in flight.
    View(SyncUpdate<ViewItem>),
    /// Updates the certificates.
    Certificates(SyncUpdate<CertificateBundle>),
    /// Starts accepting connections on the attached socket.
    Listen(Scheme),
    /// Stops accepting connections. The router exits when its last client is gone.
    Retire,
    /// Waits until the router asks to be replaced. A closed connection means that the router has
    /// exited.
    Watch,
    /// Returns the traffic counters of the named services, or of all services if the list is empty.
    Traffic(Vec<String>),
    /// Returns an [`AccessLogPage`] that starts at the given cursor. Without a cursor, the query
    /// determines where the page starts.
    Requests(AccessLogQuery, Option<u64>),
    /// Returns the load counters of the named services.
    Loads(Vec<String>),
    /// Waits until a request needs a sleeping service, and returns the names of such services.
    Awaited,
    /// Waits until there are requests to collect.
    Uncollected,
    /// Returns the names of the services that have new requests, each with those requests in the format of the archive.
    Collect,
    /// Returns a report for each query, and applies its diversion.
    Report(Vec<cluster_types::evidence::TrafficQuery>),
}

/// The version and ports of a router.
#[derive(Serialize, Deserialize)]
pub(crate) struct HelloResponse {
    /// The identifier of the router's binary, as given by the daemon that started it.
    pub(crate) build: String,
    /// The ports on which the router accepts connections.
    pub(crate) ports: Vec<Scheme>,
}

/// A certificate chain with its private key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CertificateBundle {
    /// The ID of the certificate object in the cluster state, and the time at which the cluster
    /// obtained the certificate.
    pub(crate) key: (NamedId, u64),
    pub(crate) pem: String,
}

impl SyncItem for CertificateBundle {
    type Key = (NamedId, u64);

    fn key(&self) -> Self::Key {
        self.key
    }
}

/// Selects entries of the access log.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct AccessLogQuery {
    /// The name of the service.
    pub service: String,
    /// The number of most recent entries to return, or `None` for all.
    pub tail: Option<u64>,
    /// Returns only requests that ended at or after this time, in nanoseconds since the Unix epoch.
    pub since_ns: Option<u64>,
}

/// A line of the access log.
#[derive(Debug, Serialize, Deserialize)]
pub struct AccessLogLine {
    /// The time at which the request ended, in nanoseconds since the Unix epoch.
    pub at_ns: u64,
    /// The entry as a JSON object.
    pub text: String,
}

/// Lines of the access log, and the cursor of the next entry.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct AccessLogPage {
    pub(crate) lines: Vec<AccessLogLine>,
    pub(crate) next: u64,
}

/// Sends a length-prefixed message. The sockets are attached to the length prefix.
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
    line.take(u32::from_be_bytes(length).min(MAX_MESSAGE_BYTES).into()).read_to_end(&mut text).await?;
    Ok((serde_json::from_slice(&text)?, sockets))
}
