//! Presents a local directory as the build context without copying it. A layer of overlay whiteouts
//! hides the files that `.dockerignore` excludes, so nothing is transferred until a step needs it.
//! Used by the daemon.

use std::collections::BTreeSet;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use cluster_archive::FileMetadata;
use cluster_dockerfile::IgnorePatterns;
use cluster_dockerfile::limits::check_depth;
use cluster_runtime::overlay;
use rustix::fs::{CWD, FileType, Mode, Timespec, mknodat};

/// Returns the layers, lowest first, that show `directory` without its ignored files. The whiteout
/// layer is written to the empty directory `into`.
///
/// # Errors
/// Fails if the directory cannot be read or cannot be used as an overlay layer.
pub fn view(directory: &Path, ignored: &str, into: &Path) -> io::Result<Vec<PathBuf>> {
    let mut hidden = Vec::new();
    if !ignored.trim().is_empty() {
        collect_ignored(directory, Path::new(""), &IgnorePatterns::parse(ignored), &mut hidden)?;
    }
    let mut layers = vec![directory.to_owned()];
    if !hidden.is_empty() {
        write_whiteouts(directory, &hidden, into)?;
        layers.push(into.to_owned());
    }
    overlay::readable(&layers)?;
    Ok(layers)
}

/// Collects the ignored paths in a directory. Returns whether anything in it remains visible.
fn collect_ignored(directory: &Path, path: &Path, ignored: &IgnorePatterns, hidden: &mut Vec<PathBuf>) -> io::Result<bool> {
    check_depth(path.components().count()).map_err(io::Error::other)?;
    let mut is_seen = false;
    for entry in fs::read_dir(directory.join(path))? {
        let (entry, before) = (entry?, hidden.len());
        let path = path.join(entry.file_name());
        let text = path.to_string_lossy();
        let is_left_out = ignored.is_ignored(&text);
        let is_searched = entry.file_type()?.is_dir() && (!is_left_out || ignored.may_include_below(&text));
        let has_more = is_searched && collect_ignored(directory, &path, ignored, hidden)?;
        is_seen |= !is_left_out || has_more;
        if is_left_out && !has_more {
            hidden.truncate(before);
            hidden.push(path);
        }
    }
    Ok(is_seen)
}

/// Writes the whiteout layer. Each directory in the layer gets the metadata of the context
/// directory that it overlays.
fn write_whiteouts(directory: &Path, hidden: &[PathBuf], into: &Path) -> io::Result<()> {
    let above: BTreeSet<&Path> = hidden.iter().flat_map(|path| path.ancestors().skip(1)).collect();
    for path in above.iter().filter(|path| !path.as_os_str().is_empty()) {
        fs::create_dir(into.join(path))?;
    }
    for path in hidden {
        mknodat(CWD, into.join(path), FileType::CharacterDevice, Mode::empty(), 0)?;
    }
    above.iter().rev().try_for_each(|path| copy_metadata(&into.join(path), &fs::symlink_metadata(directory.join(path))?))
}

fn copy_metadata(directory: &Path, like: &Metadata) -> io::Result<()> {
    let (owner, time) = (Some((like.uid(), like.gid())), Some(Timespec { tv_sec: like.mtime(), tv_nsec: like.mtime_nsec() }));
    FileMetadata { owner, mode: like.mode(), time, attributes: Vec::new() }.apply_at(CWD, directory.as_os_str(), FileType::Directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ignored_directory_is_hidden_entirely_unless_a_child_is_reincluded() {
        let directory = tempfile::tempdir().unwrap();
        for path in ["a", "d/b", "d/k/c", "e/b", "f/g/a"] {
            fs::create_dir_all(directory.path().join(path).parent().unwrap()).unwrap();
            fs::write(directory.path().join(path), "").unwrap();
        }
        let hidden = |ignored: &str| {
            let mut hidden = Vec::new();
            collect_ignored(directory.path(), Path::new(""), &IgnorePatterns::parse(ignored), &mut hidden).unwrap();
            hidden.sort();
            hidden.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(hidden("d"), "d");
        assert_eq!(hidden("d\n!d/k"), "d/b");
        assert_eq!(hidden("*\n!*/b"), "a d/k f");
        assert_eq!(hidden("**/a\nnothing"), "a f/g/a");
    }
}
