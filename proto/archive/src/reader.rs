//! Reads a tar, entry by entry: those of GNU tar and POSIX, with the attributes and holes of files. It trusts no number in it, and never reads more into
//! memory than a name takes. Where an entry goes is for [`mod@super::unpack`].

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use rustix::fs::Timespec;
use tar::{EntryType, GnuExtSparseHeader, GnuSparseHeader, Header};

use crate::ATTRIBUTE;
use crate::attributes::{Attributes, is_kept};

/// What all of a tar is cut into.
const BLOCK: usize = 512;
/// Longest name, or words about an entry, in bytes.
const WORDS: u64 = 1 << 20;
/// Most parts of a sparse file.
const PARTS: usize = 1 << 20;
/// Bytes of a file that are read at once.
const CHUNK: usize = 256 << 10;

/// See the module.
pub(crate) struct Reader<R> {
    tar: R,
    /// Bytes that are left of the present entry, with what fills its last block.
    rest: u64,
    chunk: Vec<u8>,
}

/// What a tar says of a file.
pub(crate) struct Entry {
    pub(crate) kind: EntryType,
    pub(crate) path: PathBuf,
    /// Where a link leads.
    pub(crate) link: PathBuf,
    pub(crate) dress: Dress,
    /// What its file has between holes: where each part begins, and its length.
    parts: Vec<(u64, u64)>,
    /// Of its file, holes too.
    pub(crate) size: u64,
}

/// What a file has beside its content. Without an owner it is of who unpacks, without a time as old as its unpacking.
#[derive(Clone)]
pub(crate) struct Dress {
    pub(crate) owner: Option<(u32, u32)>,
    pub(crate) mode: u32,
    pub(crate) time: Option<Timespec>,
    pub(crate) attributes: Attributes,
}

/// What goes before an entry, because its header has no room for it.
#[derive(Default)]
struct Before {
    path: Option<Vec<u8>>,
    link: Option<Vec<u8>>,
    /// By POSIX: single facts by their keys.
    facts: Vec<(Vec<u8>, Vec<u8>)>,
}

fn broken(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("this is no tar that can be read: {what}"))
}

impl<R: Read> Reader<R> {
    pub(crate) fn new(tar: R) -> Self {
        Self { tar, rest: 0, chunk: vec![0; CHUNK] }
    }

    /// The first entry: an archive without one is none.
    pub(crate) fn first(&mut self) -> io::Result<Entry> {
        self.next()?.ok_or_else(|| io::Error::new(io::ErrorKind::UnexpectedEof, "the archive is empty"))
    }

    /// Whether a header comes that is whole.
    pub(crate) fn is_begun(&mut self) -> bool {
        self.header().is_ok_and(|header| header.is_some())
    }

    /// The next entry; none at the end. What was not read of the last one is skipped.
    pub(crate) fn next(&mut self) -> io::Result<Option<Entry>> {
        let mut before = Before::default();
        loop {
            self.skip()?;
            let Some(header) = self.header()? else { return Ok(None) };
            let size = header.entry_size().map_err(|_| broken("a size is none"))?;
            match header.entry_type() {
                EntryType::GNULongName => before.path = Some(self.words(size)?),
                EntryType::GNULongLink => before.link = Some(self.words(size)?),
                EntryType::XHeader => before.facts = facts(&self.words(size)?)?,
                EntryType::XGlobalHeader => drop(self.words(size)?),
                kind => return self.entry(kind, &header, size, before).map(Some),
            }
        }
    }

