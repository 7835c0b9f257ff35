//! Reads the metadata of a tar entry, and rejects headers that two parsers could interpret
//! differently.

use std::ffi::OsString;
use std::io::{self, Read};
use std::os::unix::ffi::OsStringExt;

use cluster_archive::{FileMetadata, attributes::is_preserved};
use rustix::fs::Timespec;
use tar::EntryType;

use super::name::sanitize;
use super::pax::{self, Extensions};
use super::{UnpackError, read_error};

/// The largest size that fits in the octal field of a tar header.
const OCTAL_MAX: u64 = 0o77_777_777_777;

/// Rejects conflicting sizes, which would let two parsers read different archives from one file
/// (CVE-2025-62518).
pub(super) fn check_consistency<R: Read>(entry: &tar::Entry<'_, R>, extensions: &Extensions, raw: &[u8]) -> Result<(), UnpackError> {
    let effective = entry.size();
    let header = entry.header().entry_size().map_err(read_error)?;
    let sparse = entry.header().entry_type() == EntryType::GNUSparse;
    if !sparse && header != effective && effective <= OCTAL_MAX {
        return Err(UnpackError::Invalid(format!(
            "{} has two sizes: {header} in its header, {effective} in its extended header",
            sanitize(raw)
        )));
    }
    // Also compare with the size record that we parsed ourselves, because the tar crate misses a
    // size record that follows a value containing a newline.
    if let Some(stated) = extensions.number(b"size").filter(|stated| !sparse && *stated != effective) {
        return Err(UnpackError::Invalid(format!(
            "{} has two sizes: {header} in its header, {stated} in its extended header",
            sanitize(raw)
        )));
    }
    if extensions.records.iter().any(|(key, _)| key.starts_with(b"GNU.sparse.")) {
        return Err(UnpackError::Invalid(format!("{} is a sparse file in PAX format, which is not supported", sanitize(raw))));
    }
    Ok(())
}

/// Validates a global header. It may contain a comment but no names or sizes, because parsers
/// disagree on whether those apply to later entries.
pub(super) fn global_header<R: Read>(entry: &mut tar::Entry<'_, R>) -> Result<(), UnpackError> {
    let mut text = Vec::new();
    entry.take(crate::limits::MAX_ENTRY_HEADER_BYTES).read_to_end(&mut text).map_err(read_error)?;
    match pax::records(&text)?.iter().find(|(key, _)| matches!(key.as_slice(), b"path" | b"linkpath" | b"size")) {
        Some((key, _)) => Err(UnpackError::Invalid(format!("a global header sets {}", sanitize(key)))),
        None => Ok(()),
    }
}

pub(super) fn metadata(header: &tar::Header, extensions: &Extensions, raw: &[u8]) -> Result<FileMetadata, UnpackError> {
    let id = |key: &[u8], id: io::Result<u64>| {
        let id = extensions.number(key).map_or(id, Ok).map_err(read_error)?;
        // Reject `u32::MAX`, because `chown` treats that ID as "leave unchanged" (similar to
        // CVE-2024-40635).
        let id = u32::try_from(id).ok().filter(|id| *id != u32::MAX);
        id.ok_or_else(|| UnpackError::Invalid(format!("{} has a UID or GID outside the valid 32-bit range", sanitize(raw))))
    };
    let (uid, gid) = (id(b"uid", header.uid())?, id(b"gid", header.gid())?);
    let mode = header.mode().map_err(read_error)? & 0o7777;
    let mtime = header.mtime().ok().and_then(|seconds| i64::try_from(seconds).ok()).unwrap_or(0);
    Ok(FileMetadata {
        owner: Some((uid, gid)),
        mode,
        time: Some(Timespec { tv_sec: mtime, tv_nsec: 0 }),
        attributes: attributes(extensions),
    })
}

fn attributes(extensions: &Extensions) -> Vec<(OsString, Vec<u8>)> {
    let all = extensions.records.iter().filter_map(|(key, value)| Some((key.strip_prefix(b"SCHILY.xattr.")?, value)));
    all.filter(|(name, _)| is_preserved(name)).map(|(name, value)| (OsString::from_vec(name.to_vec()), value.clone())).collect()
}

pub(super) fn link_target(header: &tar::Header, extensions: &Extensions, raw: &[u8]) -> Result<Vec<u8>, UnpackError> {
    let target = extensions.link(header);
    if target.is_empty() || target.len() > crate::limits::MAX_PATH_BYTES || target.contains(&0) {
        return Err(UnpackError::Invalid(format!("the link {} has an invalid target", sanitize(raw))));
    }
    Ok(target)
}
