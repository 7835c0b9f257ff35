//! An index of the generic resource instances in use by assigned tasks that have not terminated. It
//! is updated on every event, so that finding a free instance needs no scan of a node's tasks and
//! apply can reject an instance that is already in use.
//!
//! This module does not check that the node still has an instance. A host can lose one at any time,
//! and the enforce step then shuts the task down.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_types::{Event, GenericGrant, NodeId, Object, ObjectKey, Rejection, Task, TaskId, TaskState};
use imbl::OrdMap;

use crate::State;

/// The instances in use on one node: maps kind, then instance name, to the task that holds it.
pub type Instances = BTreeMap<String, BTreeMap<String, TaskId>>;

/// An instance: its node, kind and name.
pub(crate) type Instance = (NodeId, String, String);

/// All instances in use. Each node's map is shared with readers, because a pass that places one
/// task reads the maps of all nodes but changes only one. Empty maps are removed.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct GenericResources(OrdMap<NodeId, Arc<Instances>>);

impl GenericResources {
    /// Iterates over the instances in use, by node.
    pub(crate) fn in_use(&self) -> impl Iterator<Item = (NodeId, &Arc<Instances>)> {
        self.0.iter().map(|(node, instances)| (*node, instances))
    }

    /// Updates the index for an event. Old instances are released before new ones are added.
    pub(crate) fn apply_event(&mut self, event: &Event) {
        let before = event.before.as_ref().map(held).unwrap_or_default();
        let after = event.after().map(held).unwrap_or_default();
        if before == after {
            return;
        }
        before.iter().for_each(|(instance, _)| self.release(instance));
        self.extend(after);
    }

    /// Adds the instances of an object loaded from a snapshot.
    pub(crate) fn restore(&mut self, object: &Object) {
        self.extend(held(object));
    }

    /// Returns the number of instances in use.
    pub(crate) fn len(&self) -> usize {
        self.0.values().flat_map(|instances| instances.values()).map(BTreeMap::len).sum()
    }

    /// Returns the task that holds an instance.
    fn holder(&self, node: NodeId, kind: &str, name: &str) -> Option<TaskId> {
        self.0.get(&node)?.get(kind)?.get(name).copied()
    }

    fn extend(&mut self, taken: Vec<(Instance, TaskId)>) {
        for ((node, kind, name), task) in taken {
            Arc::make_mut(self.0.entry(node).or_default()).entry(kind).or_default().insert(name, task);
        }
    }

    fn release(&mut self, (node, kind, name): &Instance) {
        let Some(shared) = self.0.get_mut(node) else { return };
        let instances = Arc::make_mut(shared);
        if let Some(names) = instances.get_mut(kind) {
            names.remove(name);
            if names.is_empty() {
                instances.remove(kind);
            }
        }
        if instances.is_empty() {
            self.0.remove(node);
        }
    }
}

/// The instances that an object holds.
pub(crate) fn held(object: &Object) -> Vec<(Instance, TaskId)> {
    let task = object.task().filter(|task| !task.generic.is_empty() && task.holds_resources());
    let Some((task, node)) = task.and_then(|task| Some((task, task.node?))) else { return Vec::new() };
    instances(&task.generic).map(|(kind, name)| ((node, kind.clone(), name.clone()), task.id)).collect()
}

fn instances(grant: &GenericGrant) -> impl Iterator<Item = (&String, &String)> {
    grant.iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, name)))
}

impl State {
    /// Checks that no instance granted to a task is listed twice or held by another task on the
    /// node.
    pub(crate) fn check_task_generic(&self, id: TaskId, node: NodeId, grant: &GenericGrant) -> Result<(), Rejection> {
        let refuse = |reason: String| Err(Rejection::Refused { key: ObjectKey::Task(id), reason });
        for (kind, names) in grant {
            for (place, name) in names.iter().enumerate() {
                if names[..place].contains(name) {
                    return refuse(format!("{kind} {name} is listed twice"));
                }
                let holder = self.generics.holder(node, kind, name);
                if let Some(holder) = holder.filter(|holder| *holder != id) {
                    return refuse(format!("{kind} {name} of node {node} is in use by task {holder}"));
                }
            }
        }
        Ok(())
    }

    /// Checks the instances of a new task. Only an assigned task may have any.
    pub(crate) fn check_new_task_generic(&self, task: &Task) -> Result<(), Rejection> {
        match task.node.filter(|_| task.status.state == TaskState::Assigned) {
            Some(node) => self.check_task_generic(task.id, node, &task.generic),
            None if task.generic.is_empty() => Ok(()),
            None => Err(Rejection::Refused {
                key: ObjectKey::Task(task.id),
                reason: "an unassigned task cannot have generic resources".to_owned(),
            }),
        }
    }
}
