//! Passes the directory of a volume between Docker and the cluster without copying it. At any moment, at most one
//! of them can mount it, whatever is killed or restarted:
//!
//! | State | Docker's `_data` | The data |
//! |---|---|---|
//! | Docker's own | The data | |
//! | Protected | A link to the data | `.adopted-NAME/data`, which the cluster ignores |
//! | Taken | A link that leads through a file, so no container can mount it | `NAME/data`, like any volume |
//!
//! Docker refuses to remove a volume whose `_data` leads out of its directory, so pruning deletes nothing.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use cluster_runtime::embedded::EXTERNAL_DIRECTORY;
use cluster_runtime::record::private_dir;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde::{Deserialize, Serialize};

use super::directories::Pair;
use super::processes;

/// The names of the directory with the data, for Docker and for the cluster.
const DOCKER_DATA: &str = "_data";
const DATA: &str = "data";
/// The file through which Docker's `_data` leads while the cluster has the volume. Docker would mount a link that ends
/// there, and would remove the volume if the link led to nothing.
const NOTICE_FILE: &str = ".adopted.txt";
const NOTICE: &str = "`cluster adopt` has moved this volume from Docker to the cluster. To return it: cluster adopt NAME --back\n\
    If the cluster is gone, see \"If the record is lost\" in its docs/swarm.md. The data is in VOLUME/data beside this file.\n";

/// A change of a volume's state.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) enum VolumeOperation {
    /// From Docker's own to protected.
    Protect,
    /// From protected to taken.
    Take,
    /// Fails unless the host has the data.
    Check,
    /// From taken to protected.
    Return,
    /// From protected to Docker's own.
    Unprotect,
    /// Leaves Docker an empty volume, which it can remove.
    Abandon,
}

/// Where a volume is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VolumePaths {
    /// The volume's name in the cluster.
    pub(crate) name: String,
    /// The directory of Docker's volume, which contains `_data`.
    pub(crate) docker: PathBuf,
    /// The same for the volume that Docker gets back. An anonymous volume of a swarm returns under a name.
    pub(crate) returned: PathBuf,
}

/// Where the cluster would keep the data of a Docker volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Placement {
    /// The directory that it stays in if the cluster's own is on another file system.
    pub(crate) external: Option<PathBuf>,
    pub(crate) is_empty: bool,
    /// Why the data cannot be moved, if so.
    pub(crate) obstacle: Option<String>,
}

/// Examines the volume in Docker's directory `docker`. `own` is the cluster's directory of volumes.
pub(super) fn inspect(own: &Path, docker: &Path) -> Result<Placement> {
    let is_empty = fs::read_dir(docker.join(DOCKER_DATA)).is_ok_and(|mut entries| entries.next().is_none());
    // An earlier return has left it protected.
    let staged = own.join(format!(".adopted-{}", docker.file_name().unwrap_or_default().display())).join(DATA);
    if staged.canonicalize().is_ok_and(|staged| fs::read_link(docker.join(DOCKER_DATA)).is_ok_and(|target| target == staged)) {
        return Ok(Placement { is_empty, ..Placement::default() });
    }
    if fs::read_link(docker.join(DOCKER_DATA)).is_ok_and(|target| target.iter().any(|name| name == NOTICE_FILE)) {
        let why = format!("an earlier adoption has moved its only copy to {}; see {NOTICE_FILE} there", own.display());
        return Ok(Placement { obstacle: Some(why), ..Placement::default() });
    }
    Ok(match choose_directory(own, docker) {
        Ok(external) => Placement { external, is_empty, obstacle: None },
        Err(error) => Placement { external: None, is_empty, obstacle: Some(format!("{error:#}")) },
    })
}

/// Returns the directory that must hold the data in place of the cluster's own, if any.
fn choose_directory(own: &Path, docker: &Path) -> Result<Option<PathBuf>> {
    let data = docker.join(DOCKER_DATA);
    let is_plain = fs::symlink_metadata(&data).is_ok_and(|it| it.is_dir());
    ensure!(is_plain, "{} is a link; use its target as a bind mount instead", data.display());
    // The cluster's containers would see the files under such a mount, and a reboot would mount it at the old path.
    if let Some(target) = processes::mount_within(docker)? {
        bail!("{target} is a mount point; give the container that file system as a bind mount instead");
    }
    if Pair::open(docker, own)?.is_some() {
        return Ok(None);
    }
    // Uninstalling Docker may delete its root directory, so the directory beside it is preferred.
    for parent in [3, 2].into_iter().filter_map(|level| docker.ancestors().nth(level)) {
        if Pair::open(docker, parent)?.is_some() {
            return Ok(Some(parent.join(EXTERNAL_DIRECTORY)));
        }
    }
    bail!("{} has a file system of its own; mount it at Docker's root directory instead", docker.parent().unwrap_or(docker).display())
}