    /// Reads what follows the last entry: whoever sends it must not find the way closed.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        io::copy(&mut self.tar, &mut io::sink()).map(drop)
    }

    /// Writes the content of the present entry, which is a file, with its holes.
    pub(crate) fn content(&mut self, entry: &Entry, file: &File) -> io::Result<()> {
        let mut end = 0;
        for (mut begin, mut left) in entry.parts.iter().copied() {
            while left > 0 {
                let wanted = CHUNK.min(usize::try_from(left).unwrap_or(CHUNK));
                self.tar.read_exact(&mut self.chunk[..wanted])?;
                self.rest -= wanted as u64;
                file.write_all_at(&self.chunk[..wanted], begin)?;
                (begin, left) = (begin + wanted as u64, left - wanted as u64);
                end = begin;
            }
        }
        if end < entry.size { file.set_len(entry.size) } else { Ok(()) }
    }

    fn entry(&mut self, kind: EntryType, header: &Header, size: u64, before: Before) -> io::Result<Entry> {
        let fact = |key: &str| before.facts.iter().rfind(|(known, _)| known == key.as_bytes()).map(|(_, value)| value.as_slice());
        if before.facts.iter().any(|(key, _)| key.starts_with(b"GNU.sparse.")) {
            return Err(broken("it has sparse files of the POSIX form; write it with `tar --format=gnu`"));
        }
        let number = |key: &str| fact(key).and_then(|value| std::str::from_utf8(value).ok()?.parse::<u64>().ok());
        let stored = number("size").unwrap_or(size);
        let has_content = matches!(kind, EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse);
        let stored = if has_content { stored } else { 0 };
        let (parts, real) = if kind == EntryType::GNUSparse { self.parts(header, stored)? } else { (vec![(0, stored)], stored) };
        self.rest = stored.checked_next_multiple_of(BLOCK as u64).ok_or_else(|| broken("a size is too large"))?;
        let owner = |key: &str, known: io::Result<u64>| {
            let id = number(key).or(known.ok()).and_then(|id| u32::try_from(id).ok());
            // The highest means "as it was" to the kernel.
            id.filter(|id| *id != u32::MAX).ok_or_else(|| broken("an owner is none"))
        };
        let attributes = before.facts.iter().filter_map(|(key, value)| {
            let name = key.strip_prefix(ATTRIBUTE.as_bytes()).filter(|name| is_kept(name))?;
            Some((OsString::from_vec(name.to_vec()), value.clone()))
        });
        let dress = Dress {
            owner: Some((owner("uid", header.uid())?, owner("gid", header.gid())?)),
            mode: header.mode().map_err(|_| broken("a mode is none"))? & 0o7777,
            time: fact("mtime").and_then(time).or(Some(Timespec { tv_sec: header.mtime().unwrap_or_default().cast_signed(), tv_nsec: 0 })),
            attributes: attributes.collect(),
        };
        let name = |fact: Option<&[u8]>, long: &Option<Vec<u8>>, short: &[u8]| {
            PathBuf::from(OsString::from_vec(fact.or(long.as_deref()).unwrap_or(short).to_vec()))
        };
        let path = name(fact("path"), &before.path, &header.path_bytes());
        let link = name(fact("linkpath"), &before.link, &header.link_name_bytes().unwrap_or_default());
        // Archives from before POSIX mark a folder by its name alone.
        let is_folder = kind == EntryType::Regular && path.as_os_str().as_encoded_bytes().ends_with(b"/");
        Ok(Entry { kind: if is_folder { EntryType::Directory } else { kind }, path, link, dress, parts, size: real })
    }

    /// The parts of a sparse file, and its whole size.
    fn parts(&mut self, header: &Header, stored: u64) -> io::Result<(Vec<(u64, u64)>, u64)> {
        let gnu = header.as_gnu().ok_or_else(|| broken("a sparse file has no map"))?;
        let (size, mut parts) = (gnu.real_size()?, Vec::new());
        take_parts(&gnu.sparse, &mut parts)?;
        let mut goes_on = gnu.is_extended();
        while goes_on {
            let mut more = GnuExtSparseHeader::new();
            self.tar.read_exact(more.as_mut_bytes())?;
            take_parts(more.sparse(), &mut parts)?;
            goes_on = more.is_extended();
        }
        let mut end = 0;
        for (begin, length) in &parts {
            let next = begin.checked_add(*length).filter(|next| *begin >= end && *next <= size);
            end = next.ok_or_else(|| broken("the parts of a sparse file overlap"))?;
        }
        let is_whole = parts.iter().map(|(_, length)| length).sum::<u64>() == stored;
        if is_whole { Ok((parts, size)) } else { Err(broken("a sparse file has another size than its parts")) }
    }

    fn skip(&mut self) -> io::Result<()> {
        let skipped = io::copy(&mut self.tar.by_ref().take(self.rest), &mut io::sink())?;
        let is_whole = skipped == std::mem::take(&mut self.rest);
        if is_whole { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    /// None where only zeros follow. An archive that just ends was cut off.
    fn header(&mut self) -> io::Result<Option<Header>> {
        let mut header = Header::new_old();
        let mut filled = 0;
        while filled < BLOCK {
            match self.tar.read(&mut header.as_mut_bytes()[filled..])? {
                0 => return Err(broken("it ends too soon")),
                count => filled += count,
            }
        }
        let bytes = header.as_bytes();
        if bytes.iter().all(|byte| *byte == 0) {
            return Ok(None);
        }
        // The sum is made as if its own place had blanks.
        let sum: u32 = bytes.iter().enumerate().map(|(at, byte)| if (148..156).contains(&at) { 32 } else { u32::from(*byte) }).sum();
        if header.cksum().is_ok_and(|told| told == sum) { Ok(Some(header)) } else { Err(broken("a checksum is wrong")) }
    }

    /// What goes before an entry, to its end or the first zero.
    fn words(&mut self, size: u64) -> io::Result<Vec<u8>> {
        if size > WORDS {
            return Err(broken("a name is too long"));
        }
        let mut words = Vec::new();
        self.rest = size.next_multiple_of(BLOCK as u64);
        self.rest -= self.tar.by_ref().take(size).read_to_end(&mut words)? as u64;
        if words.last() == Some(&0) {
            words.pop();
        }
        Ok(words)
    }
}

fn take_parts(places: &[GnuSparseHeader], parts: &mut Vec<(u64, u64)>) -> io::Result<()> {
    for place in places.iter().filter(|place| !place.is_empty()) {
        parts.push((place.offset()?, place.length()?));
    }
    if parts.len() > PARTS { Err(broken("a sparse file has too many parts")) } else { Ok(()) }
}

/// `LENGTH KEY=VALUE` and a line end, again and again. Values may have line ends too.
fn facts(mut words: &[u8]) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut facts = Vec::new();
    while !words.is_empty() {
        let fact = || {
            let blank = words.iter().position(|byte| *byte == b' ')?;
            let length: usize = std::str::from_utf8(&words[..blank]).ok()?.parse().ok()?;
            let (fact, rest) = (words.get(blank + 1..length.checked_sub(1)?)?, words.get(length..)?);
            let equals = fact.iter().position(|byte| *byte == b'=')?;
            Some(((fact[..equals].to_vec(), fact[equals + 1..].to_vec()), rest))
        };
        let (fact, rest) = fact().ok_or_else(|| broken("what it says of a file is damaged"))?;
        facts.push(fact);
        words = rest;
    }
    Ok(facts)
}

/// `SECONDS.FRACTION`.
fn time(text: &[u8]) -> Option<Timespec> {
    let text = std::str::from_utf8(text).ok()?;
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits: String = fraction.chars().chain("000000000".chars()).take(9).collect();
    Some(Timespec { tv_sec: seconds.parse().ok()?, tv_nsec: if seconds.starts_with('-') { 0 } else { digits.parse().ok()? } })
}
