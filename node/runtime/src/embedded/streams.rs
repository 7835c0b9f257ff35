//! The standard streams between a container process and its client: `/dev/null`, pipes, or a
//! pseudo-terminal from the container's devpts.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _};

use cluster_paths::{Policy, descriptor_path};
use rustix::fs::{CWD, Mode, OFlags, major, minor};
use rustix::pipe::{PipeFlags, fcntl_setpipe_size, pipe_with};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, unlockpt};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::unix::pipe::{Receiver, Sender};

use crate::exec::{Control, TerminalSize};
use crate::process_id::ProcessId;
use crate::terminal::{DEFAULT_TERMINAL_SIZE, resize};

/// The device number of the pseudo-terminal multiplexer.
const PTMX: (u32, u32) = (5, 2);

/// The pipe capacity in bytes. Memory is used only for data that is in the pipe.
const PIPE_CAPACITY: usize = 1 << 20;

/// Both ends of a process's standard streams.
pub(super) struct Streams {
    pub(super) input: Box<dyn AsyncWrite + Send + Unpin>,
    pub(super) output: Box<dyn AsyncRead + Send + Unpin>,
    pub(super) errors: Box<dyn AsyncRead + Send + Unpin>,
    pub(super) control: Box<dyn Fn(Control) + Send + Sync>,
    /// The process's ends: stdin, stdout and stderr.
    pub(super) theirs: [OwnedFd; 3],
}

impl Streams {
    /// Connects all streams to `/dev/null`, for a detached process.
    pub(super) fn none() -> io::Result<Self> {
        let null = || File::options().read(true).write(true).open("/dev/null").map(OwnedFd::from);
        Ok(Self {
            input: Box::new(tokio::io::sink()),
            output: Box::new(tokio::io::empty()),
            errors: Box::new(tokio::io::empty()),
            control: Box::new(|_| {}),
            theirs: [null()?, null()?, null()?],
        })
    }

    pub(super) fn pipes() -> io::Result<Self> {
        let pipe = || pipe_with(PipeFlags::CLOEXEC);
        let ((their_input, input), (output, their_output), (errors, their_errors)) = (pipe()?, pipe()?, pipe()?);
        for ours in [&input, &output, &errors] {
            rustix::io::ioctl_fionbio(ours, true)?;
            // A larger pipe makes both sides block less often. If resizing fails, the default size
            // is used.
            let _ = fcntl_setpipe_size(ours, PIPE_CAPACITY);
        }
        Ok(Self {
            input: Box::new(Sender::from_owned_fd(input)?),
            output: Box::new(Receiver::from_owned_fd(output)?),
            errors: Box::new(Receiver::from_owned_fd(errors)?),
            control: Box::new(|_| {}),
            theirs: [their_input, their_output, their_errors],
        })
    }

    /// Allocates a terminal in the container's devpts, so that its name is valid inside the
    /// container.
    pub(super) fn terminal(init: ProcessId, size: TerminalSize) -> io::Result<Self> {
        let ours = open_pty_master(init)?;
        unlockpt(&ours)?;
        let theirs = ioctl_tiocgptpeer(&ours, OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC)?;
        resize(&ours, DEFAULT_TERMINAL_SIZE);
        resize(&ours, size);
        let (input, output) = (Sender::from_owned_fd_unchecked(ours.try_clone()?)?, Receiver::from_owned_fd_unchecked(ours.try_clone()?)?);
        Ok(Self {
            input: Box::new(input),
            output: Box::new(output),
            errors: Box::new(tokio::io::empty()),
            control: Box::new(move |control| {
                if let Control::Size(size) = control {
                    resize(&ours, size);
                }
            }),
            theirs: [theirs.try_clone()?, theirs.try_clone()?, theirs],
        })
    }
}

/// Opens the master side of a new terminal. The container may have replaced `ptmx`, so its device
/// number is verified first.
fn open_pty_master(init: ProcessId) -> io::Result<OwnedFd> {
    let directory = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let root = rustix::fs::openat(CWD, format!("/proc/{}/root", init.pid), directory, Mode::empty())?;
    if !init.is_alive() {
        return Err(io::Error::other("the container has exited"));
    }
    let found = File::from(cluster_paths::open(&root, "dev/pts/ptmx", OFlags::PATH, Policy::InRoot)?);
    let what = found.metadata()?;
    if !what.file_type().is_char_device() || (major(what.rdev()), minor(what.rdev())) != PTMX {
        return Err(io::Error::other("the container's /dev/pts/ptmx is not the pseudo-terminal multiplexer"));
    }
    let flags = OFlags::NOCTTY | OFlags::NONBLOCK;
    let path = descriptor_path(&found);
    let opened = File::options().read(true).write(true).custom_flags(flags.bits().cast_signed()).open(path)?;
    Ok(opened.into())
}
