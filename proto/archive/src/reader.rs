//! A streaming reader for GNU and POSIX tar archives, including extended attributes and sparse
//! files. All sizes in the archive are untrusted, and memory use is bounded. The caller decides
//! where entries are written.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use rustix::fs::Timespec;
use tar::{EntryType, GnuExtSparseHeader, GnuSparseHeader, Header};

use crate::attributes::is_preserved;
use crate::{FileMetadata, XATTR_PREFIX};

/// The tar block size.
const BLOCK_BYTES: usize = 512;
/// The maximum size of a long name or a PAX header.
const MAX_EXTENSION_BYTES: u64 = 1 << 20;
/// The maximum number of extents in a sparse file.
const MAX_SPARSE_EXTENTS: usize = 1 << 20;
/// The largest size that fits in the octal field of a tar header.
const OCTAL_MAX: u64 = 0o77_777_777_777;
/// The size of one read of file content.
const CHUNK_BYTES: usize = 256 << 10;

/// Reads a tar archive one entry at a time. As a [`Read`], it returns the stored content of the
/// current entry, which ends early if the archive is truncated.
pub struct Reader<R> {
    tar: R,
    /// The unread content of the current entry, and the padding after it.
    rest: u64,
    padding: u64,
    chunk: Vec<u8>,
    /// Whether only zeros may follow the last entry.
    pub(crate) is_strict: bool,
    is_image: bool,
}

/// An entry of a tar archive. Its paths are not validated.
pub struct Entry {
    /// The type.
    pub kind: EntryType,
    /// The path.
    pub path: PathBuf,
    /// The link target.
    pub link: PathBuf,
    /// The offset and length of each data extent.
    pub parts: Vec<(u64, u64)>,
    /// The size of the file, including holes.
    pub size: u64,
    header: Header,
    before: HeaderExtensions,
}

/// Values from extension headers. These headers precede an entry, and hold values that do not fit
/// in the entry's own header.
#[derive(Default)]
struct HeaderExtensions {
    path: Option<Vec<u8>>,
    link: Option<Vec<u8>>,
    /// PAX records as key-value pairs.
    facts: Vec<(Vec<u8>, Vec<u8>)>,
}

impl HeaderExtensions {
    fn fact(&self, key: &str) -> Option<&[u8]> {
        self.facts.iter().rfind(|(known, _)| known == key.as_bytes()).map(|(_, value)| value.as_slice())
    }

    fn number(&self, key: &str) -> Option<u64> {
        std::str::from_utf8(self.fact(key)?).ok()?.parse().ok()
    }
}

impl Entry {
    /// Parses the metadata. Entries that create no file, such as whiteouts, need not have any.
    pub fn metadata(&self) -> io::Result<FileMetadata> {
        let Self { header, before, .. } = self;
        let owner = |key: &str, known: io::Result<u64>| {
            let id = before.number(key).or(known.ok()).and_then(|id| u32::try_from(id).ok());
            // Reject `u32::MAX`, because `chown` interprets it as "do not change".
            id.filter(|id| *id != u32::MAX).ok_or_else(|| invalid_archive("a user or group ID is not in the valid 32-bit range"))
        };
        let attributes = before.facts.iter().filter_map(|(key, value)| {
            let name = key.strip_prefix(XATTR_PREFIX.as_bytes()).filter(|name| is_preserved(name))?;
            Some((OsString::from_vec(name.to_vec()), value.clone()))
        });
        let seconds = Timespec { tv_sec: header.mtime().unwrap_or_default().cast_signed(), tv_nsec: 0 };
        Ok(FileMetadata {
            owner: Some((owner("uid", header.uid())?, owner("gid", header.gid())?)),
            mode: header.mode().map_err(|_| invalid_archive("invalid file mode"))? & 0o7777,
            time: before.fact("mtime").and_then(parse_pax_time).or(Some(seconds)),
            attributes: attributes.collect(),
        })
    }
}

impl<R: Read> Read for Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.tar.by_ref().take(self.rest).read(buffer)?;
        self.rest -= count as u64;
        Ok(count)
    }
}

fn invalid_archive(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("invalid tar archive: {what}"))
}

impl<R: Read> Reader<R> {
    pub(crate) fn new(tar: R) -> Self {
        Self { tar, rest: 0, padding: 0, chunk: vec![0; CHUNK_BYTES], is_strict: false, is_image: false }
    }

    /// Reads a layer or an image archive. The end marker is optional, times are whole seconds, and
    /// headers that a scanner of images could read differently are rejected (CVE-2025-62518).
    pub fn for_image(tar: R) -> Self {
        Self { is_image: true, ..Self::new(tar) }
    }

    /// Returns the first entry. An empty archive is an error.
    pub(crate) fn first(&mut self) -> io::Result<Entry> {
        self.next_entry()?.ok_or_else(|| io::Error::new(io::ErrorKind::UnexpectedEof, "the archive is empty"))
    }

