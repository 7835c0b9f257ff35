//! Tests round trips with every kind of metadata, interoperability with GNU tar, and malicious
//! archives.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _, chown, symlink};
use std::process::{Command, Stdio};

use proptest::prelude::*;
use rustix::fs::Mode;
use tar::{Builder, EntryType, Header};

use super::*;

/// Describes a tree as one line per path, with its metadata and content.
fn snapshot(root: &Path) -> Vec<String> {
    snapshot_with(root, true)
}

fn snapshot_with(root: &Path, directory_times: bool) -> Vec<String> {
    let (mut found, mut directories) = (Vec::new(), vec![root.to_owned()]);
    while let Some(path) = directories.pop() {
        let what = fs::symlink_metadata(&path).unwrap();
        let content = match what.file_type() {
            kind if kind.is_symlink() => fs::read_link(&path).unwrap().display().to_string(),
            kind if kind.is_file() => format!("{:?}", Vec::from(content_hash(&fs::read(&path).unwrap()))),
            _ => String::new(),
        };
        let attributes = if what.is_file() || what.is_dir() { attributes::read(File::open(&path).unwrap()).unwrap() } else { Vec::new() };
        let times = (directory_times || !what.is_dir()).then(|| (what.mtime(), what.mtime_nsec()));
        let name = path.strip_prefix(root).unwrap().display();
        found.push(format!(
            "{name} {:o} {}:{} {times:?} {} {} {content} {attributes:?}",
            what.mode(),
            what.uid(),
            what.gid(),
            if what.is_dir() { 0 } else { what.nlink() },
            if what.is_dir() { 0 } else { what.len() },
        ));
        if what.is_dir() {
            directories.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        }
    }
    found.sort();
    found
}

/// A hash that is good enough to compare file contents.
fn content_hash(bytes: &[u8]) -> [u8; 8] {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325_u64, |sum, byte| (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)).to_le_bytes()
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Fills a directory with one file of each kind.
fn populate(root: &Path) {
    fs::write(root.join("plain"), "hello").unwrap();
    fs::hard_link(root.join("plain"), root.join("second name")).unwrap();
    fs::write(root.join(".wh.no mark here"), "").unwrap();
    symlink("/etc/passwd", root.join("leads out")).unwrap();
    symlink("x".repeat(200), root.join("leads far")).unwrap();
    let deep = root.join("a folder").join("d".repeat(120)).join("e".repeat(200));
    fs::create_dir_all(&deep).unwrap();
    fs::write(deep.join("f"), "deep").unwrap();
    let file = File::create(root.join("with holes")).unwrap();
    for part in 0..40 {
        file.write_all_at(b"data", (part * 3 + 1) << 15).unwrap();
    }
    file.set_len(5 << 20).unwrap();
    File::create(root.join("only a hole")).unwrap().set_len(5 << 20).unwrap();
    // Newlines in a PAX value are a known source of parser bugs.
    attributes::write(File::open(root.join("plain")).unwrap(), &vec![("user.note".into(), b"one\ntwo\n\0".to_vec())]).unwrap();
    attributes::write(File::open(root.join("a folder")).unwrap(), &vec![("user.of".into(), b"a folder".to_vec())]).unwrap();
    if is_root() {
        chown(root.join("plain"), Some(1_000), Some(3_000_000)).unwrap();
        std::os::unix::fs::lchown(root.join("leads out"), Some(7), Some(8)).unwrap();
    }
    fs::set_permissions(root.join("plain"), fs::Permissions::from_mode(0o4751)).unwrap();
    fs::set_permissions(root.join("a folder"), fs::Permissions::from_mode(0o1711)).unwrap();
    rustix::fs::mknodat(rustix::fs::CWD, root.join("pipe"), rustix::fs::FileType::Fifo, Mode::RWXU, 0).unwrap();
    File::open(&deep).unwrap().set_modified(std::time::UNIX_EPOCH + std::time::Duration::new(1_000_000_007, 5)).unwrap();
}

