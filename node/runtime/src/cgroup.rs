//! Manages the cgroups of containers.
//!
//! This module detects the host's layout (v2, v1, or the hybrid of v1 controllers and an empty v2
//! tree), creates cgroups with their limits, reads OOM kill counts, kills remaining processes and
//! removes cgroups. It is used by the container monitor and the agent.

mod create;
mod devices;
mod exec_group;
mod freezer;
mod join;
mod limits;
pub(crate) mod parent;
pub(crate) mod scope;
mod tuning;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rustix::fs::{Access, access, statfs};
use serde::{Deserialize, Serialize};

use crate::ContainerConfig;

pub(crate) use devices::probe_device_filter;
pub(crate) use exec_group::ExecCgroup;
pub use freezer::Freezer;
pub(crate) use join::CgroupJoiner;

/// The standard mount point of the cgroup hierarchies.
pub(crate) const ROOT: &str = "/sys/fs/cgroup";

/// The file in a container's directory in which its monitor names the settings that the host lacks.
pub(crate) const SKIPPED_SETTINGS_FILE: &str = "skipped-settings";

/// Magic number of a cgroup2 file system (`CGROUP2_SUPER_MAGIC` in `linux/magic.h`).
const CGROUP2_MAGIC: u64 = 0x6367_7270;

/// The layout of the host's cgroup hierarchies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Layout {
    /// cgroup v2: one hierarchy with every controller.
    Unified,
    /// cgroup v1: one hierarchy per controller. This includes the hybrid layout, whose v2 tree has
    /// none of the controllers used here.
    Split {
        /// The directory names of the mounted controllers in `/sys/fs/cgroup`, such as `memory` or
        /// `cpu,cpuacct`.
        controllers: Vec<String>,
    },
}

/// The v1 controllers in which a container gets a cgroup.
const CONTROLLERS: [&str; 10] = ["cpu", "cpuacct", "cpuset", "devices", "freezer", "hugetlb", "memory", "pids", "perf_event", "blkio"];

/// The other v1 hierarchies in which Docker gives a container a cgroup. They set no limits, but
/// systemd and nested container engines expect to find them.
const OPTIONAL_HIERARCHIES: [&str; 5] = ["misc", "net_cls", "net_prio", "rdma", "systemd"];

fn is_listed(hierarchy: &str, names: &[&str]) -> bool {
    hierarchy.split(',').any(|part| names.contains(&part))
}

/// Returns whether this host has only cgroup v2.
#[must_use]
pub fn has_cgroup_v2() -> bool {
    statfs(ROOT).is_ok_and(|found| u64::try_from(found.f_type) == Ok(CGROUP2_MAGIC))
}