/// Returns whether Docker can use the data of a volume, and the cluster has none.
pub(super) fn is_in_docker(own: &Path, paths: &VolumePaths) -> Result<bool> {
    let volume = Volume::new(own, paths)?;
    Ok(volume.is_protected() || volume.has_returned())
}

pub(super) fn perform(own: &Path, operation: VolumeOperation, paths: &VolumePaths) -> Result<()> {
    let volume = Volume::new(own, paths)?;
    let done = match operation {
        VolumeOperation::Protect => volume.protect(),
        VolumeOperation::Take => volume.take(),
        VolumeOperation::Check | VolumeOperation::Return if volume.has_returned() && !volume.is_protected() => Ok(()),
        VolumeOperation::Check => volume.check_data(),
        VolumeOperation::Return => volume.give_back(),
        VolumeOperation::Unprotect => volume.unprotect(),
        VolumeOperation::Abandon => volume.links().try_for_each(|link| replace_with_directory(&link)),
    };
    done.with_context(|| format!("volume {}", paths.name))
}

struct Volume<'a> {
    own: &'a Path,
    paths: &'a VolumePaths,
    staged: PathBuf,
    taken: PathBuf,
}

impl<'a> Volume<'a> {
    fn new(own: &'a Path, paths: &'a VolumePaths) -> Result<Self> {
        ensure!(cluster_paths::is_plain(Path::new(&paths.name)) && !paths.name.contains('/'), "invalid volume name {}", paths.name);
        Ok(Self { own, paths, staged: own.join(format!(".adopted-{}", paths.name)), taken: own.join(&paths.name) })
    }

    /// Returns whether it is Docker's own again. The record says otherwise if it comes from an older backup.
    fn has_returned(&self) -> bool {
        self.links().next().is_none() && self.paths.returned.join(DOCKER_DATA).is_dir() && !self.taken.join(DATA).is_dir()
    }

    /// Returns Docker's `_data` entries that are links, that of the returned volume first.
    fn links(&self) -> impl Iterator<Item = PathBuf> {
        [&self.paths.returned, &self.paths.docker].into_iter().map(|docker| docker.join(DOCKER_DATA)).filter(|link| link.is_symlink())
    }

    fn is_protected(&self) -> bool {
        fs::symlink_metadata(self.staged.join(DATA)).is_ok_and(|found| found.is_dir())
    }

    /// Returns the path of the protected data that Docker's links have.
    fn link_target(&self) -> io::Result<PathBuf> {
        Ok(self.staged.canonicalize()?.join(DATA))
    }

    /// A running container keeps its mount, which follows the directory.
    fn protect(&self) -> Result<()> {
        if self.is_protected() {
            let is_linked = fs::read_link(self.paths.docker.join(DOCKER_DATA)).ok() == Some(self.link_target()?);
            ensure!(is_linked, "{} has the data of an earlier adoption; move it away", self.staged.display());
            return Ok(());
        }
        ensure!(fs::symlink_metadata(&self.taken).is_err(), "{} already exists", self.taken.display());
        match choose_directory(self.own, &self.paths.docker)?.map(|directory| directory.join(&self.paths.name)) {
            Some(external) => {
                ensure!(!external.join(DATA).is_dir(), "{} already has data; move it away", external.display());
                private_dir(&external)?;
                external.ancestors().skip(1).take(2).try_for_each(sync)?;
                set_link(&self.staged, &external)?;
            }
            None => private_dir(&self.staged).and_then(|()| sync(self.own))?,
        }
        // The link leads to its own place, where the exchange puts the data.
        set_link(&self.staged.join(DATA), &self.link_target()?)?;
        self.exchange(&self.paths.docker)
    }

    fn exchange(&self, docker: &Path) -> Result<()> {
        let pair = Pair::open(docker, &self.staged)?.context("Docker's directory is now on another file system")?;
        Ok(pair.exchange(DOCKER_DATA, DATA)?)
    }

