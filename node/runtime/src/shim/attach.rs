//! Who is attached to a container: hears what its process writes from now on, and writes to its input. The keeper asks this module when one of
//! its descriptors has something.
//!
//! Nobody holds the container up: what one does not read in time is left out, for him alone. Only for one who came with the start it waits, as any
//! program does for the reader of its output.
//!
//! They come through a socket in the container's folder. Agents of later versions speak to keepers of this one, so what they say never changes: a
//! packet has the terminal's size (lines, then columns, two bytes each, the lower one first; 0 for none), and three pipes when somebody comes.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, OwnedFd};
use std::path::Path;
use std::{fs, io};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{AddressFamily, SockFlag, SockType, UnixAddr, bind, connect, socket};

use super::fork;
use super::message::{collect, post};
use crate::exec::TerminalSize;
use crate::record::Folder;
use crate::terminal::resize;

/// Bytes taken of somebody's input at once.
const CHUNK: usize = 4096;

/// Most bytes that are owed on one stream: at its end a container leaves a full pipe.
const OWED: usize = 2 << 20;

/// See the module.
pub(super) struct Attached {
    /// Without one nobody comes.
    door: Option<OwnedFd>,
    /// Where the container's process reads, if it does.
    pub(super) input: Option<File>,
    /// What it has not read yet.
    waiting: Vec<u8>,
    callers: Vec<Caller>,
}

struct Caller {
    input: Option<File>,
    /// For stdout and stderr.
    output: [File; 2],
    /// Bytes left out since he read all.
    missed: usize,
    /// What he has not taken yet of each stream, if he is waited for.
    owed: Option<[Vec<u8>; 2]>,
}

impl Attached {
    /// Lets them come. Whoever is there before the keeper waits.
    pub(super) fn new(folder: &Folder) -> Self {
        Self { door: listen(folder).ok(), input: None, waiting: Vec::new(), callers: Vec::new() }
    }

    /// Takes the caller who came with the start.
    pub(super) fn admit_first(&mut self, streams: Vec<OwnedFd>) {
        self.callers.extend(Caller::new(streams).map(|mut caller| {
            caller.owed = Some(Default::default());
            caller
        }));
    }

    /// Whether the container's output has to wait.
    pub(super) fn is_behind(&self) -> bool {
        self.callers.iter().any(|caller| caller.behind().next().is_some())
    }

    /// The container has ended. What is still owed a child gives: the end of the keeper tells the agent, and must wait for nobody.
    pub(super) fn part(mut self) {
        self.callers.retain(|caller| caller.behind().next().is_some());
        let Some(caller) = self.callers.first_mut() else { return };
        let _ = fork::child(|| {
            while caller.behind().next().is_some() {
                let _ = poll(&mut caller.behind().collect::<Vec<_>>(), PollTimeout::NONE);
                caller.pay();
            }
            0
        });
    }

    /// What is to be waited for.
    pub(super) fn awaited(&self) -> impl Iterator<Item = PollFd<'_>> {
        let is_read = self.waiting.is_empty();
        let door = self.door.iter().map(|door| PollFd::new(door.as_fd(), PollFlags::POLLIN));
        let callers = self.callers.iter().flat_map(move |caller| {
            let input = caller.input.iter().filter(move |_| is_read);
            // Whose output nobody can read any more is gone: that is always told.
            let output = PollFd::new(caller.output[0].as_fd(), PollFlags::empty());
            input.map(|input| PollFd::new(input.as_fd(), PollFlags::POLLIN)).chain([output]).chain(caller.behind())
        });
        let input = self.input.iter().filter(move |_| !is_read);
        door.chain(callers).chain(input.map(|input| PollFd::new(input.as_fd(), PollFlags::POLLOUT)))
    }

    /// Sees who comes and goes, and passes on what they write.
    pub(super) fn attend(&mut self) {
        self.admit();
        self.callers.retain(|caller| !is_gone(caller.output[0].as_fd()));
        self.callers.iter_mut().for_each(Caller::pay);
        if self.waiting.is_empty() {
            self.waiting = self.callers.iter_mut().flat_map(Caller::read).collect();
        }
        if !self.waiting.is_empty() {
            self.feed();
        }
    }

    /// Gives the process what it has room for. What nobody reads any more is dropped.
    fn feed(&mut self) {
        match self.input.as_mut().map(|input| input.write(&self.waiting)) {
            Some(Ok(count)) => drop(self.waiting.drain(..count)),
            Some(Err(error)) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
            Some(Err(_)) | None => self.waiting.clear(),
        }
    }

    fn admit(&mut self) {
        let Some(door) = &self.door else { return };
        let mut packet = [0; 4];
        while let Ok((length, streams)) = collect(door.as_fd(), &mut packet) {
            if let (4, Some(terminal)) = (length, &self.input) {
                let [lines, more_lines, columns, more_columns] = packet;
                let (rows, columns) = (u16::from_le_bytes([lines, more_lines]), u16::from_le_bytes([columns, more_columns]));
                resize(terminal, TerminalSize { rows, columns });
            }
            self.callers.extend(Caller::new(streams));
        }
    }

    /// The process has written something.
    pub(super) fn hear(&mut self, number: usize, bytes: &[u8]) {
        for caller in &mut self.callers {
            caller.hear(number, bytes);
        }
    }
}

