//! The standard streams of a container's own process, and the keeper's ends of them: pipes, or one terminal.
//!
//! The terminal is made by PID 1 inside the container, where programs find it by its name, and handed to the keeper. As the container's ends of
//! the pipes, it outlives the keeper: the next one finds all of it at PID 1. Only with `--init=false` a terminal ends with its keeper.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};

use cluster_types::ContainerSpec;
use nix::mount::MsFlags;
use rustix::fs::{FileType, Mode, OFlags};
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::{PidfdGetfdFlags, pidfd_getfd};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, unlockpt};

use super::message;
use crate::process_id::ProcessId;
use crate::terminal::{USUAL, resize};

/// What makes terminals in a container.
const PTMX: &str = "/dev/pts/ptmx";
/// Where some programs look for theirs.
const CONSOLE: &str = "/dev/console";

/// The keeper's ends.
pub(super) struct Ours {
    /// What the container writes to stdout and stderr. With a terminal, all comes through the first.
    pub(super) readers: [Option<File>; 2],
    /// Where it reads.
    pub(super) input: Option<File>,
    /// The container's end of its terminal: while that is open somewhere, ours can be read.
    _terminal: Option<OwnedFd>,
}

/// What the container is given.
pub(super) struct Theirs {
    /// Without one it reads nothing.
    pub(super) input: Option<OwnedFd>,
    output: [OwnedFd; 2],
    /// Through this it hands its terminal out.
    pub(super) console: Option<OwnedFd>,
}

/// Both ends, and where a terminal will come from.
pub(super) fn connect(container: &ContainerSpec) -> io::Result<(Ours, Theirs, Option<OwnedFd>)> {
    let ((out_reader, out_writer), (err_reader, err_writer)) = (output()?, output()?);
    let (input, their_input) = if container.interactive && !container.tty {
        let (writer, reader) = input()?;
        (Some(writer), Some(reader))
    } else {
        (None, None)
    };
    let (comes, console) = if container.tty {
        let (ours, theirs) = message::pair()?;
        (Some(ours), Some(theirs))
    } else {
        (None, None)
    };
    let ours = Ours { readers: [Some(out_reader), Some(err_reader)], input, _terminal: None };
    Ok((ours, Theirs { input: their_input, output: [out_writer, err_writer], console }, comes))
}

/// A pipe whose container end can also be read: when the keeper dies, the container waits for the next one instead of being killed by
/// SIGPIPE.
fn output() -> io::Result<(File, OwnedFd)> {
    let (reader, writer) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
    Ok((File::from(reader), both_ways(&writer)?))
}

/// A pipe whose container end can also be written: its input does not end with the keeper.
fn input() -> io::Result<(File, OwnedFd)> {
    let (reader, writer) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
    Ok((File::from(writer), both_ways(&reader)?))
}

fn both_ways(end: &OwnedFd) -> io::Result<OwnedFd> {
    let path = format!("/proc/self/fd/{}", end.as_raw_fd());
    Ok(rustix::fs::open(path, OFlags::RDWR | OFlags::CLOEXEC, Mode::empty())?)
}

impl Theirs {
    /// Makes them the streams of the calling process. `null` is the container's own: root in there could change owner and mode of the host's.
    pub(super) fn take(&self, null: &OwnedFd, user: u32) -> io::Result<()> {
        self.input.iter().chain(&self.output).try_for_each(|pipe| own(pipe, user))?;
        nix::unistd::dup2_stdin(self.input.as_ref().unwrap_or(null))?;
        nix::unistd::dup2_stdout(&self.output[0])?;
        Ok(nix::unistd::dup2_stderr(&self.output[1])?)
    }
}

/// Makes a pipe or a terminal a user's: programs open it again by its name.
pub(super) fn own(stream: impl AsFd, user: u32) -> io::Result<()> {
    std::os::unix::fs::fchown(stream, Some(user), None)
}

impl Ours {
    /// Waits for the container's terminal. A container that does not start has none.
    pub(super) fn with_terminal(self, comes: &OwnedFd) -> Self {
        match message::collect(comes.as_fd(), &mut [0]) {
            Ok((1.., mut given)) if !given.is_empty() => Self::of_terminal(given.remove(0)).unwrap_or(self),
            Ok(_) | Err(_) => self,
        }
    }

    fn of_terminal(ours: OwnedFd) -> io::Result<Self> {
        rustix::io::ioctl_fionbio(&ours, true)?;
        let theirs = ioctl_tiocgptpeer(&ours, OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC)?;
        let input = ours.try_clone()?.into();
        Ok(Self { readers: [Some(ours.into()), None], input: Some(input), _terminal: Some(theirs) })
    }

    /// Those of a container whose keeper is gone.
    pub(super) fn found(init: ProcessId, container: &ContainerSpec) -> Self {
        if container.tty {
            let held = init.open().ok_or_else(|| io::Error::other("it has ended"));
            let found = held.and_then(|process| Ok(pidfd_getfd(process, 0, PidfdGetfdFlags::empty())?)).and_then(Self::of_terminal);
            return found.unwrap_or(Self { readers: [None, None], input: None, _terminal: None });
        }
        let readers = [1, 2].map(|number| pipe_of(init, number, OFlags::RDONLY));
        Self { readers, input: pipe_of(init, 0, OFlags::WRONLY).filter(|_| container.interactive), _terminal: None }
    }
}

/// Another end of a process's pipe. Only a pipe is taken: a program that is its own PID 1 may have put anything in the place of its streams.
fn pipe_of(init: ProcessId, number: u8, way: OFlags) -> Option<File> {
    let flags = way | OFlags::NONBLOCK | OFlags::CLOEXEC | OFlags::NOCTTY;
    let file = File::from(rustix::fs::open(format!("/proc/{}/fd/{number}", init.pid), flags, Mode::empty()).ok()?);
    let mode = rustix::fs::fstat(&file).ok()?.st_mode;
    (FileType::from_raw_mode(mode) == FileType::Fifo).then_some(file)
}

/// Makes the terminal of a container, in its PID 1, and hands it out. The container's end.
pub(super) fn make_terminal(console: &OwnedFd, user: u32) -> io::Result<OwnedFd> {
    let ours = rustix::fs::open(PTMX, OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC, Mode::empty())?;
    unlockpt(&ours)?;
    let theirs = ioctl_tiocgptpeer(&ours, OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC)?;
    resize(&ours, USUAL);
    own(&theirs, user)?;
    File::create(CONSOLE)?;
    let found = format!("/proc/self/fd/{}", theirs.as_raw_fd());
    nix::mount::mount(Some(found.as_str()), CONSOLE, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
    message::post(console.as_fd(), &[0], &[ours.as_fd()])?;
    // Where the next keeper looks for it. A program that is its own PID 1 puts its own end there.
    nix::unistd::dup2_stdin(&ours)?;
    Ok(theirs)
}

/// Makes a terminal that of the calling process, which becomes the leader of a session.
pub(super) fn enter_terminal(theirs: &OwnedFd) -> io::Result<()> {
    // PID 1 leads one already.
    let _ = nix::unistd::setsid();
    rustix::process::ioctl_tiocsctty(theirs)?;
    nix::unistd::dup2_stdin(theirs)?;
    nix::unistd::dup2_stdout(theirs)?;
    nix::unistd::dup2_stderr(theirs)?;
    Ok(())
}
