//! Lets a container's monitor link files into the archive before it deletes them. The daemon links
//! only at intervals, and would miss the files of a burst of output.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::retention::DiskSpace;
use super::{LiveLog, LogArchive};

/// The most files of one container that wait for the daemon.
const MAX_WAITING_FILES: u64 = 1_024;

/// The monitor's access to the archive.
pub(crate) struct Handover {
    archive: LogArchive,
    log: LiveLog,
    /// The links that the daemon has not compressed yet.
    waiting: BTreeSet<PathBuf>,
}

impl Handover {
    pub(crate) fn new(archive: LogArchive, log: LiveLog) -> Self {
        Self { archive, log, waiting: BTreeSet::new() }
    }

    /// Links the log's files, which have about `file_bytes` each. Only the daemon enforces the limits of
    /// the archive, so this does nothing while the daemon is far behind or the disk is nearly full.
    pub(crate) fn link(&mut self, file_bytes: u64) {
        let Ok(disk) = DiskSpace::of(&self.log.directory) else { return };
        let limit = MAX_WAITING_FILES.min(disk.share() / 2 / file_bytes.max(1));
        if self.waiting.len() as u64 >= limit {
            self.waiting.retain(|link| link.exists());
        }
        if (self.waiting.len() as u64) < limit && disk.available > disk.share() {
            self.waiting.extend(self.archive.link(&self.log).unwrap_or_default());
        }
    }
}
