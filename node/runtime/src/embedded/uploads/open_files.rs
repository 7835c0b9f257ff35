//! Finds the files that running containers have open for writing. If such a file were replaced or
//! deleted, what they write afterward would be lost without an error.

use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use cluster_paths::Policy;
use rustix::fs::OFlags;

/// The permission that the link of a descriptor has if it is open for writing.
const WRITABLE: u32 = 0o200;

/// Returns those of the `paths` below `directory` that a process on this host has open for writing.
pub(super) fn open_for_writing(directory: &Path, paths: &[&Path]) -> Vec<PathBuf> {
    let Ok(volume) = fs::File::open(directory) else { return Vec::new() };
    let identify = |path: &&Path| {
        let found =
            cluster_paths::find(&volume, path, OFlags::PATH, Policy::NoSymlinks).ok()??.metadata().ok().filter(fs::Metadata::is_file)?;
        Some(((*path).to_owned(), (found.dev(), found.ino())))
    };
    let files: Vec<_> = paths.iter().filter_map(identify).collect();
    if files.is_empty() {
        return Vec::new();
    }
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let descriptors = processes.flat_map(|process| fs::read_dir(process.path().join("fd")).into_iter().flatten().flatten());
    let written = descriptors.filter(|link| link.metadata().is_ok_and(|it| it.mode() & WRITABLE != 0)).map(|link| link.path());
    // Following a link can block if it leads to an unreachable file server, so the inode in `fdinfo` is tried first.
    let inodes: HashSet<u64> = files.iter().map(|(_, (_, inode))| *inode).collect();
    let candidates = written.filter(|link| inode_of(link).is_none_or(|inode| inodes.contains(&inode)));
    let open: HashSet<(u64, u64)> = candidates.filter_map(|link| link.metadata().ok()).map(|it| (it.dev(), it.ino())).collect();
    files.into_iter().filter(|(_, identity)| open.contains(identity)).map(|(path, _)| path).collect()
}

/// Returns the inode of a descriptor, which Linux 5.14 and later report.
fn inode_of(link: &Path) -> Option<u64> {
    let info = fs::read_to_string(link.parent()?.with_file_name("fdinfo").join(link.file_name()?)).ok()?;
    info.lines().find_map(|line| line.strip_prefix("ino:"))?.trim().parse().ok()
}
