//! A tar becomes files in a folder. Nothing is written outside of that, whatever the tar says and whoever changes the folder meanwhile: the kernel
//! refuses every path that leads out, and what has been made is only touched as the open file that it is.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;

use rustix::fs::{
    AtFlags, Gid, Mode, OFlags, Timestamps, Uid, chownat, fchmod, fchown, futimens, linkat, mkdirat, openat, symlinkat, unlinkat, utimensat,
};
use rustix::io::Errno;
use tar::EntryType;

use crate::reader::{Dress, Entry, Reader};
use crate::{at, attributes, system};

/// Puts the data of a volume, or what an image is built from, into a folder that nobody else sees yet. Files that are there make way.
///
/// # Errors
/// What is wrong with the tar, or leads out of the folder.
pub fn unpack_volume(tar: impl Read, folder: &Path) -> io::Result<()> {
    let mut tar = Reader::new(tar);
    let first = tar.first()?;
    Unpacker::new(folder, true, |_| ())?.all(first, tar)
}

/// Whether something begins as a tar does that has anything in it.
#[must_use]
pub fn is_archive(what: impl Read) -> bool {
    Reader::new(what).is_begun()
}

/// Adds the files of a tar to those of a folder, which is the root for links on the way. Their owner may be another than the tar says.
///
/// # Errors
/// What is wrong with the tar, or leads out of the folder; or that its files have more than so many bytes.
pub fn unpack_into(tar: impl Read, folder: &Path, owner: Option<(u32, u32)>, mut room: u64) -> io::Result<()> {
    let mut tar = Reader::new(tar);
    let mut unpacker = Unpacker { is_chroot: true, ..Unpacker::new(folder, false, |_| ())? };
    let mut next = Some(tar.first()?);
    while let Some(mut entry) = next {
        // Holes take no room, but whoever reads the file has to go through them.
        room = room.checked_sub(entry.size).ok_or_else(|| refused("its files are larger than is accepted"))?;
        entry.dress.owner = owner.or(entry.dress.owner);
        unpacker.add(&entry, &mut tar).map_err(|error| at(&entry.path, error))?;
        next = tar.next()?;
    }
    tar.finish()?;
    unpacker.leave(|_| true)
}

/// Fills the new folder of a volume with what a user sent along.
pub fn fill(tar: impl Read, folder: &Path) -> io::Result<()> {
    let mut tar = Reader::new(tar);
    let first = tar.first()?;
    Unpacker::new(folder, true, without_rights)?.all(first, tar)
}

/// Takes away what gives an owner's rights to others. A plain tar has no times.
pub(crate) fn without_rights(dress: &mut Dress) {
    dress.mode &= 0o1777;
    dress.attributes.retain(|(name, _)| name.as_bytes().starts_with(b"user."));
    dress.time = dress.time.filter(|time| time.tv_sec != 0);
}

pub(crate) struct Unpacker {
    root: File,
    /// Whether absolute symlinks start at `root`. Otherwise they are rejected.
    is_chroot: bool,
    /// Whether the folder itself becomes what the tar says of it.
    is_new: bool,
    /// What is not taken over.
    limit: fn(&mut Dress),
    /// The folder that was used last: files of one folder follow each other.
    last: Option<(PathBuf, Rc<OwnedFd>)>,
    /// The folders above the present entry. They are dressed when nothing more comes into them: that changes their times, they may be closed to us
    /// then, and files would take their access lists over.
    folders: Vec<(PathBuf, Dress)>,
}

fn refused(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_owned())
}

