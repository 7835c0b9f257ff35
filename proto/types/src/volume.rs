//! Volumes: named directories on nodes that outlive the containers that use them.
//!
//! The state records which node stores each volume, so that tasks that use it are scheduled there.
//! `cluster-decide` places volumes, and the node's runtime interprets their mount options.

mod inventory;
mod migration;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::compose::upload::COPY_LABEL;
use crate::{ContainerSpec, Generation, MountKind, NamedId, NodeId, Timestamp};

pub use inventory::{Deletion, VolumeDirectory, VolumeInventory};
pub use migration::{PendingRename, VolumeMove, VolumeStep};

/// The file system types whose data is not on a node's disk, but on a network share or in memory.
const NON_LOCAL_FILESYSTEMS: [&str; 5] = ["nfs", "nfs4", "cifs", "smb3", "tmpfs"];

/// Docker's label for an anonymous volume. Its value is empty.
pub const ANONYMOUS_LABEL: &str = "com.docker.volume.anonymous";

/// The label of a volume whose data a node was found to have, although the state had no record of it.
pub const FOUND_LABEL: &str = "cluster.volume.found";

/// The option that names a volume plugin. All other options are then passed to that plugin.
pub const DRIVER_OPTION: &str = "cluster.driver";

/// The options of Docker's `local` volume driver, which are `type`, `device` and `o`, or those of a
/// plugin.
pub type VolumeOptions = BTreeMap<String, String>;

/// Returns the volume plugin that provides a volume with these options, if any.
#[must_use]
pub fn plugin(options: &VolumeOptions) -> Option<&str> {
    options.get(DRIVER_OPTION).map(String::as_str)
}

/// A volume mount in a container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VolumeMount {
    /// The volume's name, which may be a template. If it is empty, the volume belongs to the task
    /// and is removed with it.
    pub name: String,
    /// Whether a new volume starts empty instead of with a copy of the image's files at the mount
    /// point.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_copy: bool,
    /// The options to use if the volume is created.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub options: VolumeOptions,
    /// The labels to use if the volume is created.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
}

impl VolumeMount {
    /// Returns whether this is an anonymous volume. The managers generate the name of such a
    /// volume, for a mount that specifies no name or for an image's `VOLUME` instruction.
    #[must_use]
    pub fn is_anonymous(&self) -> bool {
        !self.name.is_empty() && self.labels.contains_key(ANONYMOUS_LABEL)
    }

    /// Returns whether each node has its own copy of an uploaded file in this volume.
    #[must_use]
    pub fn is_copy(&self) -> bool {
        self.labels.contains_key(COPY_LABEL)
    }
}

/// The replicated metadata of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Volume {
    /// The node that stores the data. It is `None` until a task first uses the volume, and for
    /// volumes that are not node-local.
    pub node: Option<NodeId>,
    /// Whether this is a per-node volume, as used by global services. If so, other nodes may have a
    /// separate volume with the same name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub each_node: bool,
    /// The mount options.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub options: VolumeOptions,
    /// The migration in progress, if any. No task can use the volume during a migration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moving: Option<VolumeMove>,
    /// The nodes that may still have a stale copy from a migration and must delete it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub remains: BTreeSet<NodeId>,
    /// The generation of each of those copies, if it is known. No other directory is deleted in its place.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub stale_generations: BTreeMap<NodeId, Generation>,
    /// Whether the last migration was rolled back. If so, the tasks that use the volume may be
    /// scheduled on the volume's node again, even if that node accepts no other new tasks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub returned: bool,
    /// The directory that the volume's node must rename before the volume can be used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending: Option<PendingRename>,
    /// The directory that holds the data, once the node has reported one. No task starts on another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<Generation>,
    /// Whether the node has reported that it does not have that directory.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_missing: bool,
    /// When a restore replaced data that was out of reach, and so could not be kept in another volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reverted: Option<Timestamp>,
    /// The generations that the current data had before its last moves, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moved_from: Vec<Generation>,
    /// The IDs of the last backups of data that the volume has given up. They do not expire until a user
    /// restores them or accepts the current data.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub held_backups: BTreeSet<String>,
    /// For each service that has run with write access to the volume, the last image that did.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub written_by: BTreeMap<String, crate::verdict::Writer>,
}

impl Volume {
    /// Returns the lookup key: the name, plus the node for a per-node volume.
    #[must_use]
    pub fn key(&self, name: &str) -> String {
        match self.node.filter(|_| self.each_node) {
            Some(node) => Self::key_on(name, node),
            None => name.to_owned(),
        }
    }

    /// Returns whether the volume still has the data of a generation, which only a move may have changed.
    #[must_use]
    pub fn continues(&self, generation: Option<Generation>) -> bool {
        self.generation == generation || generation.is_some_and(|it| self.moved_from.contains(&it))
    }

    /// Returns the start of the names of the volumes that hold replaced data of the volume `name`.
    #[must_use]
    pub fn replaced_prefix(name: &str) -> String {
        // The names of volumes are limited in length.
        format!("{}-replaced-", &name[..name.floor_char_boundary(36)])
    }

    /// Returns the key of a per-node volume. It cannot collide with a name, because names never
    /// contain `@`.
    #[must_use]
    pub fn key_on(name: &str, node: NodeId) -> String {
        format!("{name}@{node}")
    }
}

/// Returns whether a volume with these options stores its data on one node, which binds its tasks
/// to that node.
#[must_use]
pub fn is_node_local(options: &VolumeOptions) -> bool {
    plugin(options).is_none() && options.get("type").is_none_or(|kind| !NON_LOCAL_FILESYSTEMS.contains(&kind.as_str()))
}

impl ContainerSpec {
    /// Returns the named volumes, in mount order.
    pub fn volumes(&self) -> impl Iterator<Item = &VolumeMount> {
        self.mounts.iter().filter_map(|mount| match &mount.kind {
            MountKind::Volume(volume) if !volume.name.is_empty() => Some(volume),
            MountKind::Volume(_) | MountKind::Bind { .. } | MountKind::Tmpfs { .. } => None,
        })
    }

    /// Returns the writable node-local volumes, which two tasks should not use at the same time.
    /// Copies of uploaded files are left out, because most are never written to.
    pub fn writable_volumes(&self) -> impl Iterator<Item = &VolumeMount> {
        let writes = |mount: &&crate::Mount| !mount.read_only;
        self.mounts.iter().filter(writes).filter_map(|mount| match &mount.kind {
            MountKind::Volume(volume) if !volume.name.is_empty() && !volume.is_copy() && is_node_local(&volume.options) => Some(volume),
            MountKind::Volume(_) | MountKind::Bind { .. } | MountKind::Tmpfs { .. } => None,
        })
    }
}

/// The ids of a task's volumes ([`crate::Task::volumes`]), in the order of
/// [`ContainerSpec::volumes`].
pub type TaskVolumes = Vec<NamedId>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nfs_cifs_and_tmpfs_volumes_are_not_node_local() {
        let options = |kind: &str| VolumeOptions::from([("type".to_owned(), kind.to_owned())]);
        assert!(is_node_local(&VolumeOptions::new()) && is_node_local(&options("none")));
        assert!(["nfs", "nfs4", "cifs", "tmpfs"].iter().all(|kind| !is_node_local(&options(kind))));
    }

    #[test]
    fn the_key_of_a_per_node_volume_includes_the_node_id() {
        let (node, name) = (NodeId::from_bits(7), "data");
        let volume = |each_node| Volume { node: Some(node), each_node, ..Volume::default() };
        assert_eq!(volume(false).key(name), "data");
        assert_eq!(volume(true).key(name), format!("data@{node}"));
    }
}
