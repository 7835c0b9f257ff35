//! Tests the destination rules of `docker cp` and the handling of malicious archives.

use std::os::unix::fs::{PermissionsExt as _, symlink};

use tar::{Builder, Header};

use super::*;

/// Copies `from` to `to`, both below `root`. As in Docker, a trailing `/.` copies only the
/// contents.
fn copy(root: &Path, from: &str, to: &str) -> io::Result<()> {
    let (from, contents) = from.strip_suffix("/.").map_or((from, false), |directory| (directory, true));
    let (from, mut tar) = (root.join(from), Vec::new());
    let is_directory = fs::metadata(&from)?.is_dir();
    let name = PathBuf::from(from.file_name().unwrap());
    pack(&from, if is_directory { Path::new(".") } else { &name }, false, &mut tar)?;
    unpack(tar.as_slice(), &PathBuf::from(format!("{}/{to}", root.display())), &CopySource { name, contents })
}

fn files(root: &Path, below: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut directories = vec![root.join(below)];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            if entry.file_type().unwrap().is_dir() {
                directories.push(entry.path());
            } else {
                found.push(entry.path().strip_prefix(root.join(below)).unwrap().display().to_string());
            }
        }
    }
    found.sort();
    found
}

#[test]
fn destinations_follow_docker_cp_rules() {
    for (from, to, outcome) in [
        ("file", "new", Ok((".", "new"))),
        ("file", "other", Ok((".", "other"))),
        ("file", "there", Ok(("there", "file"))),
        ("file", "new/", Err("No such file")),
        ("file", "no/new", Err("No such file")),
        ("folder", "new", Ok(("new", "a b/c"))),
        ("folder", "there", Ok(("there", "folder/a folder/b/c"))),
        ("folder/.", "there", Ok(("there", "a b/c"))),
        ("folder", "other", Err("File exists")),
        ("folder", "no/new", Err("No such file")),
    ] {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        ["there", "folder/b"].iter().for_each(|directory| fs::create_dir_all(root.join(directory)).unwrap());
        ["file", "other", "folder/a", "folder/b/c"].iter().for_each(|file| fs::write(root.join(file), file).unwrap());
        match (copy(root, from, to), outcome) {
            (Ok(()), Ok((below, names))) => {
                let found = files(root, below);
                assert!(names.split(' ').all(|name| found.iter().any(|found| found == name)), "{from} to {to}: {found:?}");
            }
            (Err(error), Err(why)) => assert!(error.to_string().contains(why), "{from} to {to}: {error}"),
            (found, _) => panic!("{from} to {to}: {found:?}"),
        }
    }
}

#[test]
fn modes_symlinks_and_read_only_directories_are_preserved() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    fs::create_dir_all(root.join("from/closed")).unwrap();
    fs::write(root.join("from/closed/run"), "#!").unwrap();
    fs::set_permissions(root.join("from/closed/run"), fs::Permissions::from_mode(0o6750)).unwrap();
    fs::set_permissions(root.join("from/closed"), fs::Permissions::from_mode(0o555)).unwrap();
    symlink("/etc/passwd", root.join("from/link")).unwrap();
    copy(root, "from", "to").unwrap();
    let mode = |path: &str| fs::symlink_metadata(root.join(path)).unwrap().permissions().mode() & 0o7777;
    assert_eq!((mode("to/closed/run"), mode("to/closed")), (0o750, 0o555));
    assert_eq!(fs::read_link(root.join("to/link")).unwrap(), Path::new("/etc/passwd"));
}

#[test]
fn a_tar_cannot_write_outside_the_destination_directory() {
    let root = tempfile::tempdir().unwrap();
    let (secret, into) = (root.path().join("secret"), root.path().join("into"));
    fs::create_dir(&secret).unwrap();
    let entry = |tar: &mut Builder<Vec<u8>>, kind, name: &str, link: Option<&Path>, content: &[u8]| {
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_size(content.len() as u64);
        header.set_mode(0o777);
        header.set_uid(0);
        header.set_gid(0);
        // Set the name directly, because the `tar` crate refuses to write such names.
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        link.into_iter().for_each(|link| header.set_link_name_literal(link.as_os_str().as_encoded_bytes()).unwrap());
        header.set_cksum();
        tar.append(&header, content).unwrap();
    };
    for (evil, why) in [("../secret/x", "outside the destination"), ("out/x", "outside the destination"), ("hard", "No such file")] {
        let mut tar = Builder::new(Vec::new());
        entry(&mut tar, EntryType::Directory, "./", None, b"");
        entry(&mut tar, EntryType::Symlink, "out", Some(&secret), b"");
        match evil {
            "hard" => entry(&mut tar, EntryType::Link, "hard", Some(Path::new("/etc/passwd")), b""),
            name => entry(&mut tar, EntryType::Regular, name, None, b"evil"),
        }
        let tar = tar.into_inner().unwrap();
        let _ = fs::remove_dir_all(&into);
        let refused = unpack(tar.as_slice(), &into, &CopySource { name: "x".into(), contents: false });
        assert!(refused.as_ref().is_err_and(|error| error.to_string().contains(why)), "{evil}: {refused:?}");
        assert_eq!(files(&secret, "."), Vec::<String>::new(), "{evil}");
    }
    let mut tar = Builder::new(Vec::new());
    entry(&mut tar, EntryType::Link, "x", Some(Path::new("/etc/passwd")), b"");
    let refused = unpack(tar.into_inner().unwrap().as_slice(), &root.path().join("x"), &CopySource { name: "x".into(), contents: false });
    assert!(refused.unwrap_err().to_string().ends_with("expected a file, but the archive contains a hard link"));

    // An existing directory keeps its mode, and copying one file does not extract other entries.
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let (before, mut tar) = (mode(&secret), Builder::new(Vec::new()));
    entry(&mut tar, EntryType::Directory, "./", None, b"");
    unpack(tar.into_inner().unwrap().as_slice(), &secret, &CopySource { name: "x".into(), contents: true }).unwrap();
    assert_eq!(mode(&secret), before);
    let mut tar = Builder::new(Vec::new());
    ["x", ".profile"].iter().for_each(|name| entry(&mut tar, EntryType::Regular, name, None, b"wanted"));
    unpack(tar.into_inner().unwrap().as_slice(), &secret.join("y"), &CopySource { name: "x".into(), contents: false }).unwrap();
    assert_eq!(files(&secret, "."), ["y"]);
}
