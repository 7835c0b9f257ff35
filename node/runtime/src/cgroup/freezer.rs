//! Freezes and thaws all processes in a cgroup.

use std::fs;
use std::io;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Layout;
use crate::fence::Fence;
use crate::record::Record;

/// The freezer of one cgroup.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Freezer {
    directory: PathBuf,
    is_unified: bool,
    #[serde(default)]
    fence: Fence,
}

impl Record {
    /// Returns the container's freezer, or `None` if the host has no freezer controller.
    pub(crate) fn freezer(&self) -> Option<Freezer> {
        let directory = self.layout.directory("freezer", &self.cgroup)?;
        Some(Freezer { directory, is_unified: self.layout == Layout::Unified, fence: Fence::of(self) })
    }
}

impl Freezer {
    /// Starts freezing the processes, or thaws them. A container without a permit for its volumes stays frozen, and its
    /// monitor thaws it when it has one.
    ///
    /// # Errors
    /// The cgroup no longer exists.
    pub fn set_frozen(&self, is_held: bool) -> io::Result<()> {
        self.write(is_held || !self.fence.allows_writes())
    }

    /// Thaws processes that have been sent SIGKILL, which cgroup v1 does not deliver to frozen ones.
    pub(crate) fn release_killed(&self) -> io::Result<()> {
        self.write(false)
    }

    fn write(&self, is_held: bool) -> io::Result<()> {
        let (file, word) = match (self.is_unified, is_held) {
            (true, true) => ("cgroup.freeze", "1"),
            (true, false) => ("cgroup.freeze", "0"),
            (false, true) => ("freezer.state", "FROZEN"),
            (false, false) => ("freezer.state", "THAWED"),
        };
        fs::write(self.directory.join(file), word)
    }

    /// Returns whether all processes are frozen. A process that is waiting for disk I/O freezes
    /// slightly later.
    ///
    /// # Errors
    /// The cgroup no longer exists.
    pub fn is_frozen(&self) -> io::Result<bool> {
        if self.is_unified {
            return Ok(fs::read_to_string(self.directory.join("cgroup.events"))?.lines().any(|line| line == "frozen 1"));
        }
        Ok(fs::read_to_string(self.directory.join("freezer.state"))?.trim() == "FROZEN")
    }
}
