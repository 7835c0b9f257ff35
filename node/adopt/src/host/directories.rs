//! Renames between two directories of one file system, even if they are reached through different mounts.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{CWD, Mode, OFlags, RenameFlags, openat, renameat_with};
use rustix::io::Errno;
use rustix::mount::{OpenTreeFlags, open_tree};

/// Two directories between which entries can be renamed.
pub(super) struct Pair {
    directories: [File; 2],
    /// Keeps a private copy of a mount alive.
    _mount: Option<File>,
}

impl Pair {
    /// Opens two directories, or returns `None` if only a copy can bring files from one to the other.
    pub(super) fn open(one: &Path, other: &Path) -> io::Result<Option<Self>> {
        let paths = [one.canonicalize()?, other.canonicalize()?];
        let direct = Self { directories: [File::open(&paths[0])?, File::open(&paths[1])?], _mount: None };
        let identities = direct.identities()?;
        if identities[0].0 != identities[1].0 {
            return Ok(None);
        }
        if direct.shares_mount() {
            return Ok(Some(direct));
        }
        // Docker may mount its directory onto itself. A copy of the mount below has both directories, without that mount.
        let common = paths[0].ancestors().find(|ancestor| paths[1].starts_with(ancestor)).unwrap_or(Path::new("/"));
        let mount = File::from(open_tree(CWD, common, OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC)?);
        let below = |path: &Path| {
            let relative = Path::new(".").join(path.strip_prefix(common).ok()?);
            openat(&mount, relative, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty()).ok().map(File::from)
        };
        let (Some(first), Some(second)) = (below(&paths[0]), below(&paths[1])) else { return Ok(None) };
        let pair = Self { directories: [first, second], _mount: Some(mount) };
        Ok((pair.identities()? == identities).then_some(pair))
    }

    fn identities(&self) -> io::Result<[(u64, u64); 2]> {
        let identity = |directory: &File| directory.metadata().map(|found| (found.dev(), found.ino()));
        Ok([identity(&self.directories[0])?, identity(&self.directories[1])?])
    }

    /// The kernel compares the mounts before it looks for the names.
    fn shares_mount(&self) -> bool {
        let [one, other] = &self.directories;
        renameat_with(one, ".absent", other, ".absent", RenameFlags::EXCHANGE) != Err(Errno::XDEV)
    }

    /// Exchanges an entry of the first directory with one of the second, atomically and durably.
    pub(super) fn exchange(&self, first: &str, second: &str) -> io::Result<()> {
        let [one, other] = &self.directories;
        renameat_with(one, first, other, second, RenameFlags::EXCHANGE)?;
        one.sync_all().and_then(|()| other.sync_all())
    }
}
