//! Extracts the entries of a layer into its directory, in order.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use rustix::fs::{AtFlags, FileType, Mode, Stat};
use tar::EntryType;

use super::header::{check_agreement, dress, global_header, target};
use super::jail::{self, Dress, Jail};
use super::lower::{Found, Lowers};
use super::name::{self, Meaning, Name, shown};
use super::pax::Extensions;
use super::{Refusal, broken};
use crate::limits::RATIO;

/// In files of at least this size, runs of zeros become holes. `useradd` with a large UID creates
/// such files.
const SPARSE_FROM: u64 = 8 << 20;
/// The size of the chunks in which files are copied and checked for zeros.
const CHUNK: usize = 64 << 10;
/// The number of bytes charged for each entry, so that the number of empty files is limited too.
const ENTRY_COST: u64 = 512;

/// The state of a layer that is being unpacked.
pub(super) struct Unpacker {
    pub(super) jail: Jail,
    pub(super) lowers: Lowers,
    /// Directory timestamps, which are set at the end because creating entries changes them.
    pub(super) folder_times: Vec<(PathBuf, i64)>,
    room: Room,
    pub(super) done: Done,
}

/// The number of bytes that a layer may still use. Limiting the stream length is not enough,
/// because the stream contains neither the holes of sparse files nor copies of lower-layer files.
pub(super) struct Room {
    /// The budget for file sizes, including holes.
    pub(super) apparent: u64,
    /// The budget for bytes written to disk.
    pub(super) written: u64,
    /// The budget for bytes copied from lower layers.
    pub(super) copies: u64,
}

impl Room {
    fn announce(&mut self, bytes: u64, raw: &[u8]) -> Result<(), Refusal> {
        let left = self.apparent.checked_sub(bytes);
        self.apparent = left.ok_or_else(|| Refusal::Hostile(format!("it exceeds the layer size limit at {}", shown(raw))))?;
        Ok(())
    }

    fn write(&mut self, bytes: u64, raw: &[u8]) -> Result<(), Refusal> {
        let refusal = || format!("it unpacks to more than {RATIO} times its size and half of the free disk space, at {}", shown(raw));
        self.written = self.written.checked_sub(bytes).ok_or_else(|| Refusal::Hostile(refusal()))?;
        Ok(())
    }

    fn copy(&mut self, bytes: u64, raw: &[u8]) -> Result<(), Refusal> {
        let left = self.copies.checked_sub(bytes);
        self.copies =
            left.ok_or_else(|| Refusal::Hostile(format!("its hard link to {} copies too much data from lower layers", shown(raw))))?;
        Ok(())
    }
}

/// Statistics about an unpacked layer.
#[derive(Default)]
pub(super) struct Done {
    pub(super) size: u64,
    pub(super) copied: u64,
    pub(super) uses_lower: bool,
    pub(super) skipped: BTreeMap<&'static str, u64>,
}

/// An entry's raw name (for messages), validated name and extension headers.
struct At<'a> {
    raw: &'a [u8],
    name: &'a Name,
    extensions: &'a Extensions,
}

impl Unpacker {
    pub(super) fn new(into: &Path, lowers: &[PathBuf], room: Room) -> Result<Self, Refusal> {
        let disk = |error| Refusal::Disk(format!("failed to open layer directory {}", into.display()), error);
        let jail = Jail::open(into).map_err(disk)?;
        let lowers = Lowers::open(lowers).map_err(disk)?;
        Ok(Self { jail, lowers, folder_times: Vec::new(), room, done: Done::default() })
    }

    /// Extracts one entry.
    pub(super) fn add<R: Read>(&mut self, entry: &mut tar::Entry<'_, R>, extensions: &Extensions) -> Result<(), Refusal> {
        let raw = extensions.path(entry.header());
        check_agreement(entry, extensions, &raw)?;
        self.room.write(ENTRY_COST, &raw)?;
        match name::parse(&raw).map_err(Refusal::Hostile)? {
            Meaning::Root => self.root(entry, extensions, &raw),
            Meaning::Bookkeeping => Ok(()),
            Meaning::Opaque(path) => {
                let folder = self.folder(&path, &raw)?;
                jail::make_opaque(&*folder).map_err(|error| at_disk(&raw, error))
            }
            Meaning::Whiteout(name) => self.whiteout(&At { raw: &raw, name: &name, extensions }),
            Meaning::Entry(name) => self.entry(entry, &At { raw: &raw, name: &name, extensions }),
        }
    }

