//! The standard streams of a container's main process and the monitor's ends of them: either pipes
//! or one terminal.
//!
//! PID 1 creates the terminal inside the container, so that its name is valid there, and sends the
//! master side to the monitor. PID 1 keeps the pipes or the terminal open, so a replacement monitor
//! can recover them. The exception is `--init=false`, where a terminal closes with its monitor.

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
use crate::terminal::{DEFAULT_TERMINAL_SIZE, resize};

/// The pseudo-terminal multiplexer in a container.
const PTMX: &str = "/dev/pts/ptmx";
/// The path at which some programs expect their terminal.
const CONSOLE: &str = "/dev/console";

/// The monitor's ends of the streams.
pub(super) struct MonitorStdio {
    /// The container's stdout and stderr. With a terminal, all output arrives on the first.
    pub(super) readers: [Option<File>; 2],
    /// The container's stdin.
    pub(super) input: Option<File>,
    /// The container's side of the terminal, kept open so that reading the master side does not
    /// fail.
    _terminal: Option<OwnedFd>,
}

/// The container's ends of the streams.
pub(super) struct ContainerStdio {
    /// If `None`, stdin is `/dev/null`.
    pub(super) input: Option<OwnedFd>,
    output: [OwnedFd; 2],
    /// The socket through which the container sends its terminal's master side.
    pub(super) console: Option<OwnedFd>,
}

/// Creates both ends of the streams, and the socket on which the monitor receives the terminal, if
/// there is one.
pub(super) fn connect(container: &ContainerSpec) -> io::Result<(MonitorStdio, ContainerStdio, Option<OwnedFd>)> {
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
    let ours = MonitorStdio { readers: [Some(out_reader), Some(err_reader)], input, _terminal: None };
    Ok((ours, ContainerStdio { input: their_input, output: [out_writer, err_writer], console }, comes))
}

/// Creates an output pipe whose container end is also readable. If the monitor dies, writes then
/// block until a new monitor attaches, instead of raising SIGPIPE.
fn output() -> io::Result<(File, OwnedFd)> {
    let (reader, writer) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
    Ok((File::from(reader), reopen_read_write(&writer)?))
}

/// Creates an input pipe whose container end is also writable, so that stdin does not reach
/// end-of-file if the monitor dies.
fn input() -> io::Result<(File, OwnedFd)> {
    let (reader, writer) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
    Ok((File::from(writer), reopen_read_write(&reader)?))
}

fn reopen_read_write(end: &OwnedFd) -> io::Result<OwnedFd> {
    let path = format!("/proc/self/fd/{}", end.as_raw_fd());
    Ok(rustix::fs::open(path, OFlags::RDWR | OFlags::CLOEXEC, Mode::empty())?)
}

impl ContainerStdio {
    /// Installs the streams in the calling process. `null` must be the container's own `/dev/null`,
    /// because root in the container could change the owner and mode of the host's.
    pub(super) fn install(&self, null: &OwnedFd, user: u32) -> io::Result<()> {
        self.input.iter().chain(&self.output).try_for_each(|pipe| set_owner(pipe, user))?;
        nix::unistd::dup2_stdin(self.input.as_ref().unwrap_or(null))?;
        nix::unistd::dup2_stdout(&self.output[0])?;
        Ok(nix::unistd::dup2_stderr(&self.output[1])?)
    }
}

/// Makes `user` the owner of a pipe or terminal, because programs reopen their streams by path.
pub(super) fn set_owner(stream: impl AsFd, user: u32) -> io::Result<()> {
    std::os::unix::fs::fchown(stream, Some(user), None)
}

impl MonitorStdio {
    /// Waits for the container's terminal. If the container fails to start, none arrives and the
    /// pipes are kept.
    pub(super) fn with_terminal(self, comes: &OwnedFd) -> Self {
        match message::receive_packet(comes.as_fd(), &mut [0]) {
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

    /// Recovers the streams of a container whose monitor has died.
    pub(super) fn recover(init: ProcessId, container: &ContainerSpec) -> Self {
        if container.tty {
            let held = init.open().ok_or_else(|| io::Error::other("the container has exited"));
            let found = held.and_then(|process| Ok(pidfd_getfd(process, 0, PidfdGetfdFlags::empty())?)).and_then(Self::of_terminal);
            return found.unwrap_or(Self { readers: [None, None], input: None, _terminal: None });
        }
        let readers = [1, 2].map(|number| pipe_of(init, number, OFlags::RDONLY));
        Self { readers, input: pipe_of(init, 0, OFlags::WRONLY).filter(|_| container.interactive), _terminal: None }
    }
}

/// Reopens one of a process's standard streams if it is a pipe. The type is checked because a
/// command that runs as PID 1 may have replaced its streams with anything.
fn pipe_of(init: ProcessId, number: u8, way: OFlags) -> Option<File> {
    let flags = way | OFlags::NONBLOCK | OFlags::CLOEXEC | OFlags::NOCTTY;
    let file = File::from(rustix::fs::open(format!("/proc/{}/fd/{number}", init.pid), flags, Mode::empty()).ok()?);
    let mode = rustix::fs::fstat(&file).ok()?.st_mode;
    (FileType::from_raw_mode(mode) == FileType::Fifo).then_some(file)
}

/// Creates the container's terminal in PID 1 and sends the master side to the monitor. Returns the
/// container's side.
pub(super) fn create_terminal(console: &OwnedFd, user: u32) -> io::Result<OwnedFd> {
    let ours = rustix::fs::open(PTMX, OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC, Mode::empty())?;
    unlockpt(&ours)?;
    let theirs = ioctl_tiocgptpeer(&ours, OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC)?;
    resize(&ours, DEFAULT_TERMINAL_SIZE);
    set_owner(&theirs, user)?;
    // An existing node is the host's console or a granted device, which must not be opened.
    if std::fs::symlink_metadata(CONSOLE).is_err() {
        File::create(CONSOLE)?;
    }
    let found = format!("/proc/self/fd/{}", theirs.as_raw_fd());
    nix::mount::mount(Some(found.as_str()), CONSOLE, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
    message::send_packet(console.as_fd(), &[0], &[ours.as_fd()])?;
    // Keep the master side open as descriptor 0, where a replacement monitor looks for it. With
    // `--init=false`, the command later replaces that descriptor with the container's side of the
    // terminal.
    nix::unistd::dup2_stdin(&ours)?;
    Ok(theirs)
}

/// Starts a new session with the terminal as its controlling terminal and standard streams.
pub(super) fn enter_terminal(theirs: &OwnedFd) -> io::Result<()> {
    // This fails for PID 1, which is already a session leader.
    let _ = nix::unistd::setsid();
    rustix::process::ioctl_tiocsctty(theirs)?;
    use_as_streams(theirs)
}

/// Makes the terminal the standard streams of the calling process.
pub(super) fn use_as_streams(theirs: &OwnedFd) -> io::Result<()> {
    nix::unistd::dup2_stdin(theirs)?;
    nix::unistd::dup2_stdout(theirs)?;
    nix::unistd::dup2_stderr(theirs)?;
    Ok(())
}