    fn check_data(&self) -> Result<()> {
        ensure!(self.is_protected() || self.taken.join(DATA).is_dir(), "its data is missing from {}", self.own.display());
        Ok(())
    }

    fn take(&self) -> Result<()> {
        self.check_data()?;
        if !self.is_protected() {
            return Ok(sync(self.own)?);
        }
        let notice = self.own.join(NOTICE_FILE);
        fs::write(&notice, NOTICE).and_then(|()| sync(&notice)).and_then(|()| sync(self.own))?;
        self.links().try_for_each(|link| set_link(&link, &notice.join(DATA)))?;
        self.rename(&self.staged, &self.taken)
    }

    fn give_back(&self) -> Result<()> {
        self.check_data()?;
        if !self.is_protected() {
            self.rename(&self.taken, &self.staged)?;
        }
        let (link, target) = (self.paths.returned.join(DOCKER_DATA), self.link_target()?);
        // Docker has created this volume for the return, or again after a user has deleted its link.
        if !link.is_symlink() && link.exists() && fs::remove_dir(&link).is_err() {
            let aside = link.with_extension(format!("replaced-{}", cluster_standalone::now_ns() / 1_000_000_000));
            tracing::warn!(directory = %aside.display(), "keeping files that Docker wrote to an empty volume under another name");
            fs::rename(&link, aside)?;
        }
        Ok(set_link(&link, &target)?)
    }

    /// Renames the volume's directory, unless a container of either side has it mounted.
    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        if let Some(user) = processes::mounting(&from.join(DATA))? {
            bail!("it is still mounted by {user}");
        }
        renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE).with_context(|| format!("cannot create {}", to.display()))?;
        Ok(sync(self.own)?)
    }

    fn unprotect(&self) -> Result<()> {
        if self.is_protected() {
            let target = self.link_target()?;
            let link = self.links().find(|link| fs::read_link(link).is_ok_and(|found| found == target));
            let docker = link.as_deref().and_then(Path::parent);
            let has_other_data = fs::read_dir(self.paths.returned.join(DOCKER_DATA)).is_ok_and(|mut entries| entries.next().is_some());
            ensure!(docker.is_some() || has_other_data, "Docker no longer has it; its data is in {}", target.display());
            match docker {
                Some(docker) if Pair::open(docker, &self.staged)?.is_some() => self.exchange(docker)?,
                // A restore has put the data on another file system, or a user has replaced Docker's link.
                _ => {
                    tracing::warn!(directory = %target.display(), "the data of a returned volume stays outside Docker's directory");
                    return Ok(());
                }
            }
        }
        if !self.staged.exists() {
            return Ok(());
        }
        // A disk that fails to answer must not make the data look absent.
        match fs::symlink_metadata(self.staged.join(DATA)) {
            Ok(found) => ensure!(found.is_symlink(), "{} still has data", self.staged.display()),
            Err(error) => ensure!(error.kind() == io::ErrorKind::NotFound, "cannot read {}: {error}", self.staged.display()),
        }
        self.links().try_for_each(|link| replace_with_directory(&link))?;
        // What is left are a link and the cluster's own notes about the volume.
        let directory = self.staged.canonicalize()?;
        cluster_runtime::remove_tree(&directory)?;
        if self.staged.is_symlink() {
            fs::remove_file(&self.staged)?;
            // This fails while other volumes are there.
            let _ = directory.parent().map(fs::remove_dir);
        }
        Ok(())
    }
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Creates or replaces a symbolic link, atomically and durably. It never replaces a directory.
fn set_link(path: &Path, target: &Path) -> io::Result<()> {
    let next = path.with_file_name(format!(".next-{}", path.file_name().unwrap_or_default().display()));
    // An earlier attempt may have left it.
    let _ = fs::remove_file(&next);
    symlink(target, &next)?;
    fs::rename(&next, path)?;
    sync(path.parent().unwrap_or(path))
}

fn replace_with_directory(link: &Path) -> Result<()> {
    fs::remove_file(link)?;
    Ok(fs::create_dir(link)?)
}

#[cfg(test)]
mod tests {
    use super::VolumeOperation::{Abandon, Protect, Return, Take, Unprotect};
    use super::*;

    struct Fixture {
        _root: tempfile::TempDir,
        own: PathBuf,
        paths: VolumePaths,
    }

