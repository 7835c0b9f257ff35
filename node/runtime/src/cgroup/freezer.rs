//! Freezes and thaws all processes in a cgroup.

use std::fs;
use std::io;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::Layout;

/// The freezer of one cgroup.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Freezer {
    directory: PathBuf,
    is_unified: bool,
}

impl Layout {
    /// Returns the cgroup's freezer, or `None` if the host has no freezer controller.
    pub(crate) fn freezer(&self, group: &str) -> Option<Freezer> {
        let directory = self.directory("freezer", group)?;
        Some(Freezer { directory, is_unified: *self == Self::Unified })
    }
}

impl Freezer {
    /// Starts freezing the processes, or thaws them.
    ///
    /// # Errors
    /// The cgroup no longer exists.
    pub fn set_frozen(&self, is_held: bool) -> io::Result<()> {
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
