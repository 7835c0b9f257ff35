//! Probes the kernel features that containers need, without changing the host.
//!
//! The kernel version is not checked, because distributions backport features and a sandbox around
//! the daemon can block them.

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::fs::{OFlags, StatVfsMountFlags, statvfs};
use rustix::mount::{FsOpenFlags, fsopen};
use rustix::process::{PidfdFlags, getpid, pidfd_open};

use crate::cgroup::{self, Layout};
use crate::{seccomp, shim};

/// A feature that the host lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingFeature {
    /// The feature and the error of its probe. It completes the sentence "this host lacks ...".
    pub what: String,
    /// The remedy to suggest to the operator.
    pub fix: &'static str,
}

const NEWER_KERNEL: &str =
    "boot Linux 5.12 or later (Debian 12, Ubuntu 22.04 and RHEL 9 have it); if this host is a container, allow that system call";
const STANDARD_KERNEL: &str = "install the distribution's standard kernel with all its modules, and reboot";
const MOUNT_CGROUPS: &str = "mount cgroup v2 writable: mount -t cgroup2 cgroup2 /sys/fs/cgroup";

/// Checks that this host can run containers. The caller must be root.
///
/// # Errors
/// Returns the first feature that is missing.
pub fn check() -> Result<(), MissingFeature> {
    check_system_calls()?;
    // `fsopen` also loads the file system's kernel module if necessary.
    for name in ["overlay", "devpts", "mqueue"] {
        require(&format!("the file system `{name}` in its kernel"), STANDARD_KERNEL, fsopen(name, FsOpenFlags::FSOPEN_CLOEXEC))?;
    }
    for kind in ["mnt", "pid", "ipc", "uts", "cgroup"] {
        require(&format!("{kind} namespaces"), STANDARD_KERNEL, Path::new("/proc/self/ns").join(kind).symlink_metadata())?;
    }
    require("seccomp filters", STANDARD_KERNEL, seccomp::probe())?;
    check_cgroups()
}

fn check_system_calls() -> Result<(), MissingFeature> {
    let call = |name: &str, result: io::Result<()>| require(&format!("the system call `{name}`"), NEWER_KERNEL, result);
    let opened = |result: rustix::io::Result<_>| Ok(result.map(drop)?);
    call("fsopen", opened(fsopen("tmpfs", FsOpenFlags::FSOPEN_CLOEXEC)))?;
    call("mount_setattr", shim::probe_mount_setattr())?;
    call("openat2", File::open("/").and_then(|root| opened(cluster_paths::open(root, "", OFlags::PATH, cluster_paths::Policy::InRoot))))?;
    call("pidfd_open", opened(pidfd_open(getpid(), PidfdFlags::empty())))
}

fn check_cgroups() -> Result<(), MissingFeature> {
    let layout = require("cgroups in /sys/fs/cgroup", MOUNT_CGROUPS, Layout::detect())?;
    let devices = layout.hierarchy("devices").ok_or_else(|| io::Error::other("found no cgroup v2 and no v1 `devices` controller"));
    let devices = Path::new(cgroup::ROOT).join(require("cgroups in /sys/fs/cgroup", MOUNT_CGROUPS, devices)?);
    require("writable cgroups", MOUNT_CGROUPS, check_writable(&devices))?;
    if layout == Layout::Unified {
        require("BPF device filters for cgroups", STANDARD_KERNEL, cgroup::probe_device_filter())?;
    }
    // A missing controller is only a warning, because containers without such a limit can still
    // run.
    for controller in ["cpu", "memory", "pids"].into_iter().filter(|controller| !layout.has_controller(controller)) {
        tracing::warn!(
            controller,
            "a cgroup controller is disabled, so containers that limit its resource cannot start; check the kernel command line"
        );
    }
    Ok(())
}

fn check_writable(hierarchy: &Path) -> io::Result<()> {
    if statvfs(hierarchy)?.f_flag.contains(StatVfsMountFlags::RDONLY) {
        return Err(io::Error::other(format!("{} is read-only", hierarchy.display())));
    }
    Ok(())
}

fn require<T>(feature: &str, fix: &'static str, probed: Result<T, impl std::fmt::Display>) -> Result<T, MissingFeature> {
    probed.map_err(|error| MissingFeature { what: format!("{feature} ({error})"), fix })
}

#[cfg(test)]
mod tests {
    use nix::sched::{CloneFlags, unshare};
    use rustix::mount::{MountFlags, MountPropagationFlags, mount, mount_change, mount_remount};
    use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};

    use super::*;

    /// Runs the check in a thread that has changed its own view of the host.
    fn missing_after(change: impl FnOnce() + Send + 'static) -> MissingFeature {
        let thread = std::thread::spawn(|| {
            unshare(CloneFlags::CLONE_FS | CloneFlags::CLONE_NEWNS).unwrap();
            mount_change("/", MountPropagationFlags::REC | MountPropagationFlags::PRIVATE).unwrap();
            change();
            check().unwrap_err()
        });
        thread.join().unwrap()
    }

    fn remove_call(number: i64) {
        let (rules, absent) = ([(number, Vec::new())].into(), SeccompAction::Errno(libc::ENOSYS.unsigned_abs()));
        let filter = SeccompFilter::new(rules, SeccompAction::Allow, absent, std::env::consts::ARCH.try_into().unwrap()).unwrap();
        seccompiler::apply_filter(&BpfProgram::try_from(filter).unwrap()).unwrap();
    }

    #[test]
    fn a_host_that_runs_these_tests_is_accepted() {
        assert_eq!(check(), Ok(()));
    }

    #[test]
    fn a_missing_system_call_is_reported_by_name() {
        let calls = [
            (libc::SYS_fsopen, "`fsopen`"),
            (libc::SYS_mount_setattr, "`mount_setattr`"),
            (libc::SYS_openat2, "`openat2`"),
            (libc::SYS_pidfd_open, "`pidfd_open`"),
            (libc::SYS_seccomp, "seccomp"),
        ];
        for (number, name) in calls {
            let missing = missing_after(move || remove_call(number));
            assert!(missing.what.contains(name), "{missing:?}");
        }
    }

    #[test]
    fn missing_or_unusable_cgroups_are_refused() {
        let cover = |kind: &str| mount(kind, cgroup::ROOT, kind, MountFlags::empty(), None).unwrap();
        // The kernel refuses to mount a file system directly on itself.
        let unified = move || ["tmpfs", "cgroup2"].into_iter().for_each(cover);
        assert!(missing_after(move || cover("tmpfs")).what.starts_with("cgroups in /sys/fs/cgroup"));
        let read_only = missing_after(move || {
            unified();
            mount_remount(cgroup::ROOT, MountFlags::BIND | MountFlags::RDONLY, "").unwrap();
        });
        assert_eq!(read_only, MissingFeature { what: "writable cgroups (/sys/fs/cgroup/ is read-only)".to_owned(), fix: MOUNT_CGROUPS });
        let without_bpf = missing_after(move || {
            unified();
            remove_call(libc::SYS_bpf);
        });
        assert!(without_bpf.what.starts_with("BPF device filters"), "{without_bpf:?}");
    }
}
