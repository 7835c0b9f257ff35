//! Reads the database's records from the disks of the hosts.

use std::fs;

use crate::data::database;
use crate::data::model::Records;
use crate::hosts::{Host, Hosts};

/// The directory of the volumes, and its name while the disk that has it is missing.
pub(crate) const VOLUME_DIRECTORIES: [&str; 2] = ["volumes", "unmounted-volumes"];

impl Hosts {
    /// Reads a volume directly from a host's disk, which also works while the host is down.
    pub(crate) fn read_volume(&self, host: &str, name: &str) -> Records {
        let read = |parent: &&str| {
            let directory = self.lab.disk(host).join(parent).join(name);
            // A host that is down renames a replaced directory only when it returns.
            // The original is read first, because the rename can happen at any moment.
            let original = name.split_once("-replaced-").map(|(original, _)| database::read_volume(&directory.with_file_name(original)));
            original.filter(|_| !directory.exists()).unwrap_or_else(|| database::read_volume(&directory))
        };
        VOLUME_DIRECTORIES.iter().flat_map(read).collect()
    }

    pub(crate) fn read_disk(&self, host: Host) -> Records {
        self.read_directory(host, VOLUME_DIRECTORIES[0])
    }

    pub(crate) fn read_directory(&self, host: Host, name: &str) -> Records {
        let volumes = fs::read_dir(self.lab.disk(host).join(name)).into_iter().flatten().flatten();
        volumes.flat_map(|volume| database::read_volume(&volume.path())).collect()
    }
}
