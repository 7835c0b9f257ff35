//! Archives that ADD unpacks: known by what is in them, packed in any of the usual ways.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::fd::OwnedFd;

use cluster_archive as archive;
use cluster_image::uncompressed;
use rustix::fs::{FileType, Stat};

use crate::place::{Owner, path_of};
use crate::room::room;

/// A tar says what its first file is called within so many bytes.
const BEGIN: u64 = 1 << 20;

/// Whether a file is a tar, packed or not.
pub(super) fn is_one(file: &OwnedFd, what: &Stat) -> bool {
    let is_tar = || Ok::<_, io::Error>(archive::is_archive(uncompressed(File::open(path_of(file))?)?.take(BEGIN)));
    FileType::from_raw_mode(what.st_mode) == FileType::RegularFile && is_tar().unwrap_or_default()
}

/// Puts its files into a folder. They keep their owners, unless somebody else is to have them.
pub(super) fn unpack(file: &OwnedFd, folder: &OwnedFd, owner: Option<Owner>) -> io::Result<()> {
    let (tar, into) = (uncompressed(File::open(path_of(file))?)?, path_of(folder));
    archive::unpack_into(tar, &into, owner.map(|owner| (owner.uid, owner.gid)), room(&into)?)
}
