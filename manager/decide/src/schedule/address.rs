//! Allocates addresses for a group of tasks as they are assigned to nodes. Each node has its own
//! address blocks, so an allocation that fails on one node may succeed on another.

use std::collections::BTreeMap;

use cluster_state::View;
use cluster_types::{BlockOwner, NetworkId, NodeId, TaskAddress, TaskId, TaskSpec};

use super::filters::FilterFailure;
use crate::base::pools::{AddressError, Pools};

/// The address allocation error of each node that had one.
pub(super) type AddressErrors = BTreeMap<NodeId, AddressError>;

/// The address pools of a pass, and the addresses allocated to each task.
pub(super) struct AddressSource<'a> {
    view: &'a View,
    pools: &'a mut Pools,
    given: BTreeMap<TaskId, Vec<TaskAddress>>,
}

impl<'a> AddressSource<'a> {
    pub(super) fn new(view: &'a View, pools: &'a mut Pools) -> Self {
        Self { view, pools, given: BTreeMap::new() }
    }

    /// Removes and returns the addresses allocated to a task.
    pub(super) fn take_allocated(&mut self, task: TaskId) -> Vec<TaskAddress> {
        self.given.remove(&task).unwrap_or_default()
    }
}

/// Allocates addresses to the tasks of one spec.
pub(super) struct GroupAddresses<'a, 'b> {
    /// `None` if no addresses are needed.
    source: Option<&'a mut AddressSource<'b>>,
    networks: Vec<NetworkId>,
    lacks: AddressErrors,
}

impl<'a, 'b> GroupAddresses<'a, 'b> {
    /// Creates the allocator for a spec. Fails if one of its networks no longer exists.
    pub(super) fn of(source: Option<&'a mut AddressSource<'b>>, spec: &TaskSpec) -> Result<Self, AddressError> {
        let Some(source) = source else { return Ok(Self { source: None, networks: Vec::new(), lacks: AddressErrors::new() }) };
        let networks: Vec<NetworkId> = spec.network_ids().collect();
        Pools::missing_network(source.view, &networks).map_or(Ok(()), Err)?;
        let source = (!networks.is_empty()).then_some(source);
        Ok(Self { source, networks, lacks: AddressErrors::new() })
    }

    /// Allocates a task's addresses on a node. Returns the reason if that fails.
    pub(super) fn allocate(&mut self, task: TaskId, node: NodeId) -> Option<FilterFailure> {
        let source = self.source.as_mut()?;
        match source.pools.take(source.view, self.networks.iter().copied(), BlockOwner::Node(node), task.bits()) {
            Ok(addresses) => {
                source.given.insert(task, addresses);
                None
            }
            Err(lack) => {
                let refusal = FilterFailure::Address(lack.to_string());
                self.lacks.insert(node, lack);
                Some(refusal)
            }
        }
    }

    /// Returns the nodes on which allocation failed.
    pub(super) fn errors(&self) -> &AddressErrors {
        &self.lacks
    }
}
