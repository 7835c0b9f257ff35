//! Gives files an SELinux label. Containers may be changing the files meanwhile, so no symlink is followed.

use std::ffi::OsString;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use cluster_paths::{descriptor_path, names};
use rustix::fs::{CWD, Mode, OFlags, XattrFlags, lgetxattr, lsetxattr, openat};
use rustix::io::Errno;

pub(crate) const ATTRIBUTE: &str = "security.selinux";
/// The host might not boot, or let nobody log in, if these or the home directories were relabeled.
const SYSTEM_PATHS: &str = "/ /bin /boot /dev /etc /etc/passwd /etc/pki /etc/shadow /etc/ssh /home /lib /lib64 /media /mnt /opt /proc /root \
    /run /sbin /srv /sys /tmp /usr /usr/bin /usr/lib /usr/lib64 /usr/sbin /usr/share /var /var/lib /var/lib/cluster /var/log";

/// Labels one file. A file system without labels, such as NFS, has a single label that is left alone.
pub(crate) fn file(path: &Path, context: &str) -> io::Result<()> {
    if has_label(path, context) {
        return Ok(());
    }
    match lsetxattr(path, ATTRIBUTE, context.as_bytes(), XattrFlags::empty()) {
        Ok(()) | Err(Errno::NOTSUP | Errno::ROFS | Errno::NOENT) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Labels a volume or a layer unless its root has the label, which [`tree`] sets last.
pub(crate) fn once(root: &Path, context: &str) -> io::Result<()> {
    if has_label(root, context) { Ok(()) } else { tree(root, context) }
}

/// Labels a path of the host that a user has named, with everything below it.
pub(crate) fn host_path(path: &Path, context: &str) -> io::Result<()> {
    let path = path.canonicalize()?;
    check_host_path(&path).and_then(|()| tree(&path, context))
}

/// Fails if the host would break if a path without symlinks were relabeled.
pub(crate) fn check_host_path(path: &Path) -> io::Result<()> {
    if SYSTEM_PATHS.split_whitespace().any(|system| path == Path::new(system)) || path.parent() == Some(Path::new("/home")) {
        return Err(io::Error::other("the host depends on its label: mount a directory below it, or use label=disable instead"));
    }
    Ok(())
}

fn tree(root: &Path, context: &str) -> io::Result<()> {
    // Without this check, a large share would be searched at every start.
    let mut own = [0; 512];
    let probed = lgetxattr(root, ATTRIBUTE, &mut own).and_then(|length| lsetxattr(root, ATTRIBUTE, &own[..length], XattrFlags::empty()));
    if matches!(probed, Err(Errno::NOTSUP | Errno::ROFS)) {
        return Ok(());
    }
    let mut pending = Vec::from_iter(open_directory(CWD, root)?);
    while let Some((directory, entries)) = pending.last_mut() {
        let Some(name) = entries.pop() else {
            pending.pop();
            continue;
        };
        file(&descriptor_path(&*directory).join(&name), context).map_err(|error| io::Error::other(format!("{name:?}: {error}")))?;
        let inner = open_directory(&*directory, Path::new(&name))?;
        pending.extend(inner);
    }
    file(root, context)
}

/// Opens and lists a directory. Returns `None` if the path is something else.
fn open_directory(parent: impl std::os::fd::AsFd, path: &Path) -> io::Result<Option<(OwnedFd, Vec<OsString>)>> {
    match openat(parent, path, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()) {
        Ok(directory) => Ok(Some(names(&directory).map(|entries| (directory, entries))?)),
        Err(Errno::NOTDIR | Errno::LOOP | Errno::NOENT) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

fn has_label(path: &Path, context: &str) -> bool {
    let mut value = [0; 512];
    lgetxattr(path, ATTRIBUTE, &mut value).is_ok_and(|length| value[..length].split(|byte| *byte == 0).next() == Some(context.as_bytes()))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_tree_is_labeled_without_following_its_symlinks() {
        let label = "system_u:object_r:usr_t:s0";
        let directory = tempfile::tempdir().unwrap();
        let [root, outside] = ["root", "outside"].map(|name| directory.path().join(name));
        [root.join("a/b"), outside.clone()].iter().for_each(|path| fs::create_dir_all(path).unwrap());
        [root.join("a/b/file"), outside.join("file")].iter().for_each(|path| fs::write(path, "").unwrap());
        std::os::unix::fs::symlink(&outside, root.join("link")).unwrap();
        once(&root, label).unwrap();
        assert!(["", "a", "a/b/file", "link"].iter().all(|path| has_label(&root.join(path), label)));
        assert!(!has_label(&outside, label) && !has_label(&outside.join("file"), label));
    }

    #[test]
    fn the_directories_of_the_system_are_refused() {
        assert!(["/", "/etc", "/home/ann", "/var/lib"].iter().all(|path| check_host_path(Path::new(path)).is_err()));
        assert!(["/etc/nginx", "/home/ann/site", "/srv/db"].iter().all(|path| check_host_path(Path::new(path)).is_ok()));
    }
}
