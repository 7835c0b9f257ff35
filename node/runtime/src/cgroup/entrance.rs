//! How a process enters control groups by itself. The files are opened beforehand: inside a container they cannot be.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::PathBuf;

use super::Layout;

/// See the module.
#[derive(Default)]
pub(crate) struct Entrance(Vec<File>);

impl Layout {
    /// The way into some folders, one of each hierarchy.
    pub(crate) fn entrance(&self, folders: impl IntoIterator<Item = PathBuf>) -> io::Result<Entrance> {
        // To move a process, the kernel stops all forks and waits for every processor: 6 to 23 ms. A thread that moves itself is spared that,
        // where v1 lets it.
        let file = if *self == Self::Unified { "cgroup.procs" } else { "tasks" };
        folders.into_iter().map(|folder| File::options().write(true).open(folder.join(file))).collect::<io::Result<_>>().map(Entrance)
    }
}

impl Entrance {
    /// Moves the calling process, which has one thread.
    pub(crate) fn enter(&self) -> io::Result<()> {
        // 0 is the writer itself, also where it is not known by the number that it has here.
        self.0.iter().try_for_each(|mut file| file.write_all(b"0"))
    }
}
