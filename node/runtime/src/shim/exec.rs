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

use super::exec_process::{ExecProcess, Streams, TargetContainer, open_pidfd, wait_ready};
use super::message::{self, Reply};
use crate::cgroup::ExecCgroup;
use crate::record::ContainerDir;
use crate::{ContainerConfig, Exec};

/// The timeout of one `poll`. An exit wakes the supervisor immediately.
const POLL_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the command and sends the reply. Returns the supervisor's own exit code.
pub(super) fn run(directory: &ContainerDir, exec: &Exec, streams: Vec<OwnedFd>, reply: OwnedFd) -> i32 {
    let begun = ExecChild::spawn(directory, exec, &streams);
    // Close the supervisor's copies of the streams, so that the client sees end-of-file once the
    // command and its descendants have closed theirs.
    drop(streams);
    match begun {
        Ok(execution) if exec.detached => {
            message::reply(&reply, &Reply::Executed(0));
            drop(reply);
            let _ = execution.reap();
        }
        begun => send_result(begun.and_then(|execution| execution.supervise(&reply)), &reply),
    }
    0
}

/// Replies with the exit code, or with the reason why the command failed to run.
pub(super) fn send_result(code: io::Result<i32>, reply: &OwnedFd) {
    message::reply(reply, &code.map_or_else(|error| Reply::Failed(error.to_string()), Reply::Executed));
}

/// A user's command and its descendants.
pub(super) struct ExecChild {
    pub(super) child: Pid,
    /// The command's cgroup, or `None` for a file copy in a stopped container.
    pub(super) group: Option<ExecCgroup>,
    /// Whether the command's descendants may outlive it.
    pub(super) spares: bool,
}

impl ExecChild {
    /// Starts the command and waits until its program has been executed.
    fn spawn(directory: &ContainerDir, exec: &Exec, streams: &[OwnedFd]) -> io::Result<Self> {
        let [input, output, errors] = streams else { return Err(io::Error::other("the request does not include the standard streams")) };
        let mut house = TargetContainer::find(directory)?.ok_or_else(|| io::Error::other("the container has exited"))?;
        nix::sys::prctl::set_name(c"cluster-exec")?;
        house.record.config.spec = Arc::new(spec_with_overrides(&house.record.config, exec));
        let credentials = house.process_settings(&exec.command, exec.terminal.is_some())?;
        let group = house.record.layout.exec_group(&house.record.cgroup)?;
        let guest = ExecProcess { house: &house, credentials, group };
        let (input, output, errors) = (Some(input.as_fd()), output.as_fd(), errors.as_fd());
        let started = guest.start(&Streams { input, output, errors, terminal: exec.terminal.is_some() }).and_then(|(child, mut failed)| {
            let mut reason = String::new();
            failed.read_to_string(&mut reason)?;
            if reason.is_empty() { Ok(child) } else { Err(io::Error::other(reason)) }
        });
        match started {
            Ok(child) => Ok(Self { child, group: Some(guest.group), spares: exec.spares }),
            Err(error) => {
                guest.group.kill_and_remove();
                Err(error)
            }
        }
    }

    /// Waits for the command to exit. If the client disconnects first, which closes the reply pipe,
    /// the command is killed.
    pub(super) fn supervise(mut self, reply: &OwnedFd) -> io::Result<i32> {
        let process = open_pidfd(self.child)?;
        loop {
            let [ended, unwanted] = wait_ready([(process.as_fd(), PollFlags::POLLIN), (reply.as_fd(), PollFlags::empty())], POLL_TIMEOUT)?;
            if unwanted {
                self.spares = false;
                self.group.iter().for_each(ExecCgroup::kill);
            }
            if ended || unwanted {
                return self.reap();
            }
        }
    }

    /// Reaps the command, cleans up its cgroup and returns its exit code.
    fn reap(self) -> io::Result<i32> {
        let status = waitpid(self.child, None);
        match self.group {
            Some(group) if self.spares => group.remove_if_empty(),
            group => drop(group.map(ExecCgroup::kill_and_remove)),
        }
        match status? {
            WaitStatus::Exited(_, code) => Ok(code),
            WaitStatus::Signaled(_, signal, _) => Ok(128 + signal as i32),
            other => Err(io::Error::other(format!("unexpected wait status: {other:?}"))),
        }
    }
}

/// Returns the container's spec with the request's overrides applied.
fn spec_with_overrides(config: &ContainerConfig, exec: &Exec) -> TaskSpec {
    let mut spec = TaskSpec::clone(&config.spec);
    let container = &mut spec.container;
    container.user = exec.user.clone().or_else(|| container.user.take());
    container.dir = exec.dir.clone().or_else(|| container.dir.take());
    if exec.terminal.is_some() && !config.follows_docker() {
        container.env.push("TERM=xterm".to_owned());
    }
    container.env.extend(exec.env.iter().cloned());
    if let Some(options) = &mut container.compose {
        options.unset_env.retain(|name| exec.env.iter().all(|entry| entry.split_once('=').is_none_or(|(set, _)| set != name)));
    }
    spec
}