impl Caller {
    fn new(streams: Vec<OwnedFd>) -> Option<Self> {
        let [input, output, errors] = <[OwnedFd; 3]>::try_from(streams).ok()?;
        for stream in [&input, &output, &errors] {
            rustix::io::ioctl_fionbio(stream, true).ok()?;
        }
        Some(Self { input: Some(input.into()), output: [output.into(), errors.into()], missed: 0, owed: None })
    }

    /// The streams on which he is owed something.
    fn behind(&self) -> impl Iterator<Item = PollFd<'_>> {
        let streams = self.owed.iter().flatten().zip(&self.output);
        streams.filter(|(owed, _)| !owed.is_empty()).map(|(_, output)| PollFd::new(output.as_fd(), PollFlags::POLLOUT))
    }

    /// Gives him what he has room for. Who is gone is owed nothing.
    fn pay(&mut self) {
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
        let mut chunk = vec![0; CHUNK];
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

    fn hear(&mut self, number: usize, bytes: &[u8]) {
        if let Some(owed) = self.owed.as_mut().filter(|owed| owed[number].len() < OWED) {
            owed[number].extend_from_slice(bytes);
            return self.pay();
        }
        let has_read = |output: &File| rustix::io::ioctl_fionread(output).is_ok_and(|left| left == 0);
        if self.missed > 0 && self.output.iter().all(has_read) {
            self.tell_missed();
        }
        let written = if self.missed > 0 { 0 } else { self.output[number].write(bytes).unwrap_or(0) };
        self.missed += bytes.len() - written;
    }

    fn tell_missed(&mut self) {
        let words = format!("\r\ncluster: {} bytes were not read in time, and are left out here\r\n", self.missed);
        // Who is gone misses nothing.
        let _ = self.output[1].write(words.as_bytes());
        self.missed = 0;
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        if self.missed > 0 {
            self.tell_missed();
        }
    }
}

fn is_gone(output: BorrowedFd<'_>) -> bool {
    let mut fds = [PollFd::new(output, PollFlags::empty())];
    poll(&mut fds, PollTimeout::ZERO).is_ok_and(|gone| gone > 0)
}

/// The keeper's socket.
fn listen(folder: &Folder) -> io::Result<OwnedFd> {
    // An earlier keeper's, if any.
    let _ = fs::remove_file(folder.door());
    let parent = File::open(&folder.0)?;
    let door = socket(AddressFamily::Unix, SockType::Datagram, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, None)?;
    bind(door.as_raw_fd(), &address(&parent, folder)?)?;
    Ok(door)
}

/// What the agent says to a keeper: somebody comes with these streams, if any, and his terminal has this size.
pub(crate) fn call(folder: &Folder, TerminalSize { rows, columns }: TerminalSize, streams: &[OwnedFd]) -> io::Result<()> {
    let parent = File::open(&folder.0)?;
    let door = socket(AddressFamily::Unix, SockType::Datagram, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, None)?;
    connect(door.as_raw_fd(), &address(&parent, folder)?)?;
    let packet = [rows.to_le_bytes(), columns.to_le_bytes()].concat();
    post(door.as_fd(), &packet, &streams.iter().map(AsFd::as_fd).collect::<Vec<_>>())
}

/// A socket's path is short, so the folder is reached through a descriptor.
fn address(parent: &File, folder: &Folder) -> io::Result<UnixAddr> {
    let name = folder.door().file_name().map(Path::new).map(Path::to_owned).unwrap_or_default();
    Ok(UnixAddr::new(&Path::new("/proc/self/fd").join(parent.as_raw_fd().to_string()).join(name))?)
}
