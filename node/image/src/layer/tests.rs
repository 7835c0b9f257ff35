//! Tests that a layer's tar matches its computed digest and preserves file metadata.

use rustix::fs::{XattrFlags, lsetxattr};

use super::*;

#[test]
fn the_tar_matches_the_digest_and_keeps_file_capabilities() {
    let directory = tempfile::tempdir().unwrap();
    let (ping, capability) = (directory.path().join("ping"), [1, 0, 0, 2, 0, 0x20, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    fs::write(&ping, "a program").unwrap();
    lsetxattr(&ping, CAPABILITY_XATTR, &capability, XattrFlags::empty()).unwrap();
    fs::hard_link(&ping, directory.path().join("ping6")).unwrap();
    fs::create_dir(directory.path().join("x".repeat(200))).unwrap();
    let measure = measure(directory.path(), &[], None).unwrap();
    let mut packed = Vec::new();
    write_tar(directory.path(), &[], &mut packed).unwrap();
    assert_eq!((Digest::sha256(&packed), packed.len() as u64), (measure.digest, measure.packed));
    assert_eq!(measure.size, 9);
    let mut archive = tar::Archive::new(packed.as_slice());
    let rights = archive.entries().unwrap().filter_map(|entry| {
        let mut entry = entry.unwrap();
        let name = entry.path().unwrap().display().to_string();
        let rights = entry.pax_extensions().unwrap()?.filter_map(Result::ok).find(|more| more.key() == Ok(CAPABILITY_PAX_KEY))?;
        Some((name, rights.value_bytes().to_vec()))
    });
    assert_eq!(rights.collect::<Vec<_>>(), [("ping".to_owned(), capability.to_vec())]);
}

#[test]
fn a_file_copied_up_for_a_hard_link_is_removed_without_changing_its_directory() {
    let (below, directory) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    for layer in [&below, &directory] {
        fs::create_dir(layer.path().join("bin")).unwrap();
        fs::write(layer.path().join("bin/true"), "a program").unwrap();
        set_time(&layer.path().join("bin/true"), 7).unwrap();
    }
    fs::hard_link(directory.path().join("bin/true"), directory.path().join("run")).unwrap();
    set_time(&directory.path().join("bin"), 8).unwrap();
    let below = [below.path().to_owned()];
    let measure = measure(directory.path(), &below, None).unwrap();
    assert!(!directory.path().join("bin/true").exists());
    let mut packed = Vec::new();
    write_tar(directory.path(), &below, &mut packed).unwrap();
    assert_eq!(Digest::sha256(&packed), measure.digest);
}

#[test]
fn a_symlink_in_a_lower_layer_does_not_expose_the_files_of_the_host() {
    let [below, directory, host] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    std::os::unix::fs::symlink(host.path(), below.path().join("a")).unwrap();
    fs::write(host.path().join("secret"), "").unwrap();
    // A step has replaced the symlink with a directory, and has guessed one file of the host.
    let replaced = directory.path().join("a");
    fs::create_dir(&replaced).unwrap();
    lsetxattr(&replaced, "trusted.overlay.opaque", b"y", XattrFlags::empty()).unwrap();
    for guess in [host.path().join("guess"), replaced.join("guess")] {
        fs::write(&guess, "the same").unwrap();
        set_time(&guess, 7).unwrap();
    }
    fs::hard_link(replaced.join("guess"), directory.path().join("b")).unwrap();
    let mut packed = Vec::new();
    write_tar(directory.path(), &[below.path().to_owned()], &mut packed).unwrap();
    let mut archive = tar::Archive::new(packed.as_slice());
    let names: Vec<_> = archive.entries().unwrap().map(|entry| entry.unwrap().path().unwrap().into_owned()).collect();
    assert_eq!(names, ["a", "a/guess", "b"].map(PathBuf::from));
}
