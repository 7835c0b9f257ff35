//! Files become a tar. Containers may write to them meanwhile: then single files may be torn, but the tar is whole, and nothing from outside of the
//! folder gets into it.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::{File, Metadata};
use std::io::{self, Write};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::{FileExt as _, FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{Dir, SeekFrom, seek};
use rustix::io::Errno;
use tar::{Builder, EntryType, GnuExtSparseHeader, Header, HeaderMode};

use crate::system::Handle;
use crate::{ATTRIBUTE, at, attributes};

/// Parts of a sparse file that its header has room for.
const FIRST_PARTS: usize = 4;
/// Bytes that are read at once.
const CHUNK: usize = 256 << 10;

/// What a tar is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Manner {
    /// What users see at a place, whatever is mounted there.
    Copy,
    /// The same files are the same bytes on all hosts: without owners, times, and whatever else a host has its own way with.
    Plain,
    /// Data that comes back as it was. What is mounted in it is none of it.
    Volume,
}

/// Writes what is at `path` as a tar, where it is called `name`.
///
/// # Errors
/// What cannot be read, with its path.
pub fn pack(path: &Path, name: &Path, follow: bool, out: impl Write) -> io::Result<()> {
    write(open(path, follow)?, name, Manner::Copy, None, out)
}

/// Writes the contents of a folder as a tar. A plain one has neither owners nor times, so that the same files are the same bytes on all hosts.
///
/// # Errors
/// What cannot be read, with its path.
pub fn pack_folder(folder: &Path, is_plain: bool, out: impl Write) -> io::Result<()> {
    let manner = if is_plain { Manner::Plain } else { Manner::Copy };
    write(open(folder, true)?, Path::new("."), manner, None, out)
}

/// Writes the data of a volume.
pub fn pack_volume(folder: &Path, out: impl Write) -> io::Result<()> {
    write(open(folder, false)?, Path::new("."), Manner::Volume, None, out)
}

/// Takes hold of something without opening it: what it is stays so, whatever takes its name meanwhile.
pub(crate) fn open(path: &Path, follow: bool) -> io::Result<Handle> {
    Handle::new(path, follow).map_err(|error| at(path, error))
}

/// Writes what `top` is, and all that is below it.
pub(crate) fn write(top: Handle, name: &Path, manner: Manner, descriptors: Option<&File>, out: impl Write) -> io::Result<()> {
    let mut packer = Packer { top, name, manner, descriptors, tar: Builder::new(out), names: HashMap::new(), chunk: vec![0; CHUNK] };
    let mut paths = vec![PathBuf::new()];
    while let Some(path) = paths.pop() {
        let mut inside = packer.add(&path).map_err(|error| at(&name.join(&path), error))?;
        inside.sort_unstable();
        paths.extend(inside.iter().rev().map(|name| path.join(name)));
    }
    packer.tar.into_inner()?.flush()
}

struct Packer<'a, W: Write> {
    top: Handle,
    /// What it is called in the tar.
    name: &'a Path,
    manner: Manner,
    /// The way to open what is held.
    descriptors: Option<&'a File>,
    tar: Builder<W>,
    /// The first name of each file with several, by device and number.
    names: HashMap<(u64, u64), PathBuf>,
    chunk: Vec<u8>,
}