    /// Sets the directory timestamps, in reverse order of creation, and returns the statistics.
    pub(super) fn finish(mut self) -> Result<Done, Refusal> {
        for (path, mtime) in std::mem::take(&mut self.folder_times).iter().rev() {
            let set = |jail: &mut Jail| Ok(rustix::fs::futimens(&*jail.folder(path)?, &jail::times(*mtime))?);
            set(&mut self.jail).map_err(|error| at_disk(path.as_os_str().as_bytes(), error))?;
        }
        Ok(self.done)
    }

    fn root<R: Read>(&mut self, entry: &mut tar::Entry<'_, R>, extensions: &Extensions, raw: &[u8]) -> Result<(), Refusal> {
        if entry.header().entry_type() == EntryType::XGlobalHeader {
            return global_header(entry);
        }
        if entry.header().entry_type() != EntryType::Directory {
            return Err(Refusal::Hostile(format!("the root entry {} is not a directory", shown(raw))));
        }
        let dress = dress(entry.header(), extensions, raw)?;
        let root = self.jail.folder(Path::new("")).map_err(|error| at_disk(raw, error))?;
        self.folder_times.push((PathBuf::new(), dress.mtime));
        jail::dress_open(&*root, &dress).map_err(|error| at_disk(raw, error))
    }

    fn entry<R: Read>(&mut self, entry: &mut tar::Entry<'_, R>, at: &At<'_>) -> Result<(), Refusal> {
        // Archives older than ustar mark a directory only by a trailing slash.
        let old_folder = entry.header().as_ustar().is_none() && entry.header().as_gnu().is_none() && at.raw.ends_with(b"/");
        match entry.header().entry_type() {
            EntryType::Directory => self.make_folder(entry, at),
            EntryType::Regular if old_folder => self.make_folder(entry, at),
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => self.make_file(entry, at),
            EntryType::Symlink => self.make_symlink(entry, at),
            EntryType::Link => self.make_link(entry, at),
            EntryType::Fifo => self.make_fifo(entry, at),
            EntryType::Char => self.skip("character device", at),
            EntryType::Block => self.skip("block device", at),
            EntryType::XGlobalHeader => global_header(entry),
            other => Err(Refusal::Hostile(format!("{} has the unknown type {:?}", shown(at.raw), char::from(other.as_byte())))),
        }
    }

    /// Skips a device node, which could give access to the host's devices. Containers get their own
    /// `/dev`.
    fn skip(&mut self, kind: &'static str, at: &At<'_>) -> Result<(), Refusal> {
        tracing::debug!(entry = %shown(at.raw), kind, "skipped a device node in the layer");
        *self.done.skipped.entry(kind).or_default() += 1;
        Ok(())
    }

    fn make_folder<R: Read>(&mut self, entry: &mut tar::Entry<'_, R>, at: &At<'_>) -> Result<(), Refusal> {
        let dress = dress(entry.header(), at.extensions, at.raw)?;
        let parent = self.folder(&at.name.parent, at.raw)?;
        let place = || -> io::Result<()> {
            let existing = jail::look(&*parent, &at.name.last)?;
            let is_folder = existing.as_ref().is_some_and(|stat| jail::kind(stat) == FileType::Directory);
            if !is_folder {
                let hides = existing.as_ref().is_some_and(jail::is_whiteout);
                remove(&parent, &at.name.last, existing.as_ref())?;
                let made = jail::make_folder(&*parent, &at.name.last)?;
                if hides {
                    jail::make_opaque(&made)?;
                }
            }
            let folder = jail::open_below(rustix::fd::AsFd::as_fd(&*parent), Path::new(&at.name.last))?;
            jail::dress_open(&folder, &dress)
        };
        place().map_err(|error| at_disk(at.raw, error))?;
        self.folder_times.push((at.name.parent.join(&at.name.last), dress.mtime));
        Ok(())
    }

