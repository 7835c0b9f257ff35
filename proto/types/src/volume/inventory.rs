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
    /// The names of the standalone containers that are running on it.
    pub containers: Vec<String>,
}

impl VolumeInventory {
    /// The most directories that a node reports. A node with more reports no inventory.
    pub const MAX_DIRECTORIES: usize = 10_000;

    /// Returns the generation of the directory `name`.
    #[must_use]
    pub fn generation(&self, name: &str) -> Option<Generation> {
        self.directories.get(name)?.generation
    }
}
