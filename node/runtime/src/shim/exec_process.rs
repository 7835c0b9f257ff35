//! Starts a process inside a running container, for a probe or for `exec`.
//!
//! The process has the same privileges, environment, limits and namespaces as the container's main
//! process. It runs in its own child cgroup, so that all its descendants can be killed.
//!
//! Until it calls `exec`, the forked process is a copy of the shim that is visible inside the
//! container. It is not dumpable, so its memory cannot be read, and its binary cannot be
//! overwritten (see [`super`]).

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sched::{CloneFlags, setns};
use nix::sys::signal::SigSet;
use nix::unistd::Pid;
use rustix::fs::{Mode, OFlags};
use rustix::pipe::{PipeFlags, pipe_with};

use super::confinement::PendingConfinement;
use super::{credentials, fork, init, program, root, stdio};
use crate::cgroup::ExecCgroup;
use crate::process_id::ProcessId;
use crate::record::{self, ContainerDir, Record, StartRecord};
use crate::spec::{self, Process};

/// The maximum duration of one wait. Callers loop.
const MAX_POLL_TIMEOUT: Duration = Duration::from_secs(60);

/// The running container that a process joins.
pub(super) struct TargetContainer {
    pub(super) record: Record,
    pub(super) init: ProcessId,
    /// A pidfd for the container's PID 1.
    pub(super) process: OwnedFd,
}

impl TargetContainer {
    /// Loads the container from its directory. Returns `None` if it has exited.
    pub(super) fn find(directory: &ContainerDir) -> io::Result<Option<Self>> {
        let unknown = || io::Error::other("the container's state files are missing");
        let record: Record = record::load(&directory.container())?.ok_or_else(unknown)?;
        let started: StartRecord = record::load(&directory.state())?.ok_or_else(unknown)?;
        Ok(started.init.open().map(|process| Self { record, init: started.init, process }))
    }

    /// Returns the container's process settings with `args` as the command, which has no terminal.
    pub(super) fn credentials(&self, args: &[String]) -> io::Result<Process> {
        self.process_settings(args, false)
    }

    /// Returns the container's process settings with `args` as the command. In Docker, `TERM`
    /// depends on the command's terminal. In a service, it depends on the container's.
    pub(super) fn process_settings(&self, args: &[String], has_terminal: bool) -> io::Result<Process> {
        let sets_term = if self.record.config.follows_docker() { has_terminal } else { self.record.config.spec.container.tty };
        let directory = format!("/proc/{}/root", self.init.pid);
        let root = rustix::fs::open(directory, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
        let process = spec::process(&self.record, &root::accounts(root.as_fd()), sets_term).map_err(io::Error::other)?;
        let mut process = Process { args: args.to_vec(), ..process };
        let stored = self.record.config.spec.container.values.iter().filter_map(|mount| Some((mount.variable()?, &mount.target)));
        process.fill_variables(&stored.map(|(name, path)| (name.to_owned(), root::read_text(root.as_fd(), path))).collect());
        Ok(process)
    }
}

/// The standard streams of the new process.
pub(super) struct Streams<'a> {
    /// If `None`, stdin is empty.
    pub(super) input: Option<BorrowedFd<'a>>,
    pub(super) output: BorrowedFd<'a>,
    pub(super) errors: BorrowedFd<'a>,
    /// Whether the streams are a terminal, which becomes the controlling terminal.
    pub(super) terminal: bool,
}

/// A process to start inside a running container.
pub(super) struct ExecProcess<'a> {
    pub(super) house: &'a TargetContainer,
    pub(super) credentials: Process,
    pub(super) group: ExecCgroup,
}

impl ExecProcess<'_> {
    /// Starts the process. The returned pipe carries an error message if the process failed to
    /// enter the container, and is closed on `exec`.
    pub(super) fn start(&self, streams: &Streams<'_>) -> io::Result<(Pid, File)> {
        let (failure, writer) = pipe_with(PipeFlags::CLOEXEC)?;
        nix::sys::prctl::set_dumpable(false)?;
        // `setns` applies a PID namespace only to future children, so we fork afterwards. The fork
        // fails if the container has exited.
        setns(&self.house.process, CloneFlags::CLONE_NEWPID)?;
        let child = fork::child(|| self.enter(streams, &writer))?;
        Ok((child, File::from(failure)))
    }

    /// Enters the container and executes the program. Returns an exit code only on failure.
    fn enter(&self, streams: &Streams<'_>, failure: &OwnedFd) -> i32 {
        if let Err(error) = self.prepare(streams) {
            if let Ok(pipe) = failure.try_clone() {
                let _ = File::from(pipe).write_all(format!("cannot enter the container: {error}").as_bytes());
            }
            return init::START_FAILED_EXIT_CODE;
        }
        let failure = program::execute(&self.credentials.args, &self.credentials.env);
        let _ = io::stderr().write_all(self.credentials.without_values(failure.reason).as_bytes());
        let _ = io::stderr().flush();
        failure.code
    }

    /// Joins the container. The cgroup comes first, so that the process can be killed whatever
    /// happens next.
    fn prepare(&self, streams: &Streams<'_>) -> io::Result<()> {
        self.group.join()?;
        std::fs::write("/proc/self/oom_score_adj", self.credentials.oom_score.to_string())?;
        let confinement = PendingConfinement::open(&self.house.record.confinement.clone().unwrap_or_default())?;
        nix::unistd::setsid()?;
        let all = CloneFlags::CLONE_NEWNS
            | CloneFlags::CLONE_NEWNET
            | CloneFlags::CLONE_NEWIPC
            | CloneFlags::CLONE_NEWUTS
            | CloneFlags::CLONE_NEWCGROUP;
        setns(&self.house.process, all)?;
        match streams.input {
            Some(input) => nix::unistd::dup2_stdin(input)?,
            // Do not pass in the host's `/dev/null`, because root in the container could change its
            // owner and mode.
            None => nix::unistd::dup2_stdin(rustix::pipe::pipe()?.0)?,
        }
        if streams.terminal {
            rustix::process::ioctl_tiocsctty(streams.output)?;
            stdio::set_owner(streams.output, self.credentials.uid)?;
        }
        nix::unistd::dup2_stdout(streams.output)?;
        nix::unistd::dup2_stderr(streams.errors)?;
        confinement.apply(|| credentials::apply(&self.credentials))?;
        fork::default_signals();
        Ok(SigSet::empty().thread_set_mask()?)
    }
}

/// Opens a pidfd for a child, which becomes readable when it exits.
pub(super) fn open_pidfd(child: Pid) -> io::Result<OwnedFd> {
    let raw = rustix::process::Pid::from_raw(child.as_raw()).ok_or_else(|| io::Error::other("invalid process ID"))?;
    Ok(rustix::process::pidfd_open(raw, rustix::process::PidfdFlags::empty())?)
}

/// Waits until a descriptor is ready or closed, and returns which ones are.
pub(super) fn wait_ready<const N: usize>(fds: [(BorrowedFd<'_>, PollFlags); N], time: Duration) -> io::Result<[bool; N]> {
    let mut fds = fds.map(|(fd, events)| PollFd::new(fd, events));
    // Round up to avoid spinning during the last millisecond.
    let time = PollTimeout::try_from(time.min(MAX_POLL_TIMEOUT) + Duration::from_millis(1)).unwrap_or(PollTimeout::MAX);
    match poll(&mut fds, time) {
        Ok(_) | Err(nix::errno::Errno::EINTR) => Ok(fds.map(|fd| fd.any().unwrap_or(false))),
        Err(error) => Err(error.into()),
    }
}
