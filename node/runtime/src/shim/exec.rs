//! Runs a user's command in a running container. A dedicated process supervises the command until
//! it exits or the client disconnects, and then kills any processes that it left behind.

use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use cluster_types::TaskSpec;
use nix::poll::PollFlags;
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::Pid;

use super::guest::{Guest, House, Streams, process, wait};
use super::message::{self, Reply};
use crate::Exec;
use crate::cgroup::GuestGroup;
use crate::record::Folder;

/// The timeout of one `poll`. An exit wakes the supervisor immediately.
const LOOK: Duration = Duration::from_secs(60);

/// Runs the command and sends the reply. Returns the supervisor's own exit code.
pub(super) fn run(folder: &Folder, exec: &Exec, streams: Vec<OwnedFd>, reply: OwnedFd) -> i32 {
    let begun = Execution::begin(folder, exec, &streams);
    // Close these copies, so that the client sees end-of-file when the last process closes them.
    drop(streams);
    match begun {
        Ok(execution) if exec.detached => {
            message::reply(&reply, &Reply::Executed(0));
            drop(reply);
            let _ = execution.end();
        }
        begun => answer(begun.and_then(|execution| execution.attend(&reply)), &reply),
    }
    0
}

/// Replies with the exit code, or with the reason why the command failed to run.
pub(super) fn answer(code: io::Result<i32>, reply: &OwnedFd) {
    message::reply(reply, &code.map_or_else(|error| Reply::Failed(error.to_string()), Reply::Executed));
}

/// A user's command and its descendants.
pub(super) struct Execution {
    pub(super) child: Pid,
    /// `None` if the container is not running.
    pub(super) group: Option<GuestGroup>,
    /// Whether the command's descendants may outlive it.
    pub(super) spares: bool,
}

impl Execution {
    /// Starts the command and waits until its program has been executed.
    fn begin(folder: &Folder, exec: &Exec, streams: &[OwnedFd]) -> io::Result<Self> {
        let [input, output, errors] = streams else { return Err(io::Error::other("the request does not include the standard streams")) };
        let mut house = House::find(folder)?.ok_or_else(|| io::Error::other("the container has exited"))?;
        nix::sys::prctl::set_name(c"cluster-exec")?;
        house.record.config.spec = Arc::new(asked(&house.record.config.spec, exec));
        let credentials = house.credentials(&exec.command)?;
        let group = house.record.layout.exec_group(&house.record.cgroup)?;
        let guest = Guest { house: &house, credentials, group };
        let (input, output, errors) = (Some(input.as_fd()), output.as_fd(), errors.as_fd());
        let started = guest.start(&Streams { input, output, errors, terminal: exec.terminal.is_some() }).and_then(|(child, mut failed)| {
            let mut reason = String::new();
            failed.read_to_string(&mut reason)?;
            if reason.is_empty() { Ok(child) } else { Err(io::Error::other(reason)) }
        });
        match started {
            Ok(child) => Ok(Self { child, group: Some(guest.group), spares: exec.spares }),
            Err(error) => {
                guest.group.end();
                Err(error)
            }
        }
    }

    /// Waits for the command to exit. If the client disconnects first, which closes the reply pipe,
    /// the command is killed.
    pub(super) fn attend(mut self, reply: &OwnedFd) -> io::Result<i32> {
        let process = process(self.child)?;
        loop {
            let [ended, unwanted] = wait([(process.as_fd(), PollFlags::POLLIN), (reply.as_fd(), PollFlags::empty())], LOOK)?;
            if unwanted {
                self.spares = false;
                self.group.iter().for_each(GuestGroup::kill);
            }
            if ended || unwanted {
                return self.end();
            }
        }
    }

    /// Reaps the command, cleans up its cgroup and returns its exit code.
    fn end(self) -> io::Result<i32> {
        let status = waitpid(self.child, None);
        match self.group {
            Some(group) if self.spares => group.leave(),
            group => drop(group.map(GuestGroup::end)),
        }
        match status? {
            WaitStatus::Exited(_, code) => Ok(code),
            WaitStatus::Signaled(_, signal, _) => Ok(128 + signal as i32),
            other => Err(io::Error::other(format!("unexpected wait status: {other:?}"))),
        }
    }
}

/// Returns the container's spec with the request's overrides applied.
fn asked(spec: &TaskSpec, exec: &Exec) -> TaskSpec {
    let mut spec = spec.clone();
    let container = &mut spec.container;
    container.user = exec.user.clone().or_else(|| container.user.take());
    container.dir = exec.dir.clone().or_else(|| container.dir.take());
    if exec.terminal.is_some() {
        container.env.push("TERM=xterm".to_owned());
    }
    container.env.extend(exec.env.iter().cloned());
    spec
}
