//! Overlay mounts for containers and builds. They are returned as descriptors of detached mounts,
//! which disappear when the descriptor is closed.
//!
//! Linux 6.8 accepts layers one at a time (`lowerdir+`). Older kernels need `mount(2)`, and
//! therefore a mount point in a private mount namespace: see `legacy`.

mod legacy;

use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags};
use rustix::io::Errno;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MoveMountFlags, fsconfig_create, fsconfig_set_flag, fsconfig_set_string, fsmount, fsopen,
    move_mount,
};

/// The overlayfs features that we turn off, because a kernel may enable them by default. With any
/// of them, the upper directory would not be usable as a self-contained layer.
const DISABLED: [&str; 4] = ["redirect_dir", "metacopy", "index", "xino"];

/// The directories of an overlay mount.
pub(crate) struct Overlay {
    /// The read-only layers, topmost first.
    pub(crate) lower: Vec<PathBuf>,
    pub(crate) upper: Option<Upper>,
    /// The SELinux context that all files appear to have.
    pub(crate) context: Option<String>,
}

/// The writable layer of an overlay.
pub(crate) struct Upper {
    pub(crate) dir: PathBuf,
    /// The kernel's scratch directory, on the same file system.
    pub(crate) work: PathBuf,
    /// Skips syncing, for data that need not survive a reboot.
    pub(crate) is_volatile: bool,
}

impl Overlay {
    /// Creates a detached mount. Returns `None` if that requires `mount(2)`: on kernels without
    /// `lowerdir+`, and for paths of more than 255 bytes.
    pub(crate) fn try_detached(&self) -> io::Result<Option<OwnedFd>> {
        let context = fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC)?;
        // Detect kernels older than Linux 6.5 by passing an invalid option. They accept any option
        // here and write an error to the kernel log only when the mount is created, so we do not
        // try `lowerdir+` on them. Later kernels reject the option immediately without logging.
        if fsconfig_set_flag(&context, "no-such-option").is_ok() {
            return Ok(None);
        }
        match self.configure(&context) {
            Err(Errno::INVAL) => Ok(None),
            other => other.and_then(|()| create(&context)).map(Some).map_err(|error| self.explain(error)),
        }
    }

    /// Mounts the overlay on a directory. The caller must be in a private mount namespace.
    pub(crate) fn mount_at(&self, target: &Path) -> io::Result<()> {
        match self.try_detached()? {
            Some(mount) => Ok(move_mount(mount, "", CWD, target, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?),
            None => legacy::mount_at(self, target),
        }
    }

    /// Creates a detached mount on any kernel. It may start a thread, so the shim must not call it.
    fn detached(&self) -> io::Result<OwnedFd> {
        self.try_detached()?.map_or_else(|| legacy::detached(self), Ok)
    }

    fn configure(&self, context: &OwnedFd) -> Result<(), Errno> {
        self.lower.iter().try_for_each(|layer| fsconfig_set_string(context, "lowerdir+", layer))?;
        DISABLED.into_iter().try_for_each(|feature| fsconfig_set_string(context, feature, "off"))?;
        self.context.iter().try_for_each(|label| fsconfig_set_string(context, "context", label))?;
        let Some(upper) = &self.upper else { return Ok(()) };
        fsconfig_set_string(context, "upperdir", &upper.dir)?;
        fsconfig_set_string(context, "workdir", &upper.work)?;
        if upper.is_volatile { fsconfig_set_flag(context, "volatile") } else { Ok(()) }
    }

    /// Adds hints to a mount error, because the kernel reports most causes only in its log.
    fn explain(&self, error: Errno) -> io::Error {
        let hint = match (&self.upper, error) {
            (Some(upper), Errno::INVAL) => format!("{} must be on a local file system such as ext4 or XFS; ", upper.dir.display()),
            _ => String::new(),
        };
        let message = format!("failed to mount an overlay of {} layers: {error} ({hint}`dmesg` shows the reason)", self.lower.len());
        io::Error::new(error.kind(), message)
    }
}

fn create(context: &OwnedFd) -> Result<OwnedFd, Errno> {
    fsconfig_create(context)?;
    fsmount(context, FsMountFlags::FSMOUNT_CLOEXEC, MountAttrFlags::empty())
}

fn open_directory(path: &Path) -> io::Result<OwnedFd> {
    let opened = rustix::fs::open(path, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
    opened.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
}

fn topmost_first(layers: &[PathBuf]) -> Vec<PathBuf> {
    layers.iter().rev().cloned().collect()
}

/// Opens the merged view of layers, given lowest first, for reading.
///
/// # Errors
/// The kernel refuses the mount.
pub fn readable(layers: &[PathBuf]) -> io::Result<OwnedFd> {
    match layers {
        [] => Ok(create(&fsopen("tmpfs", FsOpenFlags::FSOPEN_CLOEXEC)?)?),
        [only] => open_directory(only),
        several => Overlay { lower: topmost_first(several), upper: None, context: None }.detached(),
    }
}

/// Opens the merged view of layers, given lowest first, for writing. Changes go into `upper`, and `work`
/// is the kernel's scratch directory on the same file system.
///
/// # Errors
/// The kernel refuses the mount.
pub fn writable(layers: &[PathBuf], upper: &Path, work: &Path) -> io::Result<OwnedFd> {
    if layers.is_empty() {
        return open_directory(upper);
    }
    let upper = Upper { dir: upper.to_owned(), work: work.to_owned(), is_volatile: true };
    Overlay { lower: topmost_first(layers), upper: Some(upper), context: None }.detached()
}
