//! Moves a process into its container's AppArmor profile and SELinux domain.
//!
//! The change takes effect at once instead of at the next `exec`, so that it includes the init.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::{AsFd as _, BorrowedFd};

use crate::confinement::{Confinement, Label};

/// The calling process's attribute files, each with the command to write to it.
pub(super) struct PendingConfinement {
    profile: Option<(File, String)>,
    label: Option<(File, String)>,
}

impl PendingConfinement {
    /// Opens the files in the host's `/proc`, where no image or mount can replace them.
    pub(super) fn open(Confinement { profile, label }: &Confinement) -> io::Result<Self> {
        let open = |path: &str, command: String| File::options().write(true).open(path).map(|file| (file, command));
        Ok(Self {
            profile: profile.as_ref().map(|name| open("/proc/self/attr/apparmor/current", format!("changeprofile {name}"))).transpose()?,
            label: label.as_ref().map(|label| open("/proc/self/attr/current", label.process.clone())).transpose()?,
        })
    }

    pub(super) fn descriptors(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.profile.iter().chain(&self.label).map(|(file, _)| file.as_fd())
    }

    /// Confines the process, and calls `drop_privileges` in between. Ubuntu lets only a privileged
    /// process choose its profile, and a domain may not be allowed to change its user or limits.
    pub(super) fn apply(self, drop_privileges: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let write = |attribute: Option<(File, String)>| {
            let Some((mut file, command)) = attribute else { return Ok(()) };
            file.write_all(command.as_bytes()).map_err(|error| io::Error::other(format!("{command}: {error}")))
        };
        write(self.profile).and_then(|()| drop_privileges()).and_then(|()| write(self.label))
    }
}

/// Gives the sockets that `create` makes a container's label. A confined process could not report a
/// missing program through a socket of the daemon's domain.
pub(super) fn with_socket_label<T>(label: Option<&Label>, create: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    const ATTRIBUTE: &str = "/proc/self/attr/sockcreate";
    let Some(label) = label else { return create() };
    std::fs::write(ATTRIBUTE, &label.process)?;
    let created = create();
    std::fs::write(ATTRIBUTE, "\n").and(created)
}
