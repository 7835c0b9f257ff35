//! The scheduler's set of nodes, with the free capacity of each. Built once per pass and sorted by
//! node ID.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_types::constraint::ConstraintKey;
use cluster_types::{GenericGrant, Node, NodeId, Reservation, Task, bug};

use super::filters::{HostPort, TaskRequirements};
use super::generic::InstancesInUse;
use super::label_index::LabelIndex;
use super::volumes::PlacedVolumes;
use crate::base::draft::Draft;
use crate::base::merge_join::MergeJoin;

/// One node and its free capacity.
#[derive(Debug, Clone)]
pub struct NodeCapacity {
    pub(super) node: Arc<Node>,
    /// Whether new containers would probably fail on the node.
    pub(super) is_unfit: bool,
    /// The resources that no task has reserved.
    pub(super) free: Reservation,
    /// The resources that are set aside for standalone containers.
    pub(super) standalone: Reservation,
    pub(super) tasks: u32,
    pub(super) ports: BTreeSet<HostPort>,
    pub(super) generic: InstancesInUse,
}

/// All nodes, sorted by ID.
#[derive(Debug, Clone)]
pub struct NodeSet {
    pub(super) rooms: Vec<NodeCapacity>,
    pub(super) volumes: PlacedVolumes,
    columns: BTreeMap<ConstraintKey, Arc<LabelIndex>>,
    knows_ports: bool,
    knows_generic: bool,
}

impl NodeSet {
    /// Creates a set of nodes without any tasks.
    #[must_use]
    pub fn empty(nodes: impl IntoIterator<Item = Arc<Node>>) -> Self {
        let mut rooms: Vec<NodeCapacity> = nodes.into_iter().map(NodeCapacity::empty).collect();
        rooms.sort_by_key(|room| room.node.id);
        Self { rooms, volumes: PlacedVolumes::new(), columns: BTreeMap::new(), knows_ports: false, knows_generic: false }
    }

    /// Creates the set from a draft's nodes and their load. Port and generic resource usage is
    /// loaded on demand.
    pub(crate) fn of(draft: &Draft<'_>) -> Self {
        let mut fleet = Self::empty(draft.nodes().cloned());
        let mut loads = MergeJoin::new(draft.view.node_usage());
        for room in &mut fleet.rooms {
            room.is_unfit |= draft.measurements.disks.contains_key(&room.node.id);
            room.standalone = room.node.description.standalone.reserved;
            let Some(load) = loads.get(&room.node.id) else { continue };
            room.tasks = load.tasks;
            room.reserve(load.reserved);
        }
        fleet
    }

    /// Loads the usage data that the filters need for these requirements.
    pub(super) fn load_usage(&mut self, draft: &Draft<'_>, demand: &TaskRequirements) {
        self.load_port_usage(draft, demand);
        self.load_generic_usage(draft, demand);
    }

    /// Loads the generic resources in use, if the tasks request any.
    fn load_generic_usage(&mut self, draft: &Draft<'_>, demand: &TaskRequirements) {
        if demand.generic.is_empty() || self.knows_generic {
            return;
        }
        self.knows_generic = true;
        let mut taken = MergeJoin::new(draft.view.generic_in_use());
        for room in &mut self.rooms {
            if let Some(instances) = taken.get(&room.node.id) {
                room.generic = InstancesInUse::Known(Arc::clone(instances));
            }
        }
    }

    /// Loads the host ports in use, if the tasks request any.
    fn load_port_usage(&mut self, draft: &Draft<'_>, demand: &TaskRequirements) {
        if demand.ports.is_empty() || self.knows_ports {
            return;
        }
        self.knows_ports = true;
        let mut taken = MergeJoin::new(draft.view.host_ports_in_use());
        for room in &mut self.rooms {
            while let Some(port) = taken.get(&room.node.id) {
                room.ports.insert(port);
            }
        }
    }

    /// Returns the index of the nodes' values for a key.
    pub(super) fn label_index(&mut self, key: &ConstraintKey) -> Arc<LabelIndex> {
        if let Some(column) = self.columns.get(key) {
            return Arc::clone(column);
        }
        let column = Arc::new(LabelIndex::of(&self.rooms, key));
        self.columns.insert(key.clone(), Arc::clone(&column));
        column
    }

    /// Returns a node's index in the set.
    pub(super) fn find(&self, node: NodeId) -> Option<usize> {
        self.rooms.binary_search_by_key(&node, |room| room.node.id).ok()
    }
}

impl NodeCapacity {
    pub(super) fn empty(node: Arc<Node>) -> Self {
        let (free, standalone) = (node.description.capacity, Reservation::default());
        Self {
            is_unfit: node.network_fault().is_some(),
            free,
            standalone,
            node,
            tasks: 0,
            ports: BTreeSet::new(),
            generic: InstancesInUse::default(),
        }
    }

    /// Returns the node's display name.
    pub(super) fn name(&self) -> String {
        let hostname = &self.node.description.hostname;
        if hostname.is_empty() { self.node.id.short() } else { hostname.clone() }
    }

    /// Subtracts a reservation. It saturates, because a node whose resources shrank can be
    /// overcommitted.
    fn reserve(&mut self, reservation: Reservation) {
        if bug!(OverCommit) {
            return;
        }
        self.free.nano_cpus = self.free.nano_cpus.saturating_sub(reservation.nano_cpus);
        self.free.memory = self.free.memory.saturating_sub(reservation.memory);
    }

    /// Accounts for one more task, and returns the generic resources assigned to it.
    pub(super) fn take(&mut self, demand: &TaskRequirements) -> GenericGrant {
        self.tasks += 1;
        self.reserve(demand.reservation);
        if !demand.ports.is_empty() {
            self.ports.extend(&demand.ports);
        }
        if demand.generic.is_empty() { GenericGrant::new() } else { self.generic.take(&self.node.description.generic, &demand.generic) }
    }

    /// Returns the free count of a generic resource.
    pub(super) fn free_generic(&self, kind: &str) -> u64 {
        self.node.description.generic.get(kind).map_or(0, |pool| self.generic.free(kind, pool))
    }

    /// Releases a task's resources, as if it were not on the node.
    pub(super) fn release(&mut self, demand: &TaskRequirements, task: &Task) {
        let has = self.node.description.capacity;
        let back = |free: u64, reserved: u64, has: u64| free.saturating_add(reserved).min(has);
        self.tasks = self.tasks.saturating_sub(1);
        self.free.nano_cpus = back(self.free.nano_cpus, demand.reservation.nano_cpus, has.nano_cpus);
        self.free.memory = back(self.free.memory, demand.reservation.memory, has.memory);
        self.ports.retain(|port| !demand.ports.contains(port));
        self.generic.release(&task.generic);
    }
}
