//! A guest: a process that joins a running container, as a check or because a user asked for it.
//!
//! It is what the container's own process is: same privileges, environment, limits and namespaces. It is in a control group of its own below
//! the container's, so that all that it starts can be killed.
//!
//! Until its program is executed, the forked process is a copy of this one that the container's processes can see. It cannot be looked into
//! (it is not dumpable), and its program cannot be written (see [`super`]).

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

use super::{credentials, fork, init, program, root, stdio};
use crate::cgroup::GuestGroup;
use crate::process_id::ProcessId;
use crate::record::{self, Folder, Record, Started};
use crate::spec::{self, Process};

/// Longest wait at once; the caller looks again.
const LONG: Duration = Duration::from_secs(60);

/// The container that a guest joins.
pub(super) struct House {
    pub(super) record: Record,
    pub(super) init: ProcessId,
    /// PID 1.
    pub(super) process: OwnedFd,
}

impl House {
    /// The container of a folder; none when it has ended.
    pub(super) fn find(folder: &Folder) -> io::Result<Option<Self>> {
        let unknown = || io::Error::other("nothing is known of this container");
        let record: Record = record::load(&folder.container())?.ok_or_else(unknown)?;
        let started: Started = record::load(&folder.state())?.ok_or_else(unknown)?;
        Ok(started.init.open().map(|process| Self { record, init: started.init, process }))
    }

    /// What a process with this program is to be.
    pub(super) fn credentials(&self, args: &[String]) -> io::Result<Process> {
        let folder = format!("/proc/{}/root", self.init.pid);
        let root = rustix::fs::open(folder, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
        let process = spec::process(&self.record, &root::accounts(root.as_fd())).map_err(io::Error::other)?;
        Ok(Process { args: args.to_vec(), ..process })
    }
}

/// The standard streams of a guest.
pub(super) struct Streams<'a> {
    /// Without one it reads nothing.
    pub(super) input: Option<BorrowedFd<'a>>,
    pub(super) output: BorrowedFd<'a>,
    pub(super) errors: BorrowedFd<'a>,
    /// They are a terminal, which becomes the guest's own.
    pub(super) terminal: bool,
}

/// See the module.
pub(super) struct Guest<'a> {
    pub(super) house: &'a House,
    pub(super) credentials: Process,
    pub(super) group: GuestGroup,
}

impl Guest<'_> {
    /// Starts it. The pipe has the reason when it did not get into the container, and ends once the program is executed.
    pub(super) fn start(&self, streams: &Streams<'_>) -> io::Result<(Pid, File)> {
        let (failure, writer) = pipe_with(PipeFlags::CLOEXEC)?;
        nix::sys::prctl::set_dumpable(false)?;
        // Only children enter it; a container that has ended takes none.
        setns(&self.house.process, CloneFlags::CLONE_NEWPID)?;
        let child = fork::child(|| self.enter(streams, &writer))?;
        Ok((child, File::from(failure)))
    }

    /// Becomes the program.
    fn enter(&self, streams: &Streams<'_>, failure: &OwnedFd) -> i32 {
        if let Err(error) = self.prepare(streams) {
            if let Ok(pipe) = failure.try_clone() {
                let _ = File::from(pipe).write_all(format!("cannot enter the container: {error}").as_bytes());
            }
            return init::NOT_STARTED;
        }
        let failure = program::execute(&self.credentials.args, &self.credentials.env);
        let _ = io::stderr().write_all(failure.reason.as_bytes());
        let _ = io::stderr().flush();
        failure.code
    }

    /// Into the group first: from then on it can be killed whatever happens.
    fn prepare(&self, streams: &Streams<'_>) -> io::Result<()> {
        self.group.join()?;
        std::fs::write("/proc/self/oom_score_adj", "0")?;
        nix::unistd::setsid()?;
        let all = CloneFlags::CLONE_NEWNS
            | CloneFlags::CLONE_NEWNET
            | CloneFlags::CLONE_NEWIPC
            | CloneFlags::CLONE_NEWUTS
            | CloneFlags::CLONE_NEWCGROUP;
        setns(&self.house.process, all)?;
        match streams.input {
            Some(input) => nix::unistd::dup2_stdin(input)?,
            // The host's `/dev/null` must not come in: root in there could change its owner and mode.
            None => nix::unistd::dup2_stdin(rustix::pipe::pipe()?.0)?,
        }
        if streams.terminal {
            rustix::process::ioctl_tiocsctty(streams.output)?;
            stdio::own(streams.output, self.credentials.uid)?;
        }
        nix::unistd::dup2_stdout(streams.output)?;
        nix::unistd::dup2_stderr(streams.errors)?;
        credentials::apply(&self.credentials)?;
        fork::default_signals();
        Ok(SigSet::empty().thread_set_mask()?)
    }
}

/// A child's descriptor, which says when it ends.
pub(super) fn process(child: Pid) -> io::Result<OwnedFd> {
    let raw = rustix::process::Pid::from_raw(child.as_raw()).ok_or_else(|| io::Error::other("no process"))?;
    Ok(rustix::process::pidfd_open(raw, rustix::process::PidfdFlags::empty())?)
}

/// Waits until one of some descriptors has something to say, or hangs up. Which of them do.
pub(super) fn wait<const N: usize>(fds: [(BorrowedFd<'_>, PollFlags); N], time: Duration) -> io::Result<[bool; N]> {
    let mut fds = fds.map(|(fd, events)| PollFd::new(fd, events));
    // Rounded up, so that nothing is waited for again and again in the last millisecond.
    let time = PollTimeout::try_from(time.min(LONG) + Duration::from_millis(1)).unwrap_or(PollTimeout::MAX);
    match poll(&mut fds, time) {
        Ok(_) | Err(nix::errno::Errno::EINTR) => Ok(fds.map(|fd| fd.any().unwrap_or(false))),
        Err(error) => Err(error.into()),
    }
}
