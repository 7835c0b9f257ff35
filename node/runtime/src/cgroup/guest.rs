//! The control group of one guest of a container, below the container's: whatever the guest starts is in it, so all of it can be killed.
//!
//! With v1 only one hierarchy gets a group of its own, the freezer where there is one; in the others a guest is in its container's group,
//! and so held to the container's limits everywhere.

use std::path::{Path, PathBuf};
use std::{fs, io};

use nix::poll::poll;

use super::{Entrance, Layout, ROOT, child_groups, kill_tree};

/// Names of groups below the container's begin so, and the PID of who attends the guest follows.
const CHECK: &str = "probe-";
const EXEC: &str = "exec-";
/// How long killed processes may take to go.
const TRIES: u32 = 200;
const PAUSE_MS: u8 = 10;

/// A group for one guest.
pub(crate) struct GuestGroup {
    folder: PathBuf,
    entrance: Entrance,
}

impl Layout {
    /// Makes the group of a check. There is one at a time: what an earlier one left, or still does for an agent that is gone, is killed.
    ///
    /// # Errors
    /// The container's group is not there: it has ended.
    pub(crate) fn check_group(&self, container: &str) -> io::Result<GuestGroup> {
        let own = self.own_hierarchy().join(container.trim_start_matches('/'));
        for earlier in child_groups(&own).into_iter().filter(|folder| is_check(folder)) {
            GuestGroup { folder: earlier, entrance: Entrance::default() }.end();
        }
        self.guest_group(container, CHECK)
    }

    /// Makes the group of what a user runs in the container.
    ///
    /// # Errors
    /// As [`Layout::check_group`].
    pub(crate) fn exec_group(&self, container: &str) -> io::Result<GuestGroup> {
        self.guest_group(container, EXEC)
    }

    fn guest_group(&self, container: &str, prefix: &str) -> io::Result<GuestGroup> {
        let own = self.own_hierarchy().join(container.trim_start_matches('/'));
        let folder = own.join(format!("{prefix}{}", std::process::id()));
        // An earlier attendant with this number may have left one.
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
                // A group of cpuset takes no process before it is given processors, so that one is the last choice.
                let any = || controllers.iter().find(|name| !has(name, "cpuset"));
                found.or_else(any).map_or_else(|| PathBuf::from(ROOT), |name| Path::new(ROOT).join(name))
            }
        }
    }
}

impl GuestGroup {
    /// Moves the calling process into it.
    pub(crate) fn join(&self) -> io::Result<()> {
        self.entrance.enter()
    }

    /// Kills what is in it now.
    pub(crate) fn kill(&self) {
        kill_at_once(&self.folder);
    }

    /// Takes it away if nothing is in it; else it goes with the container.
    pub(crate) fn leave(self) {
        let _ = fs::remove_dir(&self.folder);
    }

    /// Kills whatever is in it and takes it away. False when something does not end: then it goes with the container.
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

/// Kills until nothing is left.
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

/// Only who attends a guest waits here, a process without an async runtime.
fn pause() {
    let _ = poll(&mut [], PAUSE_MS);
}

/// One blow for all of them where the kernel has it (v2, 5.14). Elsewhere they are frozen meanwhile, so that none forks away from it.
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
