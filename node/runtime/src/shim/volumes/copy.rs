//! Copies a directory of an image, preserving owners, modes, times and extended attributes.
//! Symlinks are copied and never followed. Neither side changes during the copy, because the
//! container has not started and the destination is private.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, lchown, symlink};
use std::path::Path;

use rustix::fs::{AtFlags, CWD, FileType, Mode, Timespec, Timestamps, chmod, mknodat, utimensat};

use cluster_archive::attributes;

/// Copies a directory's contents and its own metadata.
pub(crate) fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        copy_entry(&entry.path(), &to.join(entry.file_name()), &entry.metadata()?)?;
    }
    copy_metadata(from, to, &fs::metadata(from)?)
}

fn copy_entry(from: &Path, to: &Path, what: &Metadata) -> io::Result<()> {
    let kind = what.file_type();
    if kind.is_dir() {
        fs::create_dir(to)?;
        return copy_directory(from, to);
    }
    if kind.is_symlink() {
        symlink(fs::read_link(from)?, to)?;
        return lchown(to, Some(what.uid()), Some(what.gid()));
    }
    if kind.is_fifo() {
        mknodat(CWD, to, FileType::Fifo, Mode::from_raw_mode(0o600), 0)?;
    } else if kind.is_file() {
        fs::copy(from, to)?;
    } else {
        // Skip sockets, which are useless without a listener, and devices, which must be granted
        // explicitly.
        return Ok(());
    }
    copy_metadata(from, to, what)
}

/// Copies metadata. The owner is set first, because `chown` clears setuid bits and capabilities.
fn copy_metadata(from: &Path, path: &Path, what: &Metadata) -> io::Result<()> {
    lchown(path, Some(what.uid()), Some(what.gid()))?;
    chmod(path, Mode::from_raw_mode(what.mode() & 0o7777))?;
    // Skip the extended attributes of a FIFO, because opening it could block forever.
    if !what.file_type().is_fifo() {
        attributes::write(File::open(path)?, &attributes::read(File::open(from)?)?)?;
    }
    let (last_access, last_modification) = (stamp(what.atime(), what.atime_nsec()), stamp(what.mtime(), what.mtime_nsec()));
    utimensat(CWD, path, &Timestamps { last_access, last_modification }, AtFlags::SYMLINK_NOFOLLOW)?;
    Ok(())
}

fn stamp(tv_sec: i64, tv_nsec: i64) -> Timespec {
    Timespec { tv_sec, tv_nsec }
}
