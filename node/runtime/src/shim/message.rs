//! The protocol between the agent and the shim. A request is one packet on the spawner's socket,
//! with a pipe for the reply attached. The process that handles the request writes to that pipe, so
//! requests need no IDs and can run concurrently.
//!
//! These messages can cross versions, so variants and fields must keep their names.

use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::path::PathBuf;

use cluster_types::{Cause, CheckKind};
use nix::sys::socket::{
    AddressFamily, ControlMessage, ControlMessageOwned, MsgFlags, SockFlag, SockType, UnixAddr, recvmsg, sendmsg, socketpair,
};
use serde::{Deserialize, Serialize};

use crate::record::{ContainerDir, StartRecord};
use crate::{Exec, ProbeOutcome};
use cluster_archive::CopyOperation;

/// The maximum size of a request. An exec request includes its arguments and environment. The
/// kernel's packet limit is somewhat higher.
pub(crate) const MAX_REQUEST_BYTES: usize = 128 << 10;
/// The maximum number of descriptors in a request: the reply pipe and three streams.
const MAX_DESCRIPTORS: usize = 4;

/// The operation that a forked shim process performs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ShimOperation {
    /// Starts the prepared container. Its secrets and configs are concatenated in one attached
    /// file, and the vector holds the size of each.
    Start(Vec<usize>),
    /// Starts the container with a client's three streams attached. With `once`, the client's input
    /// stream is used directly as the container's stdin.
    StartAttached { once: bool },
    /// Adopts a container whose monitor died.
    Adopt,
    /// Runs a check inside the container.
    Probe(CheckKind),
    /// Runs a user's command inside the container, with the three attached streams.
    Exec(Exec),
    /// Copies files into or out of the running container, with the three attached streams.
    Copy(CopyOperation),
    /// Copies files into or out of a stopped container, with the three attached streams.
    Visit(CopyOperation),
    /// Freezes the container until one of the attached descriptors is readable or closed.
    Sleep,
}

/// A request to the shim.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Request {
    /// The operation to perform.
    pub(crate) verb: ShimOperation,
    /// The container's directory.
    pub(crate) dir: PathBuf,
}

impl Request {
    pub(crate) fn container_dir(&self) -> ContainerDir {
        ContainerDir(self.dir.clone())
    }
}

/// The result of a request. If there is no reply, the shim was killed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// The container's command is running.
    Started(StartRecord),
    /// The user's command exited with this code. For a detached command, this means that it has
    /// started.
    Executed(i32),
    /// The check was run.
    Probed(ProbeOutcome),
    /// The request failed and would fail again on this host.
    Rejected(String),
    /// The request failed, but a retry may succeed.
    Failed(String),
    /// A start failed with the inner reply, because of this part of the spec.
    Caused(Cause, Box<Self>),
}

/// Sends a request. `reply` is the write end of a pipe, and `streams` are the descriptors that the
/// operation needs.
pub(crate) fn send(spawner: BorrowedFd<'_>, request: &Request, reply: &OwnedFd, streams: &[OwnedFd]) -> io::Result<()> {
    let packet = serde_json::to_vec(request).map_err(io::Error::other)?;
    let fds: Vec<BorrowedFd<'_>> = std::iter::once(reply).chain(streams).map(AsFd::as_fd).collect();
    send_packet(spawner, &packet, &fds)
}

/// Creates a `SOCK_SEQPACKET` socket pair.
pub(crate) fn pair() -> io::Result<(OwnedFd, OwnedFd)> {
    Ok(socketpair(AddressFamily::Unix, SockType::SeqPacket, None, SockFlag::SOCK_CLOEXEC)?)
}

/// Sends a packet with descriptors.
pub(crate) fn send_packet(socket: BorrowedFd<'_>, packet: &[u8], fds: &[BorrowedFd<'_>]) -> io::Result<()> {
    let fds: Vec<RawFd> = fds.iter().map(AsRawFd::as_raw_fd).collect();
    let attached = [ControlMessage::ScmRights(&fds)];
    let attached = if fds.is_empty() { &[] } else { &attached[..] };
    sendmsg::<UnixAddr>(socket.as_raw_fd(), &[IoSlice::new(packet)], attached, MsgFlags::MSG_NOSIGNAL, None)?;
    Ok(())
}

/// A request with its attached descriptors.
pub(super) struct Received {
    pub(super) request: Request,
    pub(super) reply: OwnedFd,
    pub(super) streams: Vec<OwnedFd>,
}

/// Waits for the next request. Returns `None` if the agent has closed the socket.
pub(super) fn receive(agent: BorrowedFd<'_>, packet: &mut [u8]) -> io::Result<Option<Received>> {
    let (length, mut streams) = receive_packet(agent, packet)?;
    if streams.is_empty() {
        return Ok(None);
    }
    let reply = streams.remove(0);
    let request = serde_json::from_slice(&packet[..length]).map_err(io::Error::other)?;
    // Clear the buffer, so that one user's command does not leak into the next forked container.
    packet[..length].fill(0);
    Ok(Some(Received { request, reply, streams }))
}

/// Receives a packet and returns its length and attached descriptors. Both are empty at
/// end-of-file.
pub(super) fn receive_packet(socket: BorrowedFd<'_>, packet: &mut [u8]) -> io::Result<(usize, Vec<OwnedFd>)> {
    let mut attached = nix::cmsg_space!([RawFd; MAX_DESCRIPTORS]);
    let mut parts = [IoSliceMut::new(packet)];
    let got = loop {
        match recvmsg::<UnixAddr>(socket.as_raw_fd(), &mut parts, Some(&mut attached), MsgFlags::MSG_CMSG_CLOEXEC) {
            Err(nix::errno::Errno::EINTR) => {}
            other => break other?,
        }
    };
    let descriptors = got.cmsgs()?.find_map(|message| match message {
        ControlMessageOwned::ScmRights(fds) => Some(fds),
        _ => None,
    });
    // SAFETY: the kernel just created these descriptors, so nothing else owns them.
    #[expect(unsafe_code, reason = "received descriptors arrive as integers")]
    let fds = descriptors.unwrap_or_default().into_iter().map(|raw| unsafe { OwnedFd::from_raw_fd(raw) }).collect();
    Ok((got.bytes, fds))
}

/// Sends a reply. Errors are ignored, because the agent may have exited.
pub(super) fn reply(pipe: &OwnedFd, reply: &Reply) {
    if let (Ok(bytes), Ok(pipe)) = (serde_json::to_vec(reply), pipe.as_fd().try_clone_to_owned()) {
        let _ = File::from(pipe).write_all(&bytes);
    }
}