impl<W: Write> Packer<'_, W> {
    /// Writes one file, folder, link or pipe. The names in it.
    fn add(&mut self, path: &Path) -> io::Result<Vec<OsString>> {
        let Some(found) = self.top.find(path, self.manner == Manner::Volume)? else { return Ok(Vec::new()) };
        let (what, shown) = (found.metadata()?, if path.as_os_str().is_empty() { self.name.to_owned() } else { self.name.join(path) });
        let kind = what.file_type();
        if kind.is_dir() {
            let folder = found.open_directory()?;
            let mut header = self.header(&what, Some(&folder), &shown.join(""))?;
            self.tar.append_data(&mut header, shown.join(""), io::empty())?;
            return names(&folder);
        }
        if !kind.is_symlink() && !kind.is_fifo() && !kind.is_file() {
            return Ok(Vec::new());
        }
        let has_more = what.nlink() > 1 && self.manner != Manner::Plain;
        if has_more && let Some(first) = self.names.get(&(what.dev(), what.ino())) {
            let mut header = Header::new_gnu();
            header.set_metadata(&what);
            header.set_entry_type(EntryType::Link);
            header.set_size(0);
            let finer: Vec<_> = self.spelt("path", &shown).into_iter().chain(self.spelt("linkpath", first)).collect();
            self.tar.append_pax_extensions(finer.iter().map(|(key, value)| (key.as_str(), value.as_slice())))?;
            self.tar.append_link(&mut header, &shown, first)?;
            return Ok(Vec::new());
        }
        if kind.is_file() {
            self.file(&found, &what, &shown)?;
        } else {
            let mut header = self.header(&what, None, &shown)?;
            if kind.is_symlink() {
                self.tar.append_link(&mut header, &shown, found.read_link()?)?;
            } else {
                self.tar.append_data(&mut header, &shown, io::empty())?;
            }
        }
        if has_more {
            self.names.insert((what.dev(), what.ino()), shown);
        }
        Ok(Vec::new())
    }

    /// Writes a file with what it has between its holes. What is cut off meanwhile is written as zeros.
    fn file(&mut self, found: &Handle, what: &Metadata, shown: &Path) -> io::Result<()> {
        let file = found.open_file(self.descriptors)?;
        let mut header = self.header(what, Some(&file), shown)?;
        let parts = if self.manner == Manner::Plain { vec![(0, what.len())] } else { parts(&file, what)? };
        let map = describe(&parts, &mut header, what.len());
        // The library writes the header alone: it would copy the content in small pieces.
        self.tar.append_data(&mut header, shown, io::empty())?;
        let out = self.tar.get_mut();
        out.write_all(&map)?;
        for (mut begin, mut left) in parts.iter().copied() {
            while left > 0 {
                let wanted = CHUNK.min(usize::try_from(left).unwrap_or(CHUNK));
                let mut count = file.read_at(&mut self.chunk[..wanted], begin)?;
                if count == 0 {
                    self.chunk[..wanted].fill(0);
                    count = wanted;
                }
                out.write_all(&self.chunk[..count])?;
                (begin, left) = (begin + count as u64, left - count as u64);
            }
        }
        let length: u64 = parts.iter().map(|(_, length)| length).sum();
        let padding = length.next_multiple_of(512) - length;
        out.write_all(&[0; 512][..usize::try_from(padding).unwrap_or_default()])
    }

    /// A path with its `./`, where that is asked for: the library leaves it out.
    fn spelt(&self, key: &str, path: &Path) -> Option<(String, Vec<u8>)> {
        (self.name.as_os_str() == "./").then(|| (key.to_owned(), path.as_os_str().as_bytes().to_vec()))
    }

    /// What a tar says of a file before its name and content: the finer points go before, for those who understand them.
    fn header(&mut self, what: &Metadata, open: Option<&File>, shown: &Path) -> io::Result<Header> {
        let mut header = Header::new_gnu();
        if self.manner == Manner::Plain {
            header.set_metadata_in_mode(what, HeaderMode::Deterministic);
            header.set_mtime(0);
            return Ok(header);
        }
        header.set_metadata(what);
        let mut finer: Vec<(String, Vec<u8>)> = self.spelt("path", shown).into_iter().collect();
        if what.mtime_nsec() != 0 && what.mtime() >= 0 {
            finer.push(("mtime".to_owned(), format!("{}.{:09}", what.mtime(), what.mtime_nsec()).into_bytes()));
        }
        let attributes = open.map_or(Ok(Vec::new()), attributes::read)?;
        finer.extend(attributes.into_iter().filter_map(|(name, value)| Some((format!("{ATTRIBUTE}{}", name.to_str()?), value))));
        if !finer.is_empty() {
            self.tar.append_pax_extensions(finer.iter().map(|(key, value)| (key.as_str(), value.as_slice())))?;
        }
        Ok(header)
    }
}

/// What is in a folder.
fn names(folder: &File) -> io::Result<Vec<OsString>> {
    let names = Dir::read_from(folder)?.map(|entry| Ok(OsString::from_vec(entry?.file_name().to_bytes().to_vec())));
    names.filter(|name| !name.as_ref().is_ok_and(|name| name == "." || name == "..")).collect()
}

/// Where a file has something between its holes, and how much. The last part ends where the file does.
///
/// # Errors
/// When the disk fails.
pub fn parts(file: &File, what: &Metadata) -> io::Result<Vec<(u64, u64)>> {
    let (size, mut parts, mut from) = (what.len(), Vec::new(), 0);
    // Files that the kernel makes up look as if they had holes, and know of none.
    if what.blocks() * 512 >= size || seek(file, SeekFrom::Hole(0)).is_err() {
        return Ok(vec![(0, size)]);
    }
    while from < size {
        let begin = match seek(file, SeekFrom::Data(from)) {
            Ok(begin) => begin.min(size),
            Err(Errno::NXIO) => size,
            Err(error) => return Err(error.into()),
        };
        let end = if begin < size { seek(file, SeekFrom::Hole(begin))?.clamp(begin, size) } else { size };
        parts.push((begin, end - begin));
        from = end.max(begin + 1);
    }
    if parts.last().is_none_or(|(begin, length)| begin + length < size) {
        parts.push((size, 0));
    }
    Ok(parts)
}

/// Says in the header where the parts are. What of that has no room there goes before the content.
fn describe(parts: &[(u64, u64)], header: &mut Header, size: u64) -> Vec<u8> {
    let (true, Some(gnu)) = (parts != [(0, size)], header.as_gnu_mut()) else { return Vec::new() };
    gnu.set_real_size(size);
    gnu.set_is_extended(parts.len() > FIRST_PARTS);
    for (place, (begin, length)) in gnu.sparse.iter_mut().zip(parts) {
        place.set_offset(*begin);
        place.set_length(*length);
    }
    header.set_entry_type(EntryType::GNUSparse);
    header.set_size(parts.iter().map(|(_, length)| length).sum());
    let (mut map, mut rest) = (Vec::new(), parts.iter().skip(FIRST_PARTS).peekable());
    while rest.peek().is_some() {
        let mut more = GnuExtSparseHeader::new();
        for (place, (begin, length)) in more.sparse_mut().iter_mut().zip(rest.by_ref()) {
            place.set_offset(*begin);
            place.set_length(*length);
        }
        more.set_is_extended(rest.peek().is_some());
        map.extend(more.as_bytes());
    }
    map
}
