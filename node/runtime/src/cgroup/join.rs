//! Lets a process move itself into cgroups. The files are opened in advance, because they are not
//! accessible inside a container.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::PathBuf;

use super::Layout;

/// The open `cgroup.procs` or `tasks` files of the cgroups to join.
#[derive(Default)]
pub(crate) struct CgroupJoiner(Vec<File>);

impl Layout {
    /// Opens the files needed to join the given cgroup directories, one per hierarchy.
    pub(crate) fn joiner(&self, directories: impl IntoIterator<Item = PathBuf>) -> io::Result<CgroupJoiner> {
        // To move a process, the kernel blocks all forks and synchronizes with every CPU, which
        // takes 6 to 23 ms. On v1, a thread that moves itself through `tasks` avoids that cost.
        let file = if *self == Self::Unified { "cgroup.procs" } else { "tasks" };
        directories
            .into_iter()
            .map(|directory| File::options().write(true).open(directory.join(file)))
            .collect::<io::Result<_>>()
            .map(CgroupJoiner)
    }
}

impl CgroupJoiner {
    /// Moves the calling process, which must be single-threaded, into the cgroups.
    pub(crate) fn enter(&self) -> io::Result<()> {
        // 0 means the writing process, regardless of its PID namespace.
        self.0.iter().try_for_each(|mut file| file.write_all(b"0"))
    }
}
