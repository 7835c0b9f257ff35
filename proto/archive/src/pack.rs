//! Creates tar archives. Containers may write to the files concurrently. Individual files can then
//! be inconsistent, but the archive stays well-formed and never includes anything from outside the
//! directory.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::{File, Metadata};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use tar::{Builder, EntryType, GnuExtSparseHeader, Header, HeaderMode};

use crate::system::Handle;
use crate::{XATTR_PREFIX, attributes, error_at};

/// The number of sparse extents that fit in a GNU tar header.
const HEADER_SPARSE_SLOTS: usize = 4;
/// The size of one read.
const CHUNK_BYTES: usize = 256 << 10;

/// The purpose of an archive, which determines what it includes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PackMode {
    /// Includes everything visible below the path, crossing mount points.
    Copy,
    /// Omits owners, times and other host-specific metadata, so that the same files give the same
    /// bytes on every host.
    Reproducible,
    /// Preserves all metadata and does not cross mount points.
    Volume,
}

/// Writes the file or directory at `path` as a tar archive, under the name `name`.
///
/// # Errors
/// Returns the I/O error, including the path.
pub fn pack(path: &Path, name: &Path, follow: bool, out: impl Write) -> io::Result<()> {
    write(open(path, follow)?, name, PackMode::Copy, None, out)
}

/// Writes the contents of a directory as a tar archive. With `is_plain`, owners and times are
/// omitted, so that the same files give the same bytes on every host.
///
/// # Errors
/// Returns the I/O error, including the path.
pub fn pack_directory(directory: &Path, is_plain: bool, out: impl Write) -> io::Result<()> {
    let manner = if is_plain { PackMode::Reproducible } else { PackMode::Copy };
    write(open(directory, true)?, Path::new("."), manner, None, out)
}

/// Writes the contents of a volume as a tar archive.
pub fn pack_volume(directory: &Path, out: impl Write) -> io::Result<()> {
    write(open(directory, false)?, Path::new("."), PackMode::Volume, None, out)
}

/// Opens a path with `O_PATH`. The handle refers to the same file even if the path is replaced
/// later.
pub(crate) fn open(path: &Path, follow: bool) -> io::Result<Handle> {
    Handle::new(path, follow).map_err(|error| error_at(path, error))
}

/// Archives `top` and everything below it.
pub(crate) fn write(top: Handle, name: &Path, manner: PackMode, descriptors: Option<&File>, out: impl Write) -> io::Result<()> {
    let mut packer = Packer { top, name, manner, descriptors, tar: Builder::new(out), names: HashMap::new(), chunk: vec![0; CHUNK_BYTES] };
    let mut paths = vec![PathBuf::new()];
    while let Some(path) = paths.pop() {
        let inside = packer.add(&path).map_err(|error| error_at(&name.join(&path), error))?;
        paths.extend(inside.iter().rev().map(|name| path.join(name)));
    }
    packer.tar.into_inner()?.flush()
}

struct Packer<'a, W: Write> {
    top: Handle,
    /// The name of `top` in the archive.
    name: &'a Path,
    manner: PackMode,
    /// `/proc/self/fd`, used to reopen `O_PATH` handles for reading.
    descriptors: Option<&'a File>,
    tar: Builder<W>,
    /// The first archived name of each hard-linked file, by device and inode.
    names: HashMap<(u64, u64), PathBuf>,
    chunk: Vec<u8>,
}

