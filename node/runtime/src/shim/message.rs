//! What the agent and the shim say to each other. A request is one packet on the spawner's socket with the reply's pipe attached; the
//! answer is written there by whoever knows it, so that requests need no numbers and may overlap.

use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::path::PathBuf;

use cluster_types::Check;
use nix::sys::socket::{
    AddressFamily, ControlMessage, ControlMessageOwned, MsgFlags, SockFlag, SockType, UnixAddr, recvmsg, sendmsg, socketpair,
};
use serde::{Deserialize, Serialize};

use crate::record::{Folder, Started};
use crate::{Exec, ProbeOutcome};
use cluster_archive::Copy;

/// Longest request, in bytes: what a user runs comes with its arguments and variables. The kernel takes some more in one packet.
pub(crate) const MAX_REQUEST: usize = 128 << 10;
/// Most descriptors of a request: the reply's, and three streams.
const DESCRIPTORS: usize = 4;

/// What a process is forked for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Verb {
    /// Start the prepared container. Its secrets and configs come along, in one file; so long is each.
    Start(Vec<usize>),
    /// Start it for a caller whose three streams come along. With `once` the first is the container's own input.
    StartAttached { once: bool },
    /// Take over a container whose keeper died.
    Adopt,
    /// Run a check inside the container.
    Probe(Check),
    /// Run what a user asked for inside the container, with the three streams that come along.
    Exec(Exec),
    /// Copy files into or out of the container, with the three streams that come along.
    Copy(Copy),
    /// The same with a container that does not run.
    Visit(Copy),
}

/// One request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Request {
    /// What to do.
    pub(crate) verb: Verb,
    /// The container's folder.
    pub(crate) dir: PathBuf,
}

impl Request {
    pub(crate) fn folder(&self) -> Folder {
        Folder(self.dir.clone())
    }
}

/// What came of it. No answer at all means that the shim was killed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// The program runs.
    Started(Started),
    /// What a user asked for has ended with this code; of what runs on alone: it has begun.
    Executed(i32),
    /// The check was run.
    Probed(ProbeOutcome),
    /// It can never run here.
    Rejected(String),
    /// It did not run this time.
    Failed(String),
}

/// Sends a request; `reply` is the writing end of a pipe, `streams` are what the verb asks for.
pub(crate) fn send(spawner: BorrowedFd<'_>, request: &Request, reply: &OwnedFd, streams: &[OwnedFd]) -> io::Result<()> {
    let packet = serde_json::to_vec(request).map_err(io::Error::other)?;
    let fds: Vec<BorrowedFd<'_>> = std::iter::once(reply).chain(streams).map(AsFd::as_fd).collect();
    post(spawner, &packet, &fds)
}

/// Two ends for packets.
pub(crate) fn pair() -> io::Result<(OwnedFd, OwnedFd)> {
    Ok(socketpair(AddressFamily::Unix, SockType::SeqPacket, None, SockFlag::SOCK_CLOEXEC)?)
}

/// Sends a packet with descriptors.
pub(crate) fn post(socket: BorrowedFd<'_>, packet: &[u8], fds: &[BorrowedFd<'_>]) -> io::Result<()> {
    let fds: Vec<RawFd> = fds.iter().map(AsRawFd::as_raw_fd).collect();
    let attached = [ControlMessage::ScmRights(&fds)];
    let attached = if fds.is_empty() { &[] } else { &attached[..] };
    sendmsg::<UnixAddr>(socket.as_raw_fd(), &[IoSlice::new(packet)], attached, MsgFlags::MSG_NOSIGNAL, None)?;
    Ok(())
}

/// A request with what came along.
pub(super) struct Received {
    pub(super) request: Request,
    pub(super) reply: OwnedFd,
    pub(super) streams: Vec<OwnedFd>,
}

/// Waits for the next request; none when the agent is gone.
pub(super) fn receive(agent: BorrowedFd<'_>, packet: &mut [u8]) -> io::Result<Option<Received>> {
    let (length, mut streams) = collect(agent, packet)?;
    if streams.is_empty() {
        return Ok(None);
    }
    let reply = streams.remove(0);
    let request = serde_json::from_slice(&packet[..length]).map_err(io::Error::other)?;
    // What one user ran is not for the next container to find.
    packet[..length].fill(0);
    Ok(Some(Received { request, reply, streams }))
}

/// The next packet: its length, and the descriptors that came along. Empty when no more will come.
pub(super) fn collect(socket: BorrowedFd<'_>, packet: &mut [u8]) -> io::Result<(usize, Vec<OwnedFd>)> {
    let mut attached = nix::cmsg_space!([RawFd; DESCRIPTORS]);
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
    // SAFETY: the kernel just made these descriptors for us; nothing else knows them.
    #[expect(unsafe_code, reason = "a received descriptor comes as a number")]
    let fds = descriptors.unwrap_or_default().into_iter().map(|raw| unsafe { OwnedFd::from_raw_fd(raw) }).collect();
    Ok((got.bytes, fds))
}

/// Answers. The agent may be gone: then nobody misses it.
pub(super) fn reply(pipe: &OwnedFd, reply: &Reply) {
    if let (Ok(bytes), Ok(pipe)) = (serde_json::to_vec(reply), pipe.as_fd().try_clone_to_owned()) {
        let _ = File::from(pipe).write_all(&bytes);
    }
}
