//! Keeps containers from writing to a volume with a standby when their node has no lease. See docs/decisions/0051.
//!
//! The directory of such a volume is a symbolic link into the node's pool, so the link tells which containers need which
//! permit. The daemon writes each permit to a file in memory, and the container's monitor freezes the container when
//! the permit expires, whether or not the daemon is running.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use crate::record::{Record, boot_id};

/// The directory among the volumes that has the pool and the records of its sets.
pub const STANDBY_DIRECTORY: &str = ".standby";
/// The subvolume of a set that containers need a permit for.
const LIVE: &str = "live";

/// The place of a volume's directory in the pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PoolPath {
    /// The set's directory.
    pub set: String,
    /// The subvolume in that.
    pub subvolume: String,
    /// The directory in that, which keeps its name if the volume is renamed.
    pub name: String,
}

impl PoolPath {
    /// Returns where a link leads, if it is one into the pool.
    #[must_use]
    pub fn of_link(link: &Path) -> Option<Self> {
        let target = fs::read_link(link).ok()?;
        match Vec::from_iter(target.to_str()?.split('/'))[..] {
            [STANDBY_DIRECTORY, "pool", set, subvolume, name] => {
                Some(Self { set: set.into(), subvolume: subvolume.into(), name: name.into() })
            }
            _ => None,
        }
    }

    /// Returns the place of a volume that needs a permit.
    #[must_use]
    pub fn live(set: &str, name: &str) -> Self {
        Self { set: set.to_owned(), subvolume: LIVE.to_owned(), name: name.to_owned() }
    }

    /// Returns whether containers need a permit for it.
    #[must_use]
    pub fn is_live(&self) -> bool {
        self.subvolume == LIVE
    }

    /// Returns the path from the directory of volumes.
    #[must_use]
    pub fn relative(&self) -> PathBuf {
        [STANDBY_DIRECTORY, "pool", &self.set, &self.subvolume, &self.name].iter().collect()
    }
}

/// The content of a permit's file. Later versions must keep writing what the monitors of earlier ones read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PermitFile {
    /// The boot in which it was written.
    pub boot: String,
    /// The [`uptime`] at which it expires.
    pub until: Duration,
    /// Whether further containers may start.
    pub allows_starts: bool,
}

impl PermitFile {
    /// Returns the link to the directory of the permits.
    #[must_use]
    pub fn directory(volumes: &Path) -> PathBuf {
        volumes.join(STANDBY_DIRECTORY).join("permits")
    }

    /// Replaces the file at `path` with a permit for this boot.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write(path: &Path, until: Duration, allows_starts: bool) -> io::Result<()> {
        let new = path.with_extension("new");
        fs::write(&new, serde_json::to_vec(&Self { boot: boot_id()?, until, allows_starts })?)?;
        fs::rename(new, path)
    }

    /// Returns the permit at `path` if it is valid now.
    fn valid(path: &Path) -> Option<Self> {
        let permit: Self = serde_json::from_slice(&fs::read(path).ok()?).ok()?;
        (boot_id().is_ok_and(|boot| boot == permit.boot) && uptime() < permit.until).then_some(permit)
    }
}

/// Returns the time since the boot, including suspensions.
#[must_use]
pub fn uptime() -> Duration {
    clock_gettime(ClockId::Boottime).try_into().unwrap_or(Duration::MAX)
}

/// The permits that a container needs.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Fence(Vec<PathBuf>);

impl Fence {
    pub(crate) fn of(record: &Record) -> Self {
        let places = record.config.spec.container.volumes().filter_map(|volume| PoolPath::of_link(&record.volumes.join(&volume.name)));
        // The link is on a disk, which may hang later.
        let link = || PermitFile::directory(&record.volumes);
        Self(places.filter(PoolPath::is_live).map(|place| fs::read_link(link()).unwrap_or_else(|_| link()).join(place.set)).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn allows_writes(&self) -> bool {
        self.0.iter().all(|path| PermitFile::valid(path).is_some())
    }

    pub(crate) fn allows_start(&self) -> bool {
        self.0.iter().all(|path| PermitFile::valid(path).is_some_and(|permit| permit.allows_starts))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permit_is_written_as_the_monitors_of_format_27_read_it() {
        let permit = PermitFile { boot: "7".into(), until: Duration::from_secs(110), allows_starts: true };
        assert_eq!(serde_json::to_vec(&permit).unwrap(), fs::read(cluster_golden::golden_paths("standby-permit.json").remove(0)).unwrap());
    }

    #[test]
    fn only_an_unexpired_permit_of_this_boot_allows_writes() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("set");
        let allows = || Some(Fence(vec![path.clone()])).map(|fence| (fence.allows_writes(), fence.allows_start())).unwrap();
        assert_eq!(allows(), (false, false), "there is no permit");
        for (until, allows_starts, expected) in
            [(Duration::MAX, true, (true, true)), (Duration::MAX, false, (true, false)), (uptime(), true, (false, false))]
        {
            PermitFile::write(&path, until, allows_starts).unwrap();
            assert_eq!(allows(), expected);
        }
        fs::write(&path, serde_json::to_vec(&PermitFile { boot: "earlier".into(), until: Duration::MAX, allows_starts: true }).unwrap())
            .unwrap();
        assert_eq!(allows(), (false, false));
    }
}
