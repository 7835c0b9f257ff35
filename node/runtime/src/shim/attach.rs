//! The clients attached to a container. They receive the output of its main process and can write
//! to its input. The container monitor calls this module when one of its descriptors is ready.
//!
//! A slow client does not block the container: output that the client does not read in time is
//! dropped for that client only. The exception is a client attached at the start, which applies
//! backpressure like an ordinary pipe reader.
//!
//! Clients attach through a socket in the container's directory. Newer agents talk to older
//! monitors, so the protocol must never change. A packet holds the terminal size (rows, then
//! columns, as little-endian 16-bit integers; 0 for none), and carries three pipes when a client
//! attaches.

mod first_client;

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, OwnedFd};
use std::path::Path;
use std::{fs, io};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{AddressFamily, SockFlag, SockType, UnixAddr, bind, connect, socket};

use super::fork;
use super::message::{receive_packet, send_packet};
use crate::exec::TerminalSize;
use crate::record::ContainerDir;
use crate::terminal::resize;

/// The size of one read from a client's input.
const INPUT_CHUNK_BYTES: usize = 4096;

/// The maximum output buffered per stream for the initial client. It is large because a container
/// can leave a full pipe of output when it exits.
const MAX_PENDING_BYTES: usize = 2 << 20;

/// The attach socket and the attached clients of one container.
pub(super) struct AttachedClients {
    /// The attach socket. If `None`, no client can attach.
    door: Option<OwnedFd>,
    /// The container's standard input, if it is open.
    pub(super) input: Option<File>,
    /// Client input that has not been written to the container yet.
    waiting: Vec<u8>,
    callers: Vec<AttachedClient>,
    /// Whether the container's input ends with that of its clients.
    closes_input: bool,
}

struct AttachedClient {
    input: Option<File>,
    /// The client's stdout and stderr.
    output: [File; 2],
    /// The number of bytes dropped since the client last caught up.
    missed: usize,
    /// The pending output of each stream. Only set for a client that applies backpressure.
    owed: Option<[Vec<u8>; 2]>,
}

impl AttachedClients {
    /// Opens the attach socket. Requests are queued until the monitor handles them.
    pub(super) fn new(directory: &ContainerDir) -> Self {
        Self { door: listen(directory).ok(), input: None, waiting: Vec::new(), callers: Vec::new(), closes_input: false }
    }

    /// Adds the client that was attached at the start.
    pub(super) fn add_initial_client(&mut self, streams: Vec<OwnedFd>) {
        self.callers.extend(AttachedClient::new(streams).map(|mut caller| {
            caller.owed = Some(Default::default());
            caller
        }));
    }

    /// Returns whether reading the container's output must pause until a client catches up.
    pub(super) fn has_pending_output(&self) -> bool {
        self.callers.iter().any(|caller| caller.pending_poll_fds().next().is_some())
    }

    /// Flushes pending output after the container has exited. A child process does the flushing,
    /// because the agent detects the container's exit from the monitor's exit, so the monitor must
    /// not wait for a slow client.
    pub(super) fn flush_in_background(mut self) {
        self.callers.retain(|caller| caller.pending_poll_fds().next().is_some());
        let Some(caller) = self.callers.first_mut() else { return };
        let _ = fork::child(|| {
            while caller.pending_poll_fds().next().is_some() {
                let _ = poll(&mut caller.pending_poll_fds().collect::<Vec<_>>(), PollTimeout::NONE);
                caller.flush_pending();
            }
            0
        });
    }

    /// Returns the descriptors to poll.
    pub(super) fn poll_fds(&self) -> impl Iterator<Item = PollFd<'_>> {
        let is_read = self.waiting.is_empty();
        let door = self.door.iter().map(|door| PollFd::new(door.as_fd(), PollFlags::POLLIN));
        let callers = self.callers.iter().flat_map(move |caller| {
            let input = caller.input.iter().filter(move |_| is_read);
            // Poll with no events to detect a disconnected client: `poll` reports a closed pipe
            // regardless of the requested events.
            let output = PollFd::new(caller.output[0].as_fd(), PollFlags::empty());
            input.map(|input| PollFd::new(input.as_fd(), PollFlags::POLLIN)).chain([output]).chain(caller.pending_poll_fds())
        });
        let input = self.input.iter().filter(move |_| !is_read);
        door.chain(callers).chain(input.map(|input| PollFd::new(input.as_fd(), PollFlags::POLLOUT)))
    }

    /// Accepts new clients, drops disconnected ones, and forwards their input.
    pub(super) fn handle_events(&mut self) {
        self.accept_clients();
        self.callers.retain(|caller| !is_gone(caller.output[0].as_fd()));
        self.callers.iter_mut().for_each(AttachedClient::flush_pending);
        if self.waiting.is_empty() {
            self.waiting = self.callers.iter_mut().flat_map(AttachedClient::read).collect();
        }
        if !self.waiting.is_empty() {
            self.write_input();
        }
        self.close_finished_input();
    }

    /// Writes as much input as the container accepts. Input is discarded if the container has
    /// closed its stdin.
    fn write_input(&mut self) {
        match self.input.as_mut().map(|input| input.write(&self.waiting)) {
            Some(Ok(count)) => drop(self.waiting.drain(..count)),
            Some(Err(error)) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
            Some(Err(_)) | None => self.waiting.clear(),
        }
    }

    fn accept_clients(&mut self) {
        let Some(door) = &self.door else { return };
        let mut packet = [0; 4];
        while let Ok((length, streams)) = receive_packet(door.as_fd(), &mut packet) {
            if let (4, Some(terminal)) = (length, &self.input) {
                let [lines, more_lines, columns, more_columns] = packet;
                let (rows, columns) = (u16::from_le_bytes([lines, more_lines]), u16::from_le_bytes([columns, more_columns]));
                resize(terminal, TerminalSize { rows, columns });
            }
            self.callers.extend(AttachedClient::new(streams));
        }
    }

    /// Sends output of the container to all clients.
    pub(super) fn broadcast_output(&mut self, number: usize, bytes: &[u8]) {
        for caller in &mut self.callers {
            caller.write_output(number, bytes);
        }
    }
}

