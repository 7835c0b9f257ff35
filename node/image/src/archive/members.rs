//! Extracts the members of an image archive to temporary files with generated names. A name from
//! the archive is never used as a path.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use cluster_archive::{Entry, Reader};
use cluster_oci::Digest;
use sha2::{Digest as _, Sha256};
use tar::EntryType;

use crate::TempTree;
use crate::compression;
use crate::error::ImageError;
use crate::limited_reader::LimitedReader;
use crate::limits::{MAX_ARCHIVE_BYTES, MAX_ARCHIVE_ENTRIES, MAX_ARCHIVE_LINKS};
use crate::store::Disk;

/// The members of an archive, by name.
pub(super) struct Members {
    named: BTreeMap<String, Member>,
    directory: TempTree,
}

enum Member {
    File(StagedFile),
    /// The link target, relative to the root of the archive.
    Link(String),
}

/// The extracted content of a member.
#[derive(Debug, Clone)]
pub(super) struct StagedFile {
    pub(super) path: PathBuf,
    pub(super) digest: Digest,
    pub(super) size: u64,
}

impl Members {
    /// Reads a whole archive.
    pub(super) fn read(reader: impl Read, disk: &Disk) -> Result<Self, ImageError> {
        let mut members = Self { named: BTreeMap::new(), directory: disk.temp_dir()? };
        let tape = LimitedReader::new(compression::open(reader).map_err(read_error)?, MAX_ARCHIVE_BYTES);
        let mut tar = Reader::for_image(tape);
        for count in 0.. {
            let Some(entry) = tar.next_entry().map_err(read_error)? else { break };
            if count >= MAX_ARCHIVE_ENTRIES {
                return Err(ImageError::Archive(format!("it has more than {MAX_ARCHIVE_ENTRIES} members")));
            }
            members.add(&entry, &mut tar, count)?;
        }
        if members.named.is_empty() {
            return Err(ImageError::Archive("it is empty or not a tar archive".to_owned()));
        }
        Ok(members)
    }

    fn add(&mut self, entry: &Entry, content: &mut impl Read, count: u64) -> Result<(), ImageError> {
        let (name, kind) = (entry.path.to_string_lossy(), entry.kind);
        if kind == EntryType::Directory {
            return Ok(());
        }
        let (directory, own) = normalize_path("", &name).ok_or_else(|| invalid_member(&name, "has a path outside the archive"))?;
        let member = match kind {
            EntryType::Regular | EntryType::Continuous => {
                Member::File(stage(content, entry.size, &self.directory.path().join(count.to_string()), &name)?)
            }
            EntryType::Symlink | EntryType::Link => {
                let target = entry.link.to_string_lossy();
                let base = if kind == EntryType::Link { "" } else { &directory };
                let (_, target) =
                    normalize_path(base, &target).ok_or_else(|| invalid_member(&name, "links to a path outside the archive"))?;
                Member::Link(target)
            }
            _ => return Err(invalid_member(&name, "is not a file, directory or link")),
        };
        if let Member::File(new) = &member
            && let Some(Member::File(old)) = self.named.get(&own)
            && old.digest != new.digest
        {
            return Err(invalid_member(&name, "appears twice with different content"));
        }
        self.named.insert(own, member);
        Ok(())
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.named.contains_key(name)
    }

    /// Returns the content of a member, following links.
    pub(super) fn get(&self, name: &str) -> Result<&StagedFile, ImageError> {
        let (_, mut at) = normalize_path("", name).ok_or_else(|| invalid_member(name, "is referenced but is outside the archive"))?;
        for _ in 0..MAX_ARCHIVE_LINKS {
            match self.named.get(&at) {
                Some(Member::File(staged)) => return Ok(staged),
                Some(Member::Link(target)) => at.clone_from(target),
                None => return Err(invalid_member(name, "is referenced but missing")),
            }
        }
        Err(invalid_member(name, "has too many levels of links"))
    }

    /// Reads a member of at most `limit` bytes into memory.
    pub(super) fn bytes(&self, name: &str, limit: u64) -> Result<Vec<u8>, ImageError> {
        let staged = self.get(name)?;
        if staged.size > limit {
            return Err(invalid_member(name, &format!("is larger than {limit} bytes")));
        }
        std::fs::read(&staged.path).map_err(|error| ImageError::io("failed to read a member of the archive", error))
    }

    /// Returns a blob of an OCI layout after verifying its digest and size.
    pub(super) fn blob(&self, digest: &Digest, size: u64) -> Result<&StagedFile, ImageError> {
        let name = format!("blobs/sha256/{}", digest.hex());
        let staged = self.get(&name)?;
        if staged.digest != *digest {
            return Err(ImageError::Digest { what: name, expected: digest.to_string(), found: staged.digest.to_string() });
        }
        if staged.size != size {
            return Err(invalid_member(&name, &format!("has {} bytes, expected {size}", staged.size)));
        }
        Ok(staged)
    }
}

/// Writes a member to a file and hashes it.
fn stage(content: &mut impl Read, expected: u64, path: &Path, name: &str) -> Result<StagedFile, ImageError> {
    let disk = |error| ImageError::io("failed to write a member of the archive to the image store", error);
    let mut file = File::create_new(path).map_err(disk)?;
    let (mut hash, mut size, mut buffer) = (Sha256::new(), 0, vec![0; 128 << 10]);
    loop {
        let n = match content.read(&mut buffer) {
            Ok(0) => break,
            Ok(n) => n,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(read_error(error)),
        };
        let bytes = buffer.get(..n).unwrap_or_default();
        hash.update(bytes);
        file.write_all(bytes).map_err(disk)?;
        size += n as u64;
    }
    if size != expected {
        return Err(invalid_member(name, &format!("is truncated: got {size} of {expected} bytes")));
    }
    Ok(StagedFile { path: path.to_owned(), digest: Digest::from_sha256(hash), size })
}

/// Resolves `path` against `base` within the archive. Returns its directory and full name, or
/// `None` if it points outside the archive.
fn normalize_path(base: &str, path: &str) -> Option<(String, String)> {
    if path.starts_with('/') {
        return None;
    }
    let mut parts: Vec<&str> = Vec::new();
    for part in base.split('/').chain(path.split('/')) {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()?),
            part => parts.push(part),
        }
    }
    let (_, directory) = parts.split_last()?;
    Some((directory.join("/"), parts.join("/")))
}

fn invalid_member(name: &str, reason: &str) -> ImageError {
    let name: String = name.chars().take(200).collect();
    ImageError::Archive(format!("member `{}` {reason}", name.escape_debug()))
}

fn read_error(error: io::Error) -> ImageError {
    ImageError::Archive(format!("the data cannot be read: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn links_are_followed_inside_the_archive_only() {
        assert_eq!(normalize_path("a/b", "../c.tar"), Some(("a".into(), "a/c.tar".into())));
        assert_eq!(normalize_path("", "./x"), Some((String::new(), "x".into())));
        assert_eq!(normalize_path("a", "../../x"), None);
        assert_eq!(normalize_path("", "/etc/passwd"), None);
        assert_eq!(normalize_path("", "."), None);
    }

    proptest! {
        #[test]
        fn no_normalized_path_escapes_the_archive(base in "[a./]{0,8}", path in "[a./]{0,12}") {
            if let Some((_, full)) = normalize_path(&base, &path) {
                prop_assert!(!full.starts_with('/') && full.split('/').all(|part| !matches!(part, "" | "." | "..")));
            }
        }
    }
}
