//! Holds all processes of a control group where they are, and lets them go on.

use std::fs;
use std::io;
use std::path::PathBuf;

use super::Layout;

/// See the module.
#[derive(Debug, Clone)]
pub(crate) struct Freezer {
    folder: PathBuf,
    is_unified: bool,
}

impl Layout {
    /// What freezes a group; nothing where the host has no such controller.
    pub(crate) fn freezer(&self, group: &str) -> Option<Freezer> {
        let folder = self.folder("freezer", group)?;
        Some(Freezer { folder, is_unified: *self == Self::Unified })
    }
}

impl Freezer {
    /// Begins to hold them, or lets them go on.
    pub(crate) fn hold(&self, is_held: bool) -> io::Result<()> {
        let (file, word) = match (self.is_unified, is_held) {
            (true, true) => ("cgroup.freeze", "1"),
            (true, false) => ("cgroup.freeze", "0"),
            (false, true) => ("freezer.state", "FROZEN"),
            (false, false) => ("freezer.state", "THAWED"),
        };
        fs::write(self.folder.join(file), word)
    }

    /// Whether they all stand still. One that waits for a disk does so a moment later.
    pub(crate) fn is_still(&self) -> io::Result<bool> {
        if self.is_unified {
            return Ok(fs::read_to_string(self.folder.join("cgroup.events"))?.lines().any(|line| line == "frozen 1"));
        }
        Ok(fs::read_to_string(self.folder.join("freezer.state"))?.trim() == "FROZEN")
    }
}
