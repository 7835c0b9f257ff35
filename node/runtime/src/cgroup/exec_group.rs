//! A child cgroup of a container for one exec process or probe. It contains all descendants of that
//! process, so they can be killed together.
//!
//! On v1, the child cgroup is created in only one hierarchy, preferably the freezer. In the others
//! the process joins the container's own cgroup. The container's limits apply either way.

use std::path::{Path, PathBuf};
use std::{fs, io};

use nix::poll::poll;

use super::{CgroupJoiner, Layout, ROOT, child_groups, kill_tree};

/// The name of a child cgroup is one of these prefixes followed by the PID of the supervising
/// process.
const PROBE_PREFIX: &str = "probe-";
const EXEC_PREFIX: &str = "exec-";
/// Together with `KILL_INTERVAL_MS`, bounds the wait for killed processes to exit.
const KILL_ATTEMPTS: u32 = 200;
const KILL_INTERVAL_MS: u8 = 10;

/// The cgroup of one exec process or probe.
pub(crate) struct ExecCgroup {
    directory: PathBuf,
    entrance: CgroupJoiner,
}

impl Layout {
    /// Creates the cgroup for a probe. Only one probe runs at a time, so any earlier probe is
    /// killed first, including one that a previous agent started.
    ///
    /// # Errors
    /// Fails if the container's cgroup does not exist because the container has exited.
    pub(crate) fn probe_group(&self, container: &str) -> io::Result<ExecCgroup> {
        let own = self.own_hierarchy().join(container.trim_start_matches('/'));
        for earlier in child_groups(&own).into_iter().filter(|directory| is_probe_group(directory)) {
            ExecCgroup { directory: earlier, entrance: CgroupJoiner::default() }.kill_and_remove();
        }
        self.create_child_group(container, PROBE_PREFIX)
    }

    /// Creates the cgroup for a command that a user runs in the container.
    ///
    /// # Errors
    /// See [`Layout::probe_group`].
    pub(crate) fn exec_group(&self, container: &str) -> io::Result<ExecCgroup> {
        self.create_child_group(container, EXEC_PREFIX)
    }

    fn create_child_group(&self, container: &str, prefix: &str) -> io::Result<ExecCgroup> {
        let own = self.own_hierarchy().join(container.trim_start_matches('/'));
        let directory = own.join(format!("{prefix}{}", std::process::id()));
        // An earlier supervisor with the same PID may have left the cgroup behind.
        if !directory.is_dir() {
            fs::create_dir(&directory)?;
        }
        let others = self.directories(container).into_iter().filter(|other| *other != own);
        Ok(ExecCgroup { entrance: self.joiner([directory.clone()].into_iter().chain(others))?, directory })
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

impl ExecCgroup {
    /// Moves the calling process into the cgroup.
    pub(crate) fn join(&self) -> io::Result<()> {
        self.entrance.enter()
    }

    /// Kills all processes in the cgroup.
    pub(crate) fn kill(&self) {
        kill_at_once(&self.directory);
    }

    /// Removes the cgroup if it is empty. Otherwise it is removed with the container.
    pub(crate) fn remove_if_empty(self) {
        let _ = fs::remove_dir(&self.directory);
    }

    /// Kills all processes and removes the cgroup. Returns false if a process does not exit; the
    /// cgroup is then removed with the container.
    pub(crate) fn kill_and_remove(self) -> bool {
        let cleared = kill_until_empty(&self.directory);
        for _ in 0..KILL_ATTEMPTS {
            match fs::remove_dir(&self.directory) {
                Err(error) if cleared && error.raw_os_error() == Some(libc::EBUSY) => pause(),
                Ok(()) | Err(_) => break,
            }
        }
        cleared
    }
}

fn is_probe_group(directory: &Path) -> bool {
    directory.file_name().and_then(|name| name.to_str()).is_some_and(|name| name.starts_with(PROBE_PREFIX))
}

/// Kills processes until the cgroup is empty. Returns false on timeout.
fn kill_until_empty(directory: &Path) -> bool {
    for _ in 0..KILL_ATTEMPTS {
        if fs::read_to_string(directory.join("cgroup.procs")).unwrap_or_default().is_empty() {
            return true;
        }
        kill_at_once(directory);
        pause();
    }
    false
}

/// Sleeps briefly. Blocking is fine because the supervising process has no async runtime.
fn pause() {
    let _ = poll(&mut [], KILL_INTERVAL_MS);
}

/// Kills all processes atomically with `cgroup.kill` (v2, Linux 5.14). Otherwise freezes them
/// during the kill, so that none can escape by forking.
fn kill_at_once(directory: &Path) {
    if fs::write(directory.join("cgroup.kill"), "1").is_ok() {
        return;
    }
    let freezer = directory.join("freezer.state");
    let set = |state: &str| freezer.exists() && fs::write(&freezer, state).is_ok();
    let frozen = set("FROZEN");
    kill_tree(directory);
    if frozen {
        set("THAWED");
    }
}
