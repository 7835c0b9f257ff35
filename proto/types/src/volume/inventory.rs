//! What a node reports about the volume directories on its disk.

use std::collections::BTreeMap;

use crate::Generation;

/// The volume directories of one node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VolumeInventory {
    /// The directories that have data, by name.
    pub directories: BTreeMap<String, VolumeDirectory>,
    /// The number of bytes that a restore may write to their disk.
    pub spare_bytes: u64,
}

/// One directory with the data of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VolumeDirectory {
    /// Its generation, or `None` if the node could not store one, for example on a full disk.
    pub generation: Option<Generation>,
    /// Whether it was created for standalone containers.
    pub is_standalone: bool,
    /// Whether containers need a lease to use it, because it belongs to a set with a standby.
    pub is_replicated: bool,
    /// The names of the standalone containers that are running on it.
    pub containers: Vec<String>,
}

/// Which directory with a volume's name a node may delete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deletion {
    /// Any directory, because no generations are recorded for the volume.
    ByName,
    /// Only the one with this generation.
    Only(Generation),
    /// None, because its origin would be unknown. Only unfinished transfers are discarded.
    Transfers,
}

impl Deletion {
    /// Returns whether a directory with this generation may be deleted.
    #[must_use]
    pub fn covers(self, generation: Option<Generation>) -> bool {
        self == Self::ByName || generation.map(Self::Only) == Some(self)
    }
}

impl VolumeInventory {
    /// The most directories that a node reports. A node with more reports no inventory.
    pub const MAX_DIRECTORIES: usize = 10_000;

    /// Returns whether a directory with this name is reported. The names of the anonymous volumes of
    /// standalone containers are not.
    #[must_use]
    pub fn may_list(name: &str) -> bool {
        name.len() != 64 || !name.bytes().all(|byte| byte.is_ascii_hexdigit())
    }

    /// Returns the generation of the directory `name`.
    #[must_use]
    pub fn generation(&self, name: &str) -> Option<Generation> {
        self.directories.get(name)?.generation
    }
}
