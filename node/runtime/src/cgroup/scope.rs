//! The systemd scope that holds all containers on hosts with systemd and cgroup v2.
//!
//! systemd is the only writer of the cgroup tree, except below units with `Delegate=yes`. The
//! daemon's own unit cannot hold the containers, because systemd before version 254 cannot restart
//! a service while controllers are enabled below its cgroup. A transient scope holds them instead.
//!
//! Spawners join the scope before they start a container, so container monitors are in it too.
//! systemd removes the scope when its last process has exited.
//!
//! A container that names a parent slice gets a scope of its own there, which its monitor enters.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::{Layout, ROOT};

/// The scope's cgroup, relative to the root of the tree.
pub(crate) const CGROUP: &str = "/system.slice/cluster-containers.scope";
/// The child cgroup for spawners and container monitors. They cannot run in the scope's own cgroup,
/// because a cgroup that enables controllers for its children cannot contain processes.
const SHIMS: &str = "shims";

/// How many times, and at what interval, a monitor retries entering a scope.
const ENTER_RETRIES: usize = 8;
const ENTER_RETRY_INTERVAL_MS: u8 = 250;

const PROPERTIES: [&str; 3] = [
    "Delegate=yes",
    "TasksMax=infinity",
    // systemd stops units in reverse start order. At shutdown, the scope therefore stays up until
    // these services have stopped the containers gracefully.
    "Before=cluster.service cluster-shutdown.service",
];

/// Whether new containers belong in the scope on this host.
pub(crate) fn is_used(layout: &Layout) -> bool {
    *layout == Layout::Unified && Path::new("/run/systemd/system").is_dir()
}

/// Whether a cgroup is below the scope.
pub(crate) fn contains(group: &str) -> bool {
    Path::new(group).starts_with(CGROUP)
}

pub(super) fn directory() -> PathBuf {
    PathBuf::from(format!("{ROOT}{CGROUP}"))
}

/// Whether a process is in the scope.
pub(crate) fn has_process(pid: u32) -> bool {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
    groups.lines().filter_map(|line| line.strip_prefix("0::")).any(contains)
}

/// Moves a process into the scope, which is started if necessary. This blocks until systemd
/// responds.
///
/// # Errors
/// Fails if systemd rejects the request. That can be temporary, while another process starts the
/// scope or systemd removes it.
pub(crate) fn join(pid: u32) -> io::Result<()> {
    move_into(CGROUP, pid)
}

/// Moves the calling process into a container's own scope. The scope of the container's previous
/// run may still be stopping, so a failure is retried.
pub(super) fn enter(scope: &str) -> io::Result<()> {
    for _ in 0..ENTER_RETRIES {
        if move_into(scope, std::process::id()).is_ok() {
            return Ok(());
        }
        let _ = nix::poll::poll(&mut [], ENTER_RETRY_INTERVAL_MS);
    }
    move_into(scope, std::process::id())
}

/// Moves a process into the scope that has the cgroup `scope`, whose path must be safe in a shell.
fn move_into(scope: &str, pid: u32) -> io::Result<()> {
    let (directory, (slice, unit)) = (PathBuf::from(format!("{ROOT}{scope}")), super::parent::units(scope));
    let shims = directory.join(SHIMS);
    let events = fs::read_to_string(directory.join("cgroup.events")).unwrap_or_default();
    if events.lines().any(|line| line == "populated 1") {
        return fs::write(shims.join("cgroup.procs"), pid.to_string());
    }
    // A scope needs an initial process, so we start a shell in it. The shell moves `pid` into the
    // scope and then exits.
    let script = format!("mkdir -p {0} && echo {pid} >{0}/cgroup.procs", shims.display());
    let output = Command::new("systemd-run")
        .args(["--scope", "--quiet", "--collect", &format!("--slice={slice}"), "--description=cluster containers", "--unit", unit])
        .args(PROPERTIES.map(|property| format!("--property={property}")))
        .args(["/bin/sh", "-c", &script])
        .env_remove("NOTIFY_SOCKET")
        .stdin(Stdio::null())
        .output()
        .map_err(|error| io::Error::new(error.kind(), format!("systemd-run: {error}")))?;
    if output.status.success() {
        return Ok(());
    }
    Err(io::Error::other(format!("systemd-run: {} (see `systemctl status {unit}`)", String::from_utf8_lossy(&output.stderr).trim())))
}
