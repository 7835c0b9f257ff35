//! The first client of a one-off container, which owns the container's standard streams.

use std::os::fd::{AsFd as _, BorrowedFd};

use nix::poll::{PollFd, PollFlags, poll};

use super::AttachedClients;
use crate::shim::message::receive_packet;

/// How long to wait for the client, which attaches as soon as it sees that the task is running.
const CLIENT_TIMEOUT_MS: u16 = 60_000;
/// How long to wait for the size of the client's terminal.
const SIZE_TIMEOUT_MS: u16 = 1_000;

impl AttachedClients {
    /// Waits for a client and makes it the initial one. Returns false if none attaches in time, or
    /// if `cancel` becomes readable first.
    pub(in crate::shim) fn wait_for_first_client(&mut self, cancel: BorrowedFd<'_>, has_terminal: bool) -> bool {
        let Some(socket) = &self.door else { return false };
        let streams = loop {
            let mut fds = [PollFd::new(socket.as_fd(), PollFlags::POLLIN), PollFd::new(cancel, PollFlags::POLLIN)];
            let _ = poll(&mut fds, CLIENT_TIMEOUT_MS);
            match receive_packet(socket.as_fd(), &mut [0; 4]) {
                Ok((_, streams)) if streams.is_empty() => {}
                Ok((_, streams)) => break streams,
                Err(_) => return false,
            }
        };
        if has_terminal {
            // The size stays queued, so that it is applied as soon as the terminal exists.
            let _ = poll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLIN)], SIZE_TIMEOUT_MS);
        }
        self.add_initial_client(streams);
        self.closes_input = !has_terminal;
        true
    }

    /// Closes the input of a one-off container once it has received all input of its clients.
    pub(super) fn close_finished_input(&mut self) {
        if self.closes_input && self.waiting.is_empty() && self.callers.iter().all(|caller| caller.input.is_none()) {
            self.input = None;
        }
    }
}