    /// Reads one header and returns whether it is valid.
    pub(crate) fn has_valid_header(&mut self) -> bool {
        self.header().is_ok_and(|header| header.is_some())
    }

    /// Returns the next entry, or `None` at the end. Unread content of the previous entry is
    /// skipped.
    pub fn next_entry(&mut self) -> io::Result<Option<Entry>> {
        let mut before = HeaderExtensions::default();
        loop {
            self.skip()?;
            let Some(header) = self.header()? else { return Ok(None) };
            let size = header.entry_size().map_err(|_| invalid_archive("invalid entry size"))?;
            match header.entry_type() {
                EntryType::GNULongName => before.path = Some(self.read_extension(size)?),
                EntryType::GNULongLink => before.link = Some(self.read_extension(size)?),
                EntryType::XHeader => before.facts = parse_pax_records(&self.read_extension(size)?)?,
                EntryType::XGlobalHeader => {
                    let text = self.read_extension(size)?;
                    // Parsers disagree on whether global names and sizes apply to later entries.
                    let is_ambiguous = |(key, _): &(Vec<u8>, _)| matches!(key.as_slice(), b"path" | b"linkpath" | b"size");
                    if self.is_image && parse_pax_records(&text)?.iter().any(is_ambiguous) {
                        return Err(invalid_archive("a global header sets a path or a size"));
                    }
                }
                kind => return self.entry(kind, header, size, before).map(Some),
            }
        }
    }