impl Layout {
    /// Detects the layout of this host.
    pub fn detect() -> io::Result<Self> {
        if u64::try_from(statfs(ROOT)?.f_type) == Ok(CGROUP2_MAGIC) {
            return Ok(Self::Unified);
        }
        let mut controllers = Vec::new();
        for entry in std::fs::read_dir(ROOT)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_optional = is_listed(&name, &OPTIONAL_HIERARCHIES) && access(entry.path().join("tasks"), Access::WRITE_OK).is_ok();
            if entry.file_type()?.is_dir() && (is_optional || is_listed(&name, &CONTROLLERS)) {
                controllers.push(name);
            }
        }
        controllers.sort();
        Ok(Self::Split { controllers })
    }

    /// Returns the hierarchies in which a container gets a cgroup.
    pub(crate) fn for_container(&self, config: &ContainerConfig) -> Self {
        let mut layout = self.clone();
        if let Self::Split { controllers } = &mut layout {
            controllers.retain(|name| config.follows_docker() || is_listed(name, &CONTROLLERS));
        }
        layout
    }

    /// Returns the cgroup's directory in each hierarchy.
    pub(crate) fn directories(&self, group: &str) -> Vec<PathBuf> {
        let relative = group.trim_start_matches('/');
        match self {
            Self::Unified => vec![Path::new(ROOT).join(relative)],
            Self::Split { controllers } => controllers.iter().map(|name| Path::new(ROOT).join(name).join(relative)).collect(),
        }
    }

    /// Returns the cgroup's directory on a cgroup v2 host, or `None` on v1.
    pub(crate) fn unified(&self, group: &str) -> Option<PathBuf> {
        match self {
            Self::Unified => Some(Path::new(ROOT).join(group.trim_start_matches('/'))),
            Self::Split { .. } => None,
        }
    }

    /// Returns the cgroup's directory for a controller, or `None` if the host lacks the controller.
    fn directory(&self, controller: &str, group: &str) -> Option<PathBuf> {
        Some(Path::new(ROOT).join(self.hierarchy(controller)?).join(group.trim_start_matches('/')))
    }

    /// Returns the directory of a controller's hierarchy relative to the root, or `None` if the
    /// host lacks the controller.
    pub(crate) fn hierarchy(&self, controller: &str) -> Option<&str> {
        match self {
            Self::Unified => Some(""),
            Self::Split { controllers } => {
                controllers.iter().find(|name| name.split(',').any(|part| part == controller)).map(String::as_str)
            }
        }
    }

    /// Returns the number of processes in the cgroup that the OOM killer has killed.
    pub(crate) fn oom_kills(&self, group: &str) -> u64 {
        let relative = group.trim_start_matches('/');
        let file = match self {
            Self::Unified => Path::new(ROOT).join(relative).join("memory.events"),
            Self::Split { .. } => Path::new(ROOT).join("memory").join(relative).join("memory.oom_control"),
        };
        let text = std::fs::read_to_string(file).unwrap_or_default();
        text.lines().find_map(|line| line.strip_prefix("oom_kill ")).and_then(|count| count.trim().parse().ok()).unwrap_or(0)
    }

    /// Returns the PIDs in the cgroup and its descendants.
    pub(crate) fn processes(&self, group: &str) -> Vec<i32> {
        let all: BTreeSet<i32> = self.directories(group).iter().flat_map(|directory| members(directory)).collect();
        all.into_iter().collect()
    }

    /// Sends SIGKILL to every process in the cgroup and its descendants.
    pub(crate) fn kill(&self, group: &str) {
        for directory in self.directories(group) {
            kill_tree(&directory);
        }
    }

    /// Removes a cgroup and its descendants. Succeeds if it does not exist.
    ///
    /// # Errors
    /// Returns the first removal error, usually because the cgroup still has a process.
    pub(crate) fn remove(&self, group: &str) -> io::Result<()> {
        let mut outcome = Ok(());
        for directory in self.directories(group) {
            let removed = remove_tree(&directory);
            if outcome.is_ok() {
                outcome = removed;
            }
        }
        outcome
    }

    /// Removes a parent cgroup if it is empty.
    pub(crate) fn remove_if_empty(&self, group: &str) {
        for directory in self.directories(group) {
            let _ = std::fs::remove_dir(directory);
        }
    }
}

fn kill_tree(directory: &Path) {
    for pid in members(directory) {
        let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
    }
}

fn members(directory: &Path) -> Vec<i32> {
    let below = child_groups(directory).into_iter().flat_map(|child| members(&child));
    let own = std::fs::read_to_string(directory.join("cgroup.procs")).unwrap_or_default();
    below.chain(own.lines().filter_map(|line| line.parse().ok()).filter(|pid| *pid > 1)).collect()
}

fn remove_tree(directory: &Path) -> io::Result<()> {
    let remove = || match std::fs::remove_dir(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    };
    // Try removal first: most cgroups have no children, and listing one is slower than removing it.
    remove().or_else(|_| child_groups(directory).iter().try_for_each(|child| remove_tree(child)).and_then(|()| remove()))
}

fn child_groups(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path()).collect()
}
