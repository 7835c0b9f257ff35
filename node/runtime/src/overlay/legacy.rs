//! Mounts an overlay with `mount(2)`, which works on every supported kernel.
//!
//! That call silently truncates its options to one page. Directories are therefore named by their
//! descriptors in `/proc/self/fd`. These names are short and never need escaping.

use std::ffi::CString;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd, RawFd};
use std::path::Path;

use nix::sched::{CloneFlags, unshare};
use rustix::fs::CWD;
use rustix::mount::{MountFlags, MountPropagationFlags, OpenTreeFlags, UnmountFlags, mount, mount_change, open_tree, unmount};

use super::{DISABLED, Overlay, open_directory};

/// Mounts the overlay on a directory. The caller must be in a private mount namespace.
pub(super) fn mount_at(overlay: &Overlay, target: &Path) -> io::Result<()> {
    let lower = overlay.lower.iter().map(|layer| open_directory(layer)).collect::<io::Result<Vec<_>>>()?;
    let mut options = lower_options(lower.iter().map(OwnedFd::as_raw_fd));
    options.extend(overlay.context.iter().map(|context| format!(",context=\"{context}\"")));
    let mut writable = Vec::new();
    if let Some(upper) = &overlay.upper {
        let (dir, work) = (open_directory(&upper.dir)?, open_directory(&upper.work)?);
        options += &format!(",upperdir={},workdir={}", name(dir.as_raw_fd()), name(work.as_raw_fd()));
        options += if upper.is_volatile { ",volatile" } else { "" };
        writable.extend([dir, work]);
    }
    if options.len() >= crate::page::size() {
        let message = format!("{} layers are too many for this kernel: use an image with fewer layers, or Linux 6.8+", lower.len());
        return Err(io::Error::other(message));
    }
    mount("overlay", target, "overlay", MountFlags::empty(), CString::new(options)?.as_c_str()).map_err(|error| overlay.explain(error))
}

/// Creates a detached mount. A short-lived thread mounts the overlay in a namespace of its own.
pub(super) fn detached(overlay: &Overlay) -> io::Result<OwnedFd> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, || mount_privately(overlay))?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

fn mount_privately(overlay: &Overlay) -> io::Result<OwnedFd> {
    // Any directory can be the mount point, even a layer, because the layers are opened before the
    // mount hides the directory.
    let target = overlay.lower.first().ok_or_else(|| io::Error::other("an overlay needs at least one layer"))?;
    unshare(CloneFlags::CLONE_FS | CloneFlags::CLONE_NEWNS)?;
    mount_change("/", MountPropagationFlags::REC | MountPropagationFlags::DOWNSTREAM)?;
    mount_at(overlay, target)?;
    let clone = open_tree(CWD, target, OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC)?;
    // Unmount explicitly. The thread's mount namespace may briefly outlive the thread, and its
    // mount would keep the upper directory busy.
    unmount(target, UnmountFlags::DETACH)?;
    Ok(clone)
}

fn lower_options(layers: impl Iterator<Item = RawFd>) -> String {
    let disabled = DISABLED.map(|feature| format!("{feature}=off"));
    format!("lowerdir={},{}", layers.map(name).collect::<Vec<_>>().join(":"), disabled.join(","))
}

fn name(descriptor: RawFd) -> String {
    format!("/proc/self/fd/{descriptor}")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::Upper;
    use super::*;

    /// Each layer has a file with its number as the name, and a file `top` that contains the
    /// number.
    fn overlay(root: &Path, layers: usize) -> Overlay {
        let directory = |name: &str| {
            let path = root.join(format!("{}:,\\", "x".repeat(80))).join(name);
            fs::create_dir_all(&path).unwrap();
            path
        };
        let layer = |number: usize| {
            let path = directory(&number.to_string());
            fs::write(path.join(number.to_string()), "").unwrap();
            fs::write(path.join("top"), number.to_string()).unwrap();
            path
        };
        let upper = Upper { dir: directory("upper"), work: directory("work"), is_volatile: true };
        Overlay { lower: (0..layers).map(layer).collect(), upper: Some(upper), context: None }
    }

    #[test]
    fn the_largest_image_mounts_in_layer_order_without_changing_this_namespace() {
        let root = tempfile::tempdir().unwrap();
        // 127 layers of an image, and the runtime's base layer.
        let overlay = overlay(root.path(), 128);
        let mount = detached(&overlay).unwrap();
        let view = Path::new(&name(mount.as_raw_fd())).to_owned();
        assert_eq!(fs::read_dir(&view).unwrap().count(), 129);
        assert_eq!(fs::read_to_string(view.join("top")).unwrap(), "0");
        fs::write(view.join("new"), "").unwrap();
        assert!(overlay.upper.unwrap().dir.join("new").exists());
        assert_eq!(fs::read_dir(&overlay.lower[0]).unwrap().count(), 2, "the mount point is unchanged in this namespace");
    }

    #[test]
    fn the_largest_image_fits_whatever_the_descriptor_numbers_are() {
        assert!(lower_options(std::iter::repeat_n(RawFd::MAX, 130)).len() + ",upperdir=,workdir=,volatile".len() < 4096);
    }

    #[test]
    fn options_that_would_be_cut_off_are_refused() {
        let root = tempfile::tempdir().unwrap();
        let layers = crate::page::size() / "/proc/self/fd/0:".len();
        let error = detached(&overlay(root.path(), layers)).unwrap_err().to_string();
        assert!(error.starts_with(&format!("{layers} layers are too many")), "{error}");
    }
}