#[test]
fn round_trip_preserves_all_metadata() {
    let dir = tempfile::tempdir().unwrap();
    let [from, to] = ["from", "to"].map(|name| dir.path().join(name));
    fs::create_dir(&from).unwrap();
    fs::create_dir(&to).unwrap();
    populate(&from);
    let mut tar = Vec::new();
    pack_volume(&from, &mut tar).unwrap();
    assert!(tar.len() < 1 << 20, "holes must not be stored: {}", tar.len());
    unpack_volume(tar.as_slice(), &to).unwrap();
    assert_eq!(snapshot(&to), snapshot(&from));
    let blocks = |root: &Path| fs::metadata(root.join("with holes")).unwrap().blocks();
    assert!(blocks(&to) <= blocks(&from) + 64, "{} of {}", blocks(&to), blocks(&from));
}

#[test]
fn archives_interoperate_with_gnu_tar_in_both_directions() {
    let dir = tempfile::tempdir().unwrap();
    let [from, theirs, ours] = ["from", "theirs", "ours"].map(|name| dir.path().join(name));
    [&from, &theirs, &ours].iter().for_each(|path| fs::create_dir(path).unwrap());
    populate(&from);
    let tar = |arguments: &[&str]| {
        let status = Command::new("tar").args(arguments).current_dir(dir.path()).stderr(Stdio::null()).status().unwrap();
        assert!(status.success(), "tar {arguments:?}");
    };
    pack_volume(&from, File::create(dir.path().join("ours.tar")).unwrap()).unwrap();
    tar(&["--xattrs", "--xattrs-include=*", "-xpf", "ours.tar", "-C", "theirs"]);
    // GNU tar does not restore the times of all directories.
    assert_eq!(snapshot_with(&theirs, false), snapshot_with(&from, false));
    tar(&["--xattrs", "--format=posix", "-cf", "theirs.tar", "-C", "from", "."]);
    unpack_volume(File::open(dir.path().join("theirs.tar")).unwrap(), &ours).unwrap();
    assert_eq!(snapshot(&ours), snapshot(&from));
}

fn header(kind: EntryType, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_mode(0o644);
    header.set_uid(rustix::process::geteuid().as_raw().into());
    header.set_gid(rustix::process::getegid().as_raw().into());
    header
}

/// Builds an entry with a name that the `tar` crate would refuse to write.
fn entry(name: &[u8], kind: EntryType, link: &str) -> Header {
    let mut header = header(kind, 0);
    header.as_old_mut().name[..name.len()].copy_from_slice(name);
    header.set_link_name_literal(link).unwrap();
    header.set_cksum();
    header
}