impl AttachedClient {
    fn new(streams: Vec<OwnedFd>) -> Option<Self> {
        let [input, output, errors] = <[OwnedFd; 3]>::try_from(streams).ok()?;
        for stream in [&input, &output, &errors] {
            rustix::io::ioctl_fionbio(stream, true).ok()?;
        }
        Some(Self { input: Some(input.into()), output: [output.into(), errors.into()], missed: 0, owed: None })
    }

    /// Returns the descriptors of the streams that have pending output.
    fn pending_poll_fds(&self) -> impl Iterator<Item = PollFd<'_>> {
        let streams = self.owed.iter().flatten().zip(&self.output);
        streams.filter(|(owed, _)| !owed.is_empty()).map(|(_, output)| PollFd::new(output.as_fd(), PollFlags::POLLOUT))
    }

    /// Writes as much pending output as the client accepts. It is discarded if the client has
    /// disconnected.
    fn flush_pending(&mut self) {
        for (owed, output) in self.owed.iter_mut().flatten().zip(&mut self.output).filter(|(owed, _)| !owed.is_empty()) {
            match output.write(owed) {
                Ok(count) => drop(owed.drain(..count)),
                Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
                Err(_) => owed.clear(),
            }
        }
    }

    fn read(&mut self) -> Vec<u8> {
        let Some(input) = &mut self.input else { return Vec::new() };
        let mut chunk = vec![0; INPUT_CHUNK_BYTES];
        match input.read(&mut chunk) {
            Ok(count @ 1..) => chunk.truncate(count),
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => chunk.clear(),
            Ok(0) | Err(_) => {
                self.input = None;
                chunk.clear();
            }
        }
        chunk
    }

    fn write_output(&mut self, number: usize, bytes: &[u8]) {
        if let Some(owed) = self.owed.as_mut().filter(|owed| owed[number].len() < MAX_PENDING_BYTES) {
            owed[number].extend_from_slice(bytes);
            return self.flush_pending();
        }
        let has_read = |output: &File| rustix::io::ioctl_fionread(output).is_ok_and(|left| left == 0);
        if self.missed > 0 && self.output.iter().all(has_read) {
            self.report_dropped_bytes();
        }
        let written = if self.missed > 0 { 0 } else { self.output[number].write(bytes).unwrap_or(0) };
        self.missed += bytes.len() - written;
    }

    fn report_dropped_bytes(&mut self) {
        let words = format!("\r\ncluster: {} bytes of output were dropped because they were not read in time\r\n", self.missed);
        // This fails only if the client is no longer reading.
        let _ = self.output[1].write(words.as_bytes());
        self.missed = 0;
    }
}

impl Drop for AttachedClient {
    fn drop(&mut self) {
        if self.missed > 0 {
            self.report_dropped_bytes();
        }
    }
}

fn is_gone(output: BorrowedFd<'_>) -> bool {
    let mut fds = [PollFd::new(output, PollFlags::empty())];
    poll(&mut fds, PollTimeout::ZERO).is_ok_and(|gone| gone > 0)
}

/// Binds the monitor's attach socket.
fn listen(directory: &ContainerDir) -> io::Result<OwnedFd> {
    // Remove the socket of a previous monitor, if any.
    let _ = fs::remove_file(directory.attach_socket());
    let parent = File::open(&directory.0)?;
    let door = socket(AddressFamily::Unix, SockType::Datagram, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, None)?;
    bind(door.as_raw_fd(), &address(&parent, directory)?)?;
    Ok(door)
}

/// Sends a terminal size from the agent to a container's monitor. If `streams` is not empty, it
/// also attaches a client.
pub(crate) fn send_attach_request(
    directory: &ContainerDir,
    TerminalSize { rows, columns }: TerminalSize,
    streams: &[OwnedFd],
) -> io::Result<()> {
    let parent = File::open(&directory.0)?;
    let door = socket(AddressFamily::Unix, SockType::Datagram, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, None)?;
    connect(door.as_raw_fd(), &address(&parent, directory)?)?;
    let packet = [rows.to_le_bytes(), columns.to_le_bytes()].concat();
    send_packet(door.as_fd(), &packet, &streams.iter().map(AsFd::as_fd).collect::<Vec<_>>())
}

/// Returns the socket's address. Socket paths are limited in length, so the directory is referenced
/// by its descriptor.
fn address(parent: &File, directory: &ContainerDir) -> io::Result<UnixAddr> {
    let name = directory.attach_socket().file_name().map(Path::new).map(Path::to_owned).unwrap_or_default();
    Ok(UnixAddr::new(&Path::new("/proc/self/fd").join(parent.as_raw_fd().to_string()).join(name))?)
}