impl Unpacker {
    pub(crate) fn new(folder: &Path, is_new: bool, limit: fn(&mut Dress)) -> io::Result<Self> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let root = rustix::fs::open(folder, flags, Mode::empty()).map_err(|error| at(folder, error))?.into();
        // Out of the root itself leads nothing, and links in it may well begin there.
        let is_chroot = folder == Path::new("/");
        Ok(Self { root, is_chroot, is_new, limit, last: None, folders: Vec::new() })
    }

    /// Puts all of a tar into the folder.
    pub(crate) fn all(mut self, first: Entry, mut tar: Reader<impl Read>) -> io::Result<()> {
        let mut next = Some(first);
        while let Some(entry) = next {
            self.add(&entry, &mut tar).map_err(|error| at(&entry.path, error))?;
            next = tar.next()?;
        }
        tar.finish()?;
        self.leave(|_| true)
    }

    pub(crate) fn add(&mut self, entry: &Entry, tar: &mut Reader<impl Read>) -> io::Result<()> {
        let path = inside(&entry.path)?;
        self.leave(|folder| !path.starts_with(folder))?;
        let mut dress = entry.dress.clone();
        (self.limit)(&mut dress);
        if entry.kind == EntryType::Directory {
            self.folder(&path)?;
            if self.is_new || !path.as_os_str().is_empty() {
                self.folders.push((path, dress));
            }
            return Ok(());
        }
        let name = path.file_name().ok_or_else(|| refused("the folder itself comes as a file"))?;
        let folder = &*self.folder(path.parent().unwrap_or(Path::new("")))?;
        let read_write = Mode::RUSR | Mode::WUSR;
        match entry.kind {
            // Devices open the host, and sockets have nobody behind them.
            EntryType::Char | EntryType::Block => Ok(()),
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                let file = File::from(make(folder, name, || openat(folder, name, flags, read_write))?);
                tar.content(entry, &file)?;
                wear(&file, &dress)
            }
            EntryType::Symlink => {
                make(folder, name, || symlinkat(&entry.link, folder, name))?;
                if let Some((uid, gid)) = dress.owner {
                    chownat(folder, name, Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)), AtFlags::SYMLINK_NOFOLLOW)?;
                }
                times(&dress).map_or(Ok(()), |times| Ok(utimensat(folder, name, &times, AtFlags::SYMLINK_NOFOLLOW)?))
            }
            EntryType::Fifo => {
                make(folder, name, || system::create_fifo(folder, name, read_write))?;
                let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                wear(openat(folder, name, flags, Mode::empty())?, &dress)
            }
            // A second name for a file of the same archive.
            EntryType::Link => {
                let first = inside(&entry.link)?;
                let there = self.folder(first.parent().unwrap_or(Path::new("")))?;
                make(folder, name, || linkat(&*there, first.file_name().unwrap_or_default(), folder, name, AtFlags::empty()))
            }
            other => Err(refused(&format!("it is of the unknown kind {:?}", char::from(other.as_byte())))),
        }
    }

    /// Opens a folder. It is made when it is not there, and the archive did not say what it is like.
    fn folder(&mut self, path: &Path) -> io::Result<Rc<OwnedFd>> {
        if let Some((known, folder)) = &self.last
            && known == path
        {
            return Ok(Rc::clone(folder));
        }
        let opened = match self.below(path) {
            Err(Errno::NOENT) => {
                let above = self.folder(path.parent().unwrap_or(Path::new("")))?;
                mkdirat(&*above, path.file_name().unwrap_or_default(), Mode::from_raw_mode(0o755))?;
                self.below(path)
            }
            opened => opened,
        };
        let folder = Rc::new(opened.map_err(|error| match error {
            Errno::XDEV => refused("it goes through a link that leads out"),
            Errno::NOTDIR => refused("it goes through a file, and not a folder"),
            _ => error.into(),
        })?);
        self.last = Some((path.to_owned(), Rc::clone(&folder)));
        Ok(folder)
    }

    /// Opens a folder that is there. Links are followed, but not out of the root.
    fn below(&self, path: &Path) -> rustix::io::Result<OwnedFd> {
        system::open_below(&self.root, path, self.is_chroot)
    }

    /// Dresses the last folders, for as long as nothing more comes into them.
    fn leave(&mut self, is_over: impl Fn(&Path) -> bool) -> io::Result<()> {
        while let Some((path, dress)) = self.folders.pop_if(|(path, _)| is_over(path)) {
            wear(&*self.folder(&path)?, &dress).map_err(|error| at(&path, error))?;
        }
        Ok(())
    }
}

/// Makes something that has to be new. What was there makes way, as with other tools, unless it is a folder.
fn make<T>(folder: &OwnedFd, name: &OsStr, make: impl Fn() -> rustix::io::Result<T>) -> io::Result<T> {
    match make() {
        Err(Errno::EXIST) => match unlinkat(folder, name, AtFlags::empty()) {
            Err(Errno::ISDIR) => Err(refused("there is a folder of that name")),
            Err(error) if error != Errno::NOENT => Err(error.into()),
            _ => Ok(make()?),
        },
        made => Ok(made?),
    }
}

/// The owner first: a change of it takes setuid and capabilities away.
fn wear(file: impl AsFd, dress: &Dress) -> io::Result<()> {
    if let Some((uid, gid)) = dress.owner {
        fchown(&file, Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)))?;
    }
    fchmod(&file, Mode::from_raw_mode(dress.mode as _))?;
    attributes::write(&file, &dress.attributes)?;
    times(dress).map_or(Ok(()), |times| Ok(futimens(&file, &times)?))
}

fn times(dress: &Dress) -> Option<Timestamps> {
    dress.time.map(|time| Timestamps { last_access: time, last_modification: time })
}

/// The path below the folder. As other tools do, the root at its beginning is left out.
fn inside(path: &Path) -> io::Result<PathBuf> {
    let mut inside = PathBuf::new();
    for part in path.components() {
        match part {
            Component::Normal(name) => inside.push(name),
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
            Component::ParentDir => return Err(refused("it leads out of the folder")),
        }
    }
    Ok(inside)
}
