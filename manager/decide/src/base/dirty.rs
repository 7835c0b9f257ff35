//! The dirty set: tracks changes since the last pass, so that the cost of a pass is proportional to
//! them.
//!
//! The leader loop starts with [`Dirty::all`]. After each pass it takes the plan's `carry` and adds
//! every event that is newer than the plan's view. If a plan cannot be proposed, it resets the set
//! to `all`. The set may contain more than really changed, but never less; a property test compares
//! each pass with a full pass.

use std::collections::{BTreeMap, BTreeSet};

use cluster_types::{
    Event, EventKind, NamedContent, NodeId, Object, ServiceId, Task, TaskAddress, TaskState, Timestamp, bug, obsolete_in, stack_of,
};

use crate::base::stack_objects;

/// The objects that a pass must reconcile.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Dirty {
    /// Reconcile everything. A new leader has no record of earlier changes.
    pub(crate) all: bool,
    /// Services that changed, whose tasks changed, or that have a pending timer.
    pub(crate) services: BTreeSet<ServiceId>,
    /// Nodes that changed.
    pub(crate) nodes: BTreeSet<NodeId>,
    /// Whether the free capacity of any node changed.
    pub(crate) room: bool,
    /// Services with tasks that could not be scheduled.
    pub(crate) starved: BTreeSet<ServiceId>,
    /// Services that are waiting for an address or a port.
    pub(crate) lacking: BTreeSet<ServiceId>,
    /// Nodes that are waiting for an overlay number.
    pub(crate) unnumbered: BTreeSet<NodeId>,
    /// Addresses that tasks released.
    pub(crate) freed: BTreeSet<TaskAddress>,
    /// Whether obsolete objects of a stack may be waiting for removal.
    pub(crate) obsolete: bool,
    /// Services that only the judge must look at again, each with the time from which it must.
    pub(crate) judged: BTreeMap<ServiceId, Timestamp>,
    /// Stacks whose releases changed, or that lost a service.
    pub(crate) stacks: BTreeSet<String>,
}

impl Dirty {
    /// Returns a set that forces a full pass.
    #[must_use]
    pub fn all() -> Self {
        Self { all: true, ..Self::default() }
    }

    /// Adds a service about which a node has replied.
    pub fn note_reply(&mut self, service: ServiceId) {
        self.services.insert(service);
    }

    /// Adds a service about which the routers have reported.
    pub fn note_traffic(&mut self, service: ServiceId) {
        self.judged.insert(service, Timestamp::default());
    }

    /// Adds the objects that an event affects to the set. The view of the next pass must include
    /// the event.
    pub fn note(&mut self, event: &Event) {
        self.obsolete |= stack_objects::labels(&event.object).and_then(obsolete_in).is_some();
        match &event.object {
            // A full pass is needed only when the cluster is created. The only relevant cluster
            // setting is the address pool, which never changes afterwards.
            Object::Cluster(_) => self.all |= event.kind == EventKind::Created,
            Object::Node(node) => {
                self.nodes.insert(node.id);
                self.room = true;
            }
            Object::Service(service) => {
                self.services.insert(service.id);
                self.stacks.extend(stack_of(&service.spec.labels).filter(|_| event.kind == EventKind::Removed).map(str::to_owned));
                // A service that was removed or whose VIPs changed may have freed addresses, which
                // counts as a change in capacity.
                let before = event.before.as_ref().and_then(Object::service).map(|before| &before.endpoint.vips);
                self.room |= before.is_some_and(|before| event.kind == EventKind::Removed || *before != service.endpoint.vips);
            }
            Object::Task(task) => {
                if !bug!(ForgetsService) || task.status.state < TaskState::Complete {
                    self.services.insert(task.service);
                }
                let after = event.after().and_then(Object::task);
                let before = event.before.as_ref().and_then(Object::task);
                self.room |= before.map(node_usage).unwrap_or_default() != after.map(node_usage).unwrap_or_default();
                if let Some(before) = before.filter(|before| before.holds_resources() && !after.is_some_and(Task::holds_resources)) {
                    self.freed.extend(&before.addresses);
                }
            }
            Object::Network(_) => self.room = true,
            // The location or removal of a volume affects which nodes can run a task, and a backup
            // target holds tasks during a recovery. Other named objects do not affect scheduling.
            Object::Named(named) => {
                self.all |= named.content.backup_target().is_some();
                self.stacks.extend(named.content.release().map(|release| release.stack.clone()));
                if let Some(set) = named.content.standby() {
                    self.room = true;
                    self.nodes.insert(set.pair.owner);
                }
                if let NamedContent::Volume(volume) = &named.content {
                    self.room = true;
                    // If the volume is being moved, the tasks that use it must stop, so its current
                    // node needs to be reconciled.
                    self.nodes.extend(volume.node.filter(|_| volume.moving.is_some()));
                }
            }
        }
    }
}

/// Returns whether a task uses its node's resources, and whether it counts toward its service's
/// replicas on that node.
fn node_usage(task: &Task) -> (bool, bool) {
    let holds = task.holds_resources();
    (holds, holds && task.should_run())
}
