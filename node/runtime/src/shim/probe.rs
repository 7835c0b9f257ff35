//! The prober: a short-lived process that runs one check inside a running container. The check and
//! all its descendants are killed when it exits or times out.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};

use cluster_types::CheckKind;
use cluster_types::limits::MAX_PROBE_OUTPUT_BYTES;
use nix::poll::PollFlags;
use nix::sys::signal::Signal;
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::Pid;
use rustix::pipe::{PipeFlags, pipe_with};

use super::exec_process::{ExecProcess, Streams, TargetContainer, open_pidfd, wait_ready};
use super::message;
use crate::ProbeOutcome;
use crate::process_id::ProcessId;
use crate::record::ContainerDir;

/// How long to wait for the container to exit after a probe was killed, to find out whether the
/// container's exit killed the probe.
const CONTAINER_EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs the check and sends the reply. Returns the prober's own exit code.
pub(super) fn run(directory: &ContainerDir, check: CheckKind, reply: &OwnedFd) -> i32 {
    let outcome = probe(directory, check).unwrap_or_else(|error| ProbeOutcome::NotRun(format!("cannot run the probe: {error}")));
    message::reply(reply, &message::Reply::Probed(outcome));
    0
}

fn probe(directory: &ContainerDir, check: CheckKind) -> io::Result<ProbeOutcome> {
    let Some(house) = TargetContainer::find(directory)? else { return Ok(container_exited()) };
    let how = house.record.checks.get(check).ok_or_else(|| io::Error::other("the requested probe is not configured"))?;
    nix::sys::prctl::set_name(c"cluster-probe")?;
    let credentials = house.credentials(&how.command)?;
    let group = house.record.layout.probe_group(&house.record.cgroup)?;
    let guest = ExecProcess { house: &house, credentials, group };
    let outcome = supervise(&guest, how.timeout);
    let cleared = guest.group.kill_and_remove();
    match outcome? {
        // The kernel kills all processes in a container whose PID 1 exits, so this SIGKILL is not a
        // failed check.
        ProbeOutcome::Exited { code, .. } if code == 128 + libc::SIGKILL && is_exiting(house.init) => Ok(container_exited()),
        _ if !house.init.is_alive() => Ok(container_exited()),
        ProbeOutcome::TimedOut { output } if !cleared => {
            Ok(ProbeOutcome::TimedOut { output: format!("{output}\n(a process of the probe did not exit after SIGKILL)") })
        }
        outcome => Ok(outcome),
    }
}

fn container_exited() -> ProbeOutcome {
    ProbeOutcome::NotRun("the container has exited".to_owned())
}

/// Returns whether the container has exited or is about to.
fn is_exiting(init: ProcessId) -> bool {
    init.open().is_none_or(|process| wait_ready([(process.as_fd(), PollFlags::POLLIN)], CONTAINER_EXIT_TIMEOUT).is_ok_and(|[ended]| ended))
}

fn supervise(guest: &ExecProcess<'_>, time: Duration) -> io::Result<ProbeOutcome> {
    let (reader, writer) = pipe_with(PipeFlags::CLOEXEC)?;
    let deadline = Instant::now() + time;
    let streams = Streams { input: None, output: writer.as_fd(), errors: writer.as_fd(), terminal: false };
    let (child, mut failed) = guest.start(&streams)?;
    drop(writer);
    let mut attended = RunningProbe::new(child, reader)?;
    let ended = attended.wait_until(deadline)?;
    if !ended {
        guest.group.kill();
        // Also kill the child directly, because it may not have joined its cgroup yet.
        let _ = nix::sys::signal::kill(child, Signal::SIGKILL);
    }
    let status = waitpid(child, None)?;
    attended.drain();
    let mut failure = String::new();
    failed.read_to_string(&mut failure)?;
    Ok(match (ended, status) {
        _ if !failure.is_empty() => ProbeOutcome::NotRun(failure),
        (false, _) => ProbeOutcome::TimedOut { output: attended.output() },
        (true, WaitStatus::Exited(_, code)) => ProbeOutcome::Exited { code, output: attended.output() },
        (true, WaitStatus::Signaled(_, signal, _)) => ProbeOutcome::Exited { code: 128 + signal as i32, output: attended.output() },
        (true, other) => ProbeOutcome::NotRun(format!("unexpected wait status of the probe: {other:?}")),
    })
}

/// A running check and its output so far.
struct RunningProbe {
    process: OwnedFd,
    /// `None` after all writers have closed the pipe.
    pipe: Option<File>,
    bytes: Vec<u8>,
}

impl RunningProbe {
    fn new(child: Pid, pipe: OwnedFd) -> io::Result<Self> {
        rustix::io::ioctl_fionbio(&pipe, true)?;
        Ok(Self { process: open_pidfd(child)?, pipe: Some(File::from(pipe)), bytes: Vec::new() })
    }

    /// Collects output until the check exits. Returns false if the deadline passes first.
    fn wait_until(&mut self, deadline: Instant) -> io::Result<bool> {
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Ok(false);
            }
            // Once the pipe is closed, wait only for the process.
            let pipe = self.pipe.as_ref().map_or(self.process.as_fd(), File::as_fd);
            let [ended, _] = wait_ready([(self.process.as_fd(), PollFlags::POLLIN), (pipe, PollFlags::POLLIN)], left)?;
            self.drain();
            if ended {
                return Ok(true);
            }
        }
    }

    /// Reads the available output. Output beyond the limit is read and discarded, so that the check
    /// does not block.
    fn drain(&mut self) {
        let mut chunk = [0; MAX_PROBE_OUTPUT_BYTES];
        let Some(pipe) = &mut self.pipe else { return };
        match pipe.read(&mut chunk) {
            Ok(0) => self.pipe = None,
            Ok(count) => {
                let room = MAX_PROBE_OUTPUT_BYTES.saturating_sub(self.bytes.len()).min(count);
                self.bytes.extend_from_slice(&chunk[..room]);
            }
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
            Err(_) => self.pipe = None,
        }
    }

    fn output(&self) -> String {
        let mut text = String::from_utf8_lossy(&self.bytes).into_owned();
        text.truncate(text.floor_char_boundary(MAX_PROBE_OUTPUT_BYTES));
        text
    }
}
