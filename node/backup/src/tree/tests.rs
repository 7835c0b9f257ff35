//! Tests of scanning and writing trees, and helpers for other tests.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _, lchown, symlink};
use std::path::Path;
use std::time::SystemTime;

use rustix::fs::{CWD, Mode, XattrFlags, mknodat, setxattr};

use super::*;

/// Creates a tree with every kind of entry and of metadata.
pub(crate) fn populate(root: &Path) {
    fs::create_dir_all(root.join("deep/er")).unwrap();
    fs::write(root.join("note"), "a note").unwrap();
    fs::write(root.join("deep/large"), (0..3 * BLOCK_BYTES + 5).map(|at| at.to_le_bytes()[1]).collect::<Vec<_>>()).unwrap();
    File::create(root.join("holes")).unwrap().write_all_at(b"end", 8 << 20).unwrap();
    fs::hard_link(root.join("note"), root.join("deep/er/twin")).unwrap();
    symlink("/etc", root.join("link")).unwrap();
    mknodat(CWD, root.join("pipe"), FileType::Fifo, Mode::RUSR, 0).unwrap();
    lchown(root.join("note"), Some(7), Some(8)).unwrap();
    fs::set_permissions(root.join("note"), fs::Permissions::from_mode(0o4750)).unwrap();
    setxattr(root.join("note"), "user.color", b"blue", XattrFlags::empty()).unwrap();
}

/// Returns what a copy must preserve of each entry, with its content.
pub(crate) fn describe(root: &Path) -> Vec<(Entry, Vec<u8>)> {
    let portable = |entry: Entry| {
        let content = if entry.is_file() { fs::read(root.join(&entry.path)).unwrap() } else { Vec::new() };
        (Entry { stamp: Stamp { inode: 0, changed: (0, 0), ..entry.stamp }, is_settled: false, ..entry }, content)
    };
    Source::open(root).unwrap().scan(SystemTime::now()).unwrap().into_iter().map(portable).collect()
}

#[test]
fn a_scan_lists_metadata_in_order_and_follows_no_symlink() {
    let directory = tempfile::tempdir().unwrap();
    populate(directory.path());
    let entries: Vec<Entry> = describe(directory.path()).into_iter().map(|(entry, _)| entry).collect();
    let paths: Vec<_> = entries.iter().map(|entry| entry.path.to_str().unwrap()).collect();
    assert_eq!(paths, ["", "deep", "deep/er", "deep/er/twin", "deep/large", "holes", "link", "note", "pipe"]);
    assert_eq!((entries[7].mode, entries[7].user, entries[7].links), (0o104_750, 7, 2));
    assert_eq!(entries[7].attributes, [("user.color".into(), b"blue".to_vec())]);
}

#[test]
fn a_file_that_was_replaced_by_a_symlink_is_not_opened() {
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("etc")).unwrap();
    fs::write(directory.path().join("etc/passwd"), "").unwrap();
    let source = Source::open(directory.path()).unwrap();
    let file = source.scan(SystemTime::now()).unwrap().pop().unwrap();
    assert!(source.open_file(&file).unwrap().is_some());
    fs::remove_dir_all(directory.path().join("etc")).and_then(|()| symlink("/etc", directory.path().join("etc"))).unwrap();
    assert!(source.open_file(&file).unwrap().is_none());
}

#[test]
fn forged_entries_cannot_leave_the_tree() {
    let directory = tempfile::tempdir().unwrap();
    let mut writer = TreeWriter::new(directory.path().join("tree"));
    let mut add = |entry| writer.add(entry, |path| File::create_new(path).map(drop));
    add(Entry::private("", FileType::Directory)).unwrap();
    add(Entry { link_target: directory.path().to_owned(), ..Entry::private("link", FileType::Symlink) }).unwrap();
    for path in ["../escaped", "link/escaped", "link", "./escaped", "", directory.path().join("escaped").to_str().unwrap()] {
        assert!(add(Entry::private(path, FileType::RegularFile)).is_err(), "{path}");
    }
    assert!(add(Entry::private("link", FileType::Directory)).is_err());
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
}

#[test]
fn zeros_are_written_as_holes() {
    let file = tempfile::tempfile().unwrap();
    let data = [vec![1; 10], vec![0; 1 << 20], vec![2; 10]].concat();
    write_sparse(&file, 100, &data).unwrap();
    let mut read = vec![9; data.len()];
    assert_eq!(read_block(&file, 100, &mut read).unwrap(), data.len());
    assert!(read == data && file.metadata().unwrap().blocks() < 100);
}

#[test]
fn the_longest_path_that_is_scanned_can_be_written_and_a_longer_one_is_explained() {
    let directory = tempfile::tempdir().unwrap();
    let (root, mut path) = (directory.path().join("tree"), std::path::PathBuf::new());
    let mut writer = TreeWriter::new(root.clone());
    for _ in 0..=20 {
        writer.add(Entry::private(path.clone(), FileType::Directory), |_| Ok(())).unwrap();
        path.push("d".repeat(202));
    }
    path.set_file_name("f".repeat(33));
    writer.add(Entry::private(path.clone(), FileType::RegularFile), |path| fs::write(path, "deep")).unwrap();
    writer.finish().unwrap();
    let source = Source::open(&root).unwrap();
    let file = source.scan(SystemTime::now()).unwrap().pop().unwrap();
    assert_eq!(
        (file.path.as_os_str().len(), std::io::read_to_string(source.open_file(&file).unwrap().unwrap()).unwrap()),
        (4_093, "deep".into())
    );

    let (parent, _) = cluster_paths::open_parent(File::open(&root).unwrap(), &path, cluster_paths::Policy::AnyLength).unwrap();
    rustix::fs::mkdirat(parent, "d".repeat(202), Mode::RWXU).unwrap();
    let reason = source.scan(SystemTime::now()).unwrap_err().to_string();
    assert!(reason.len() < 400 && reason.ends_with("its path has more than 4093 bytes; move or rename it"), "{reason}");
}

#[test]
fn a_directory_that_was_replaced_does_not_pass_for_an_empty_volume() {
    let directory = tempfile::tempdir().unwrap();
    let (root, old) = (directory.path().join("data"), directory.path().join("old"));
    let fill = || fs::create_dir(&root).and_then(|()| fs::write(root.join("file"), "text")).unwrap();
    fill();
    let source = Source::open(&root).unwrap();
    let file = source.scan(SystemTime::now()).unwrap().pop().unwrap();
    fs::rename(&root, &old).unwrap();
    fill();
    fs::remove_file(old.join("file")).unwrap();
    for error in [source.scan(SystemTime::now()).unwrap_err(), source.open_file(&file).unwrap_err()] {
        assert!(error.to_string().ends_with("while it was being read; try again"), "{error}");
    }
}

#[test]
fn paths_beyond_the_kernels_limit_are_written() {
    let directory = tempfile::tempdir().unwrap();
    let (root, mut path) = (directory.path().join("tree"), std::path::PathBuf::new());
    let mut writer = TreeWriter::new(root.clone());
    for _ in 0..50 {
        writer.add(Entry::private(path.clone(), FileType::Directory), |_| Ok(())).unwrap();
        path.push("d".repeat(202));
    }
    for path in [&path, Path::new("twin")] {
        writer.add(Entry { links: 2, ..Entry::private(path, FileType::RegularFile) }, |path| fs::write(path, "deep")).unwrap();
    }
    writer.finish().unwrap();
    let twin = fs::metadata(root.join("twin")).unwrap();
    assert_eq!((twin.len(), twin.nlink(), twin.mode() & 0o7777), (4, 2, 0o600));
}