#[test]
fn an_archive_cannot_write_outside_the_destination_directory() {
    let dir = tempfile::tempdir().unwrap();
    let outside = dir.path().join("outside");
    fs::write(&outside, "safe").unwrap();
    let out = outside.display().to_string();
    let (regular, link, symlink, directory) = (EntryType::Regular, EntryType::Link, EntryType::Symlink, EntryType::Directory);
    let archives: Vec<(Vec<Header>, &str)> = vec![
        (vec![entry(b"../outside", regular, "")], "outside the destination"),
        (vec![entry(b"a/../../outside", directory, "")], "outside the destination"),
        (vec![entry(b"a", symlink, ".."), entry(b"a/outside", regular, "")], "symlink that points outside"),
        (vec![entry(b"a", symlink, ".."), entry(b"a/", directory, "")], "symlink that points outside"),
        (vec![entry(b"a", link, "../outside")], "outside the destination"),
        (vec![entry(b"a", link, &out)], "No such file"),
        (vec![entry(b"a", symlink, ".."), entry(b"b", link, "a/outside")], "symlink that points outside"),
        (vec![entry(b"a", directory, ""), entry(b"b", link, "a")], "not permitted"),
        (vec![entry(b"a", directory, ""), entry(b"a", regular, "")], "a directory with that name"),
        (vec![entry(b"./", regular, "")], ""),
        (vec![entry(b"a", EntryType::new(b'Z'), "")], "unknown entry type"),
        (vec![], "empty"),
    ];
    for (number, (headers, why)) in archives.into_iter().enumerate() {
        let to = dir.path().join(number.to_string());
        fs::create_dir(&to).unwrap();
        let mut tar = Builder::new(Vec::new());
        headers.iter().for_each(|header| tar.append(header, io::empty()).unwrap());
        let unpacked = unpack_volume(tar.into_inner().unwrap().as_slice(), &to);
        match why {
            "" => assert!(unpacked.is_ok(), "{number}: {unpacked:?}"),
            why => assert!(unpacked.as_ref().is_err_and(|error| error.to_string().contains(why)), "{number}: {unpacked:?}"),
        }
        assert_eq!(fs::read_to_string(&outside).unwrap(), "safe", "{number}");
        assert_eq!(fs::metadata(&outside).unwrap().nlink(), 1, "{number}");
    }
    // Devices are skipped, and absolute paths are extracted below the directory.
    let to = dir.path().join("last");
    fs::create_dir(&to).unwrap();
    let mut tar = Builder::new(Vec::new());
    tar.append(&entry(b"null", EntryType::Char, ""), io::empty()).unwrap();
    tar.append(&entry(b"/etc/x", regular, ""), io::empty()).unwrap();
    unpack_volume(tar.into_inner().unwrap().as_slice(), &to).unwrap();
    assert!(!to.join("null").exists() && to.join("etc/x").exists());
}

#[test]
fn huge_or_invalid_header_sizes_are_rejected_without_exhausting_resources() {
    let dir = tempfile::tempdir().unwrap();
    let mut holes = header(EntryType::GNUSparse, 0);
    holes.as_gnu_mut().unwrap().set_real_size(u64::MAX);
    holes.as_gnu_mut().unwrap().sparse[0].set_offset(u64::MAX);
    let mut overlap = header(EntryType::GNUSparse, 8);
    overlap.as_gnu_mut().unwrap().set_real_size(100);
    overlap.as_gnu_mut().unwrap().sparse.iter_mut().take(2).for_each(|part| part.set_length(4));
    let [name, size, file] = [(EntryType::GNULongName, u64::MAX), (EntryType::XHeader, 1 << 40), (EntryType::Regular, u64::MAX)]
        .map(|(kind, size)| header(kind, size));
    for (number, mut header) in [holes, overlap, name, size, file].into_iter().enumerate() {
        header.as_old_mut().name[0] = b'a';
        header.set_cksum();
        let to = dir.path().join(number.to_string());
        fs::create_dir(&to).unwrap();
        let error = unpack_volume([header.as_bytes(), [0; 512].as_slice()].concat().as_slice(), &to).unwrap_err();
        assert!(!error.to_string().is_empty(), "{number}");
    }
}

proptest! {
    /// Extraction terminates without a panic on any corrupted or truncated archive.
    #[test]
    fn corrupt_or_truncated_archives_never_cause_a_panic(place in 0..4_000_usize, byte: u8, end in 0..6_000_usize) {
        let dir = tempfile::tempdir().unwrap();
        let [from, to] = ["from", "to"].map(|name| dir.path().join(name));
        [&from, &to].iter().for_each(|path| fs::create_dir(path).unwrap());
        fs::write(from.join("a"), "hello").unwrap();
        File::create(from.join("b")).unwrap().set_len(9 << 20).unwrap();
        symlink("a", from.join("c")).unwrap();
        let mut tar = Vec::new();
        pack_volume(&from, &mut tar).unwrap();
        if let Some(there) = tar.get_mut(place) {
            *there = byte;
        }
        tar.truncate(end);
        drop(unpack_volume(tar.as_slice(), &to));
    }
}