    fn make_file<R: Read>(&mut self, entry: &mut tar::Entry<'_, R>, at: &At<'_>) -> Result<(), Refusal> {
        let dress = dress(entry.header(), at.extensions, at.raw)?;
        let size = entry.size();
        self.room.announce(size, at.raw)?;
        let parent = self.clear(at)?;
        let file = jail::make_file(&*parent, &at.name.last).map_err(|error| at_disk(at.raw, error))?;
        let written = copy(entry, &file, size, &mut self.room, at.raw)?;
        self.done.size = self.done.size.saturating_add(written);
        jail::dress_open(&file, &dress).map_err(|error| at_disk(at.raw, error))
    }

    /// Creates a symlink. The target is stored unchanged, because it is only ever followed inside a
    /// container's root.
    fn make_symlink<R: Read>(&mut self, entry: &mut tar::Entry<'_, R>, at: &At<'_>) -> Result<(), Refusal> {
        let dress = dress(entry.header(), at.extensions, at.raw)?;
        let target = target(entry.header(), at.extensions, at.raw)?;
        let parent = self.clear(at)?;
        symlink(&parent, &at.name.last, &target, &dress).map_err(|error| at_disk(at.raw, error))
    }

    fn make_fifo<R: Read>(&mut self, entry: &mut tar::Entry<'_, R>, at: &At<'_>) -> Result<(), Refusal> {
        let dress = dress(entry.header(), at.extensions, at.raw)?;
        let parent = self.clear(at)?;
        let place = || -> io::Result<()> {
            rustix::fs::mknodat(&*parent, &at.name.last, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)?;
            jail::dress_named(&*parent, &at.name.last, &dress, true)
        };
        place().map_err(|error| at_disk(at.raw, error))
    }

    fn make_link<R: Read>(&mut self, entry: &mut tar::Entry<'_, R>, at: &At<'_>) -> Result<(), Refusal> {
        let target = target(entry.header(), at.extensions, at.raw)?;
        let hostile = |reason: String| Refusal::Hostile(format!("invalid hard link {}: {reason}", shown(at.raw)));
        let Some(source) = name::split(&target).map_err(hostile)? else {
            return Err(hostile("its target is the root directory".to_owned()));
        };
        let path = source.parent.join(&source.last);
        if path == at.name.parent.join(&at.name.last) {
            return Err(hostile("it points to itself".to_owned()));
        }
        let parent = self.clear(at)?;
        if let Some(folder) = self.existing(&source.parent, &target)?
            && let Some(stat) = jail::look(&*folder, &source.last).map_err(|error| at_disk(&target, error))?
        {
            if !matches!(jail::kind(&stat), FileType::RegularFile | FileType::Symlink | FileType::Fifo) {
                return Err(hostile(format!("its target {} is not a file", shown(&target))));
            }
            let link = rustix::fs::linkat(&*folder, &source.last, &*parent, &at.name.last, AtFlags::empty());
            return link.map_err(|error| at_disk(at.raw, error.into()));
        }
        let below = self.lowers.find(&path).map_err(|error| at_disk(&target, error))?;
        let found = below.ok_or_else(|| hostile(format!("its target {} is not in the image", shown(&target))))?;
        self.done.uses_lower = true;
        self.copy_up(&found, &source, &target)?;
        let folder = self.folder(&source.parent, &target)?;
        rustix::fs::linkat(&*folder, &source.last, &*parent, &at.name.last, AtFlags::empty()).map_err(|error| at_disk(at.raw, error.into()))
    }