impl<W: Write> Packer<'_, W> {
    /// Writes one file, directory, link or FIFO. For a directory, returns the names of its entries.
    fn add(&mut self, path: &Path) -> io::Result<Vec<OsString>> {
        let Some(found) = self.top.find(path, self.manner == PackMode::Volume)? else { return Ok(Vec::new()) };
        let (what, shown) = (found.metadata()?, if path.as_os_str().is_empty() { self.name.to_owned() } else { self.name.join(path) });
        let kind = what.file_type();
        if kind.is_dir() {
            let directory = found.open_directory()?;
            let mut header = self.header(&what, Some(&directory), &shown.join(""))?;
            self.tar.append_data(&mut header, shown.join(""), io::empty())?;
            return Ok(cluster_paths::names(&directory)?);
        }
        if !kind.is_symlink() && !kind.is_fifo() && !kind.is_file() {
            return Ok(Vec::new());
        }
        let has_more = what.nlink() > 1 && self.manner != PackMode::Reproducible;
        if has_more && let Some(first) = self.names.get(&(what.dev(), what.ino())) {
            let mut header = Header::new_gnu();
            header.set_metadata(&what);
            header.set_entry_type(EntryType::Link);
            header.set_size(0);
            let finer: Vec<_> =
                self.dotted_path_record("path", &shown).into_iter().chain(self.dotted_path_record("linkpath", first)).collect();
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

    /// Writes a regular file, skipping its holes. If the file is truncated concurrently, the rest
    /// is filled with zeros.
    fn file(&mut self, found: &Handle, what: &Metadata, shown: &Path) -> io::Result<()> {
        let file = found.open_file(self.descriptors)?;
        let mut header = self.header(what, Some(&file), shown)?;
        let parts = if self.manner == PackMode::Reproducible { vec![(0, what.len())] } else { data_extents(&file, what)? };
        let map = write_sparse_map(&parts, &mut header, what.len());
        // Let the `tar` crate write only the header. We copy the content ourselves, because the
        // crate would use a small buffer.
        self.tar.append_data(&mut header, shown, io::empty())?;
        let out = self.tar.get_mut();
        out.write_all(&map)?;
        for (mut begin, mut left) in parts.iter().copied() {
            while left > 0 {
                let wanted = CHUNK_BYTES.min(usize::try_from(left).unwrap_or(CHUNK_BYTES));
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

    /// Returns a PAX record that preserves the path's leading `./`, if the caller asked for that
    /// prefix. The record is needed because the `tar` crate strips the prefix from the header.
    fn dotted_path_record(&self, key: &str, path: &Path) -> Option<(String, Vec<u8>)> {
        (self.name.as_os_str() == "./").then(|| (key.to_owned(), path.as_os_str().as_bytes().to_vec()))
    }

    /// Returns the header for a file, after writing a PAX record with the metadata that does not
    /// fit in the header.
    fn header(&mut self, what: &Metadata, open: Option<&File>, shown: &Path) -> io::Result<Header> {
        let mut header = Header::new_gnu();
        if self.manner == PackMode::Reproducible {
            header.set_metadata_in_mode(what, HeaderMode::Deterministic);
            header.set_mtime(0);
            return Ok(header);
        }
        header.set_metadata(what);
        let mut finer: Vec<(String, Vec<u8>)> = self.dotted_path_record("path", shown).into_iter().collect();
        if what.mtime_nsec() != 0 && what.mtime() >= 0 {
            finer.push(("mtime".to_owned(), format!("{}.{:09}", what.mtime(), what.mtime_nsec()).into_bytes()));
        }
        let attributes = open.map_or(Ok(Vec::new()), attributes::read)?;
        finer.extend(attributes.into_iter().filter_map(|(name, value)| Some((format!("{XATTR_PREFIX}{}", name.to_str()?), value))));
        if !finer.is_empty() {
            self.tar.append_pax_extensions(finer.iter().map(|(key, value)| (key.as_str(), value.as_slice())))?;
        }
        Ok(header)
    }
}

/// Returns the offset and length of each data extent of a file. The last extent ends at the end of
/// the file.
///
/// # Errors
/// Fails on an I/O error.
pub fn data_extents(file: &File, what: &Metadata) -> io::Result<Vec<(u64, u64)>> {
    let (size, mut parts, mut from) = (what.len(), Vec::new(), 0);
    // Pseudo files, such as those in sysfs, appear sparse but do not support `SEEK_HOLE`.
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

/// Stores the sparse map in the header. Returns extension blocks for the extents that do not fit in
/// the header. The caller must write those blocks before the content.
fn write_sparse_map(parts: &[(u64, u64)], header: &mut Header, size: u64) -> Vec<u8> {
    let (true, Some(gnu)) = (parts != [(0, size)], header.as_gnu_mut()) else { return Vec::new() };
    gnu.set_real_size(size);
    gnu.set_is_extended(parts.len() > HEADER_SPARSE_SLOTS);
    for (place, (begin, length)) in gnu.sparse.iter_mut().zip(parts) {
        place.set_offset(*begin);
        place.set_length(*length);
    }
    header.set_entry_type(EntryType::GNUSparse);
    header.set_size(parts.iter().map(|(_, length)| length).sum());
    let (mut map, mut rest) = (Vec::new(), parts.iter().skip(HEADER_SPARSE_SLOTS).peekable());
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