    impl Fixture {
        fn new(returned: &str) -> Self {
            let root = tempfile::tempdir().unwrap();
            let (own, docker) = (root.path().join("cluster/volumes"), root.path().join("docker/volumes"));
            let paths = VolumePaths { name: "shop_data".to_owned(), docker: docker.join("old"), returned: docker.join(returned) };
            for directory in [&own, &paths.docker.join(DOCKER_DATA)] {
                fs::create_dir_all(directory).unwrap();
            }
            fs::write(paths.docker.join("_data/rows"), "1").unwrap();
            Self { _root: root, own, paths }
        }

        /// Performs an operation twice, and returns whether Docker and the cluster can then read the data.
        fn perform(&self, operation: VolumeOperation) -> (bool, bool) {
            (0..2).for_each(|_| perform(&self.own, operation, &self.paths).unwrap());
            let docker = [&self.paths.docker, &self.paths.returned].iter().any(|docker| docker.join("_data/rows").exists());
            (docker, self.own.join("shop_data/data/rows").exists())
        }
    }

    #[test]
    fn one_side_has_the_data_after_each_operation_and_a_return_leaves_nothing_behind() {
        for returned in ["old", "named"] {
            let volume = Fixture::new(returned);
            assert_eq!([Protect, Take].map(|operation| volume.perform(operation)), [(true, false), (false, true)]);
            fs::create_dir_all(volume.paths.docker.with_file_name("named").join(DOCKER_DATA)).unwrap();
            let sides = [Return, Take, Return, Unprotect].map(|operation| volume.perform(operation));
            assert_eq!(sides, [(true, false), (false, true), (true, false), (true, false)]);
            let data = volume.paths.returned.join(DOCKER_DATA);
            assert!(!data.is_symlink() && data.join("rows").exists() && !volume.paths.docker.join(DOCKER_DATA).is_symlink());
            assert_eq!(Vec::from_iter(fs::read_dir(&volume.own).unwrap().map(|entry| entry.unwrap().file_name())), [NOTICE_FILE]);
        }
    }

    #[test]
    fn abandoning_leaves_docker_an_empty_directory() {
        let volume = Fixture::new("old");
        assert_eq!([Protect, Take, Abandon].map(|operation| volume.perform(operation))[2], (false, true));
        assert!(inspect(&volume.own, &volume.paths.docker).is_ok_and(|found| found.is_empty && found.obstacle.is_none()));
    }

    #[test]
    fn other_data_is_never_replaced() {
        let volume = Fixture::new("old");
        volume.perform(Protect);
        fs::create_dir_all(volume.own.join("shop_data/data")).unwrap();
        assert!(perform(&volume.own, Take, &volume.paths).is_err());
        // A user has replaced the link, and Docker has written to the new directory.
        replace_with_directory(&volume.paths.docker.join(DOCKER_DATA)).unwrap();
        fs::write(volume.paths.docker.join("_data/other"), "2").unwrap();
        assert_eq!([Return, Unprotect].map(|operation| volume.perform(operation)), [(true, false); 2]);
        assert_eq!(fs::read_dir(&volume.paths.docker).unwrap().count(), 2);
        assert!(volume.own.join("shop_data/data").is_dir());
    }

    #[test]
    fn a_volume_that_was_restored_to_another_file_system_returns_and_can_be_adopted_again() {
        let mut volume = Fixture::new("old");
        let elsewhere = tempfile::tempdir_in("/dev/shm").unwrap();
        (volume.own, volume.paths.name) = (elsewhere.path().to_owned(), "old".to_owned());
        [Protect, Take].iter().for_each(|operation| perform(&volume.own, *operation, &volume.paths).unwrap());
        fs::remove_file(volume.own.join("old")).unwrap();
        fs::create_dir_all(volume.own.join("old/data")).unwrap();
        fs::write(volume.own.join("old/data/rows"), "restored").unwrap();
        assert!([Return, Unprotect].iter().all(|operation| volume.perform(*operation).0));
        assert_eq!(inspect(&volume.own, &volume.paths.docker).unwrap(), Placement::default());
        assert_eq!([Protect, Take].map(|operation| volume.perform(operation).0), [true, false]);
        assert_eq!(fs::read(volume.own.join("old/data/rows")).unwrap(), b"restored");
    }

    #[test]
    fn undoing_an_adoption_that_has_not_begun_changes_nothing() {
        assert_eq!(Fixture::new("old").perform(Unprotect), (true, false));
    }
}