    /// Copies the target of a hard link up from a lower layer, as overlayfs does, so that both
    /// names refer to the same file.
    fn copy_up(&mut self, found: &Found, name: &Name, raw: &[u8]) -> Result<(), Refusal> {
        self.room.copy(found.size(), raw)?;
        let parent = self.folder(&name.parent, raw)?;
        let place = || -> io::Result<u64> {
            match found.kind() {
                FileType::RegularFile => {
                    let mut from = found.open()?;
                    let mut to = jail::make_file(&*parent, &name.last)?;
                    let size = io::copy(&mut from, &mut to)?;
                    jail::dress_open(&to, &found.dress(Some(&from))?)?;
                    Ok(size)
                }
                FileType::Symlink => symlink(&parent, &name.last, &found.link()?, &found.dress(None)?).map(|()| 0),
                _ => Err(io::Error::new(io::ErrorKind::InvalidInput, "only files and symlinks can be hard-linked")),
            }
        };
        let size = place().map_err(|error| at_disk(raw, error))?;
        self.done.size = self.done.size.saturating_add(size);
        self.done.copied = self.done.copied.saturating_add(size);
        Ok(())
    }

    /// Applies a whiteout, which only affects lower layers. An entry of this layer is kept, and a
    /// directory of this layer becomes opaque.
    fn whiteout(&mut self, at: &At<'_>) -> Result<(), Refusal> {
        let parent = self.folder(&at.name.parent, at.raw)?;
        let place = || -> io::Result<()> {
            match jail::look(&*parent, &at.name.last)? {
                None => jail::make_whiteout(&*parent, &at.name.last),
                Some(stat) if jail::kind(&stat) == FileType::Directory => {
                    jail::make_opaque(jail::open_below(rustix::fd::AsFd::as_fd(&*parent), Path::new(&at.name.last))?)
                }
                Some(_) => Ok(()),
            }
        };
        place().map_err(|error| at_disk(at.raw, error))
    }

    /// Opens an entry's parent directory and removes any earlier entry of this layer with the same
    /// name.
    fn clear(&mut self, at: &At<'_>) -> Result<Rc<OwnedFd>, Refusal> {
        let parent = self.folder(&at.name.parent, at.raw)?;
        let existing = jail::look(&*parent, &at.name.last).map_err(|error| at_disk(at.raw, error))?;
        if existing.as_ref().is_some_and(|stat| jail::kind(stat) == FileType::Directory) {
            return Err(Refusal::Hostile(format!("{} appears twice, once as a directory", shown(at.raw))));
        }
        remove(&parent, &at.name.last, existing.as_ref()).map_err(|error| at_disk(at.raw, error))?;
        Ok(parent)
    }
}

fn symlink(parent: &OwnedFd, name: &OsStr, target: &[u8], dress: &Dress) -> io::Result<()> {
    rustix::fs::symlinkat(target, parent, name)?;
    jail::dress_named(parent, name, dress, false)
}

/// Removes a file, symlink or whiteout, if it exists.
pub(super) fn remove(parent: &OwnedFd, name: &OsStr, existing: Option<&Stat>) -> io::Result<()> {
    if existing.is_some() {
        rustix::fs::unlinkat(parent, name, AtFlags::empty())?;
    }
    Ok(())
}

pub(super) fn at_disk(raw: &[u8], error: io::Error) -> Refusal {
    Refusal::Disk(format!("failed to unpack {}", shown(raw)), error)
}

/// Copies the `size` bytes of an entry. Returns the number of bytes written, excluding holes.
fn copy(from: &mut impl Read, to: &File, size: u64, room: &mut Room, raw: &[u8]) -> Result<u64, Refusal> {
    static ZEROS: [u8; CHUNK] = [0; CHUNK];
    let mut chunk = Vec::with_capacity(CHUNK);
    let (mut offset, mut written) = (0, 0);
    loop {
        chunk.clear();
        let length = from.by_ref().take(CHUNK as u64).read_to_end(&mut chunk).map_err(broken)? as u64;
        if length == 0 {
            break;
        }
        if size < SPARSE_FROM || !ZEROS.starts_with(&chunk) {
            room.write(length, raw)?;
            to.write_all_at(&chunk, offset).map_err(|error| at_disk(raw, error))?;
            written += length;
        }
        offset += length;
    }
    if offset != size {
        return Err(Refusal::Hostile(format!("{} is truncated: got {offset} of {size} bytes", shown(raw))));
    }
    if written < size {
        to.set_len(size).map_err(|error| at_disk(raw, error))?;
    }
    Ok(written)
}
