//! Extracts archives for `ADD`. They are detected by content and may use any common compression.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::fd::OwnedFd;

use cluster_archive as archive;
use cluster_image::uncompressed;
use cluster_paths::descriptor_path;
use rustix::fs::{FileType, Stat};

use crate::quota::write_quota;
use crate::rooted_dir::Owner;

/// The maximum number of bytes read to detect a tar archive.
const MAX_PROBE_BYTES: u64 = 1 << 20;

/// Returns whether a file is a tar archive, compressed or not.
pub(super) fn is_tar_archive(file: &OwnedFd, what: &Stat) -> bool {
    let is_tar = || Ok::<_, io::Error>(archive::is_archive(uncompressed(File::open(descriptor_path(file))?)?.take(MAX_PROBE_BYTES)));
    FileType::from_raw_mode(what.st_mode) == FileType::RegularFile && is_tar().unwrap_or_default()
}

/// Extracts an archive into a directory. Files keep their owners unless `owner` is given.
pub(super) fn unpack(file: &OwnedFd, directory: &OwnedFd, owner: Option<Owner>) -> io::Result<()> {
    let (tar, into) = (uncompressed(File::open(descriptor_path(file))?)?, descriptor_path(directory));
    archive::unpack_into(tar, &into, owner.map(|owner| (owner.uid, owner.gid)), write_quota(&into)?)
}
