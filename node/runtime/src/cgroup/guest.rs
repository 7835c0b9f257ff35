//! A child cgroup of a container for one exec process or probe. It contains all descendants of that
//! process, so they can be killed together.
//!
//! On v1, the child cgroup is created in only one hierarchy, preferably the freezer. In the others
//! the process joins the container's own cgroup. The container's limits apply either way.

use std::path::{Path, PathBuf};
use std::{fs, io};

use nix::poll::poll;

use super::{Entrance, Layout, ROOT, child_groups, kill_tree};

/// The name of a child cgroup is one of these prefixes followed by the PID of the supervising
/// process.
const CHECK: &str = "probe-";
const EXEC: &str = "exec-";
/// Together with `KILL_INTERVAL_MS`, bounds the wait for killed processes to exit.
const TRIES: u32 = 200;
const PAUSE_MS: u8 = 10;

/// The cgroup of one exec process or probe.
pub(crate) struct GuestGroup {
    folder: PathBuf,
    entrance: Entrance,
}

impl Layout {
    /// Creates the cgroup for a probe. Only one probe runs at a time, so any earlier probe is
    /// killed first, including one that a previous agent started.
    ///
    /// # Errors
    /// Fails if the container's cgroup does not exist because the container has exited.
    pub(crate) fn check_group(&self, container: &str) -> io::Result<GuestGroup> {
        let own = self.own_hierarchy().join(container.trim_start_matches('/'));
        for earlier in child_groups(&own).into_iter().filter(|folder| is_check(folder)) {
            GuestGroup { folder: earlier, entrance: Entrance::default() }.end();
        }
        self.guest_group(container, CHECK)
    }

    /// Creates the cgroup for a command that a user runs in the container.
    ///
    /// # Errors
    /// See [`Layout::probe_group`].
    pub(crate) fn exec_group(&self, container: &str) -> io::Result<GuestGroup> {
        self.guest_group(container, EXEC)
    }

    fn guest_group(&self, container: &str, prefix: &str) -> io::Result<GuestGroup> {
        let own = self.own_hierarchy().join(container.trim_start_matches('/'));
        let folder = own.join(format!("{prefix}{}", std::process::id()));
        // An earlier supervisor with the same PID may have left the cgroup behind.
        if !folder.is_dir() {
            fs::create_dir(&folder)?;
        }
        let others = self.folders(container).into_iter().filter(|other| *other != own);
        Ok(GuestGroup { entrance: self.entrance([folder.clone()].into_iter().chain(others))?, folder })
    }

    fn own_hierarchy(&self) -> PathBuf {
        let has = |name: &&String, wanted: &str| name.split(',').any(|part| part == wanted);
        match self {
            Self::Unified => PathBuf::from(ROOT),
            Self::Split { controllers } => {
                let found = ["freezer", "pids"].iter().find_map(|wanted| controllers.iter().find(|name| has(name, wanted)));
                // Avoid cpuset, whose cgroups reject processes until CPUs are assigned.
                let any = || controllers.iter().find(|name| !has(name, "cpuset"));
                found.or_else(any).map_or_else(|| PathBuf::from(ROOT), |name| Path::new(ROOT).join(name))
            }
        }
    }
}

impl GuestGroup {
    /// Moves the calling process into the cgroup.
    pub(crate) fn join(&self) -> io::Result<()> {
        self.entrance.enter()
    }

    /// Kills all processes in the cgroup.
    pub(crate) fn kill(&self) {
        kill_at_once(&self.folder);
    }

    /// Removes the cgroup if it is empty. Otherwise it is removed with the container.
    pub(crate) fn leave(self) {
        let _ = fs::remove_dir(&self.folder);
    }

    /// Kills all processes and removes the cgroup. Returns false if a process does not exit; the
    /// cgroup is then removed with the container.
    pub(crate) fn end(self) -> bool {
        let cleared = clear(&self.folder);
        for _ in 0..TRIES {
            match fs::remove_dir(&self.folder) {
                Err(error) if cleared && error.raw_os_error() == Some(libc::EBUSY) => pause(),
                Ok(()) | Err(_) => break,
            }
        }
        cleared
    }
}

fn is_check(folder: &Path) -> bool {
    folder.file_name().and_then(|name| name.to_str()).is_some_and(|name| name.starts_with(CHECK))
}

/// Kills processes until the cgroup is empty. Returns false on timeout.
fn clear(folder: &Path) -> bool {
    for _ in 0..TRIES {
        if fs::read_to_string(folder.join("cgroup.procs")).unwrap_or_default().is_empty() {
            return true;
        }
        kill_at_once(folder);
        pause();
    }
    false
}

/// Sleeps briefly. Blocking is fine because the supervising process has no async runtime.
fn pause() {
    let _ = poll(&mut [], PAUSE_MS);
}

/// Kills all processes atomically with `cgroup.kill` (v2, Linux 5.14). Otherwise freezes them
/// during the kill, so that none can escape by forking.
fn kill_at_once(folder: &Path) {
    if fs::write(folder.join("cgroup.kill"), "1").is_ok() {
        return;
    }
    let freezer = folder.join("freezer.state");
    let set = |state: &str| freezer.exists() && fs::write(&freezer, state).is_ok();
    let frozen = set("FROZEN");
    kill_tree(folder);
    if frozen {
        set("THAWED");
    }
}