    /// Drains the input after the last entry, so that the sender does not get a broken pipe.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        loop {
            self.chunk.clear();
            if self.tar.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut self.chunk)? == 0 {
                return Ok(());
            }
            if self.is_strict && self.chunk.iter().any(|byte| *byte != 0) {
                return Err(invalid_archive("data follows its end marker, so it is damaged or consists of several archives"));
            }
        }
    }

    /// Writes the content of the current entry to `file`, preserving holes.
    pub(crate) fn content(&mut self, entry: &Entry, file: &File) -> io::Result<()> {
        let mut end = 0;
        for (mut begin, mut left) in entry.parts.iter().copied() {
            while left > 0 {
                let wanted = CHUNK_BYTES.min(usize::try_from(left).unwrap_or(CHUNK_BYTES));
                self.tar.read_exact(&mut self.chunk[..wanted])?;
                self.rest -= wanted as u64;
                file.write_all_at(&self.chunk[..wanted], begin)?;
                (begin, left) = (begin + wanted as u64, left - wanted as u64);
                end = begin;
            }
        }
        if end < entry.size { file.set_len(entry.size) } else { Ok(()) }
    }

    fn entry(&mut self, kind: EntryType, header: Header, size: u64, mut before: HeaderExtensions) -> io::Result<Entry> {
        if before.facts.iter().any(|(key, _)| key.starts_with(b"GNU.sparse.")) {
            return Err(invalid_archive("POSIX sparse files are not supported; create the archive with `tar --format=gnu`"));
        }
        let stored = before.number("size").unwrap_or(size);
        if self.is_image {
            if stored != size && stored <= OCTAL_MAX {
                let name = String::from_utf8_lossy(&header.path_bytes()).into_owned();
                return Err(invalid_archive(&format!("{name:?} has two sizes: {size} in its header, {stored} in its extended header")));
            }
            // As in Docker, a GNU long name takes precedence over a PAX record.
            let (has_path, has_link) = (before.path.is_some(), before.link.is_some());
            before.facts.retain(|(key, _)| !(key == b"mtime" || (has_path && key == b"path") || (has_link && key == b"linkpath")));
        }
        let has_content = matches!(kind, EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse);
        let stored = if has_content { stored } else { 0 };
        let (parts, real) = if kind == EntryType::GNUSparse { self.read_sparse_map(&header, stored)? } else { (vec![(0, stored)], stored) };
        self.begin_content(stored)?;
        let name = |fact: Option<&[u8]>, long: &Option<Vec<u8>>, short: &[u8]| {
            PathBuf::from(OsString::from_vec(fact.or(long.as_deref()).unwrap_or(short).to_vec()))
        };
        let path = name(before.fact("path"), &before.path, &header.path_bytes());
        let link = name(before.fact("linkpath"), &before.link, &header.link_name_bytes().unwrap_or_default());
        // Pre-POSIX archives mark a directory only by a trailing slash. In an image, only their
        // headers may do so.
        let may_be_old = !self.is_image || (header.as_ustar().is_none() && header.as_gnu().is_none());
        let is_directory = may_be_old && kind == EntryType::Regular && path.as_os_str().as_encoded_bytes().ends_with(b"/");
        Ok(Entry { kind: if is_directory { EntryType::Directory } else { kind }, path, link, parts, size: real, header, before })
    }

    fn begin_content(&mut self, size: u64) -> io::Result<()> {
        let padded = size.checked_next_multiple_of(BLOCK_BYTES as u64).ok_or_else(|| invalid_archive("entry size is too large"))?;
        (self.rest, self.padding) = (size, padded - size);
        Ok(())
    }

    /// Returns the extents of a sparse file and its total size.
    fn read_sparse_map(&mut self, header: &Header, stored: u64) -> io::Result<(Vec<(u64, u64)>, u64)> {
        let gnu = header.as_gnu().ok_or_else(|| invalid_archive("a sparse file has no map"))?;
        let (size, mut parts) = (gnu.real_size()?, Vec::new());
        append_extents(&gnu.sparse, &mut parts)?;
        let mut goes_on = gnu.is_extended();
        while goes_on {
            let mut more = GnuExtSparseHeader::new();
            self.tar.read_exact(more.as_mut_bytes())?;
            append_extents(more.sparse(), &mut parts)?;
            goes_on = more.is_extended();
        }
        let mut end = 0;
        for (begin, length) in &parts {
            let next = begin.checked_add(*length).filter(|next| *begin >= end && *next <= size);
            end = next.ok_or_else(|| invalid_archive("the extents of a sparse file overlap or exceed its size"))?;
        }
        let is_whole = parts.iter().map(|(_, length)| length).sum::<u64>() == stored;
        if is_whole { Ok((parts, size)) } else { Err(invalid_archive("the size of a sparse file does not match its extents")) }
    }

    fn skip(&mut self) -> io::Result<()> {
        let unread = std::mem::take(&mut self.rest) + std::mem::take(&mut self.padding);
        let is_whole = io::copy(&mut self.tar.by_ref().take(unread), &mut io::sink())? == unread;
        if is_whole { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    /// Reads a header. Returns `None` at the end-of-archive marker, and an error if the input ends
    /// without one that is required.
    fn header(&mut self) -> io::Result<Option<Header>> {
        let mut header = Header::new_old();
        let mut filled = 0;
        while filled < BLOCK_BYTES {
            match self.tar.read(&mut header.as_mut_bytes()[filled..])? {
                0 if filled == 0 && self.is_image => return Ok(None),
                0 => return Err(invalid_archive("unexpected end of file")),
                count => filled += count,
            }
        }
        let bytes = header.as_bytes();
        if bytes.iter().all(|byte| *byte == 0) {
            return Ok(None);
        }
        // The checksum is computed with its own field filled with spaces.
        let sum: u32 = bytes.iter().enumerate().map(|(at, byte)| if (148..156).contains(&at) { 32 } else { u32::from(*byte) }).sum();
        if header.cksum().is_ok_and(|told| told == sum) { Ok(Some(header)) } else { Err(invalid_archive("header checksum mismatch")) }
    }

    /// Reads the body of an extension header, without a trailing NUL.
    fn read_extension(&mut self, size: u64) -> io::Result<Vec<u8>> {
        if size > MAX_EXTENSION_BYTES {
            return Err(invalid_archive("the headers of one entry are too long"));
        }
        let mut words = Vec::new();
        self.begin_content(size)?;
        self.read_to_end(&mut words)?;
        if words.last() == Some(&0) {
            words.pop();
        }
        Ok(words)
    }
}

fn append_extents(places: &[GnuSparseHeader], parts: &mut Vec<(u64, u64)>) -> io::Result<()> {
    for place in places.iter().filter(|place| !place.is_empty()) {
        parts.push((place.offset()?, place.length()?));
    }
    if parts.len() > MAX_SPARSE_EXTENTS { Err(invalid_archive("a sparse file has too many extents")) } else { Ok(()) }
}

/// Parses PAX records of the form `LENGTH KEY=VALUE\n`. Values may contain newlines.
fn parse_pax_records(mut words: &[u8]) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut facts = Vec::new();
    while !words.is_empty() {
        let fact = || {
            let blank = words.iter().position(|byte| *byte == b' ')?;
            let length: usize = std::str::from_utf8(&words[..blank]).ok()?.parse().ok()?;
            let (fact, rest) = (words.get(blank + 1..length)?.strip_suffix(b"\n")?, words.get(length..)?);
            let equals = fact.iter().position(|byte| *byte == b'=')?;
            Some(((fact[..equals].to_vec(), fact[equals + 1..].to_vec()), rest))
        };
        let (fact, rest) = fact().ok_or_else(|| invalid_archive("malformed PAX extension header"))?;
        facts.push(fact);
        words = rest;
    }
    Ok(facts)
}

/// Parses a PAX timestamp of the form `SECONDS.FRACTION`.
fn parse_pax_time(text: &[u8]) -> Option<Timespec> {
    let text = std::str::from_utf8(text).ok()?;
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits: String = fraction.chars().chain("000000000".chars()).take(9).collect();
    Some(Timespec { tv_sec: seconds.parse().ok()?, tv_nsec: if seconds.starts_with('-') { 0 } else { digits.parse().ok()? } })
}
