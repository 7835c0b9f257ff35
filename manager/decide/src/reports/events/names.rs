//! Maps the IDs in state changes to names for events. The map is updated from the changes
//! themselves, so every manager uses the same names, no matter when it processes a change. Events
//! about the last tasks of a removed service can also still show the service's name.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cluster_state::View;
use cluster_types::verdict::COMPARISON_LABEL;
use cluster_types::{Event, EventKind, NodeId, Object, ObjectKey, Service, ServiceId, Task};

/// The number of names kept for removed objects.
const MAX_REMOVED_NAMES: usize = 1_000;

/// The names of services and nodes.
#[derive(Debug, Clone, Default)]
pub struct NameCache {
    services: BTreeMap<ServiceId, String>,
    nodes: BTreeMap<NodeId, String>,
    /// The services with which the judge tries a version.
    copies: BTreeSet<ServiceId>,
    /// The removed objects, oldest first.
    gone: VecDeque<ObjectKey>,
}

impl NameCache {
    /// Loads the names from a view.
    #[must_use]
    pub fn of(view: &View) -> Self {
        let services = view.services().map(|service| (service.id, service.spec.name.clone())).collect();
        let nodes = view.nodes().map(|node| (node.id, node.description.hostname.clone())).collect();
        let copies = view.services().filter(|service| is_copy(service)).map(|service| service.id).collect();
        Self { services, nodes, copies, gone: VecDeque::new() }
    }

    /// Updates the names from a state change.
    pub fn apply_event(&mut self, event: &Event) {
        match &event.object {
            Object::Service(service) => {
                self.services.entry(service.id).or_insert_with(|| service.spec.name.clone());
                self.copies.extend(is_copy(service).then_some(service.id));
            }
            Object::Node(node) if self.nodes.get(&node.id) != Some(&node.description.hostname) => {
                self.nodes.insert(node.id, node.description.hostname.clone());
            }
            _ => {}
        }
        if event.kind == EventKind::Removed && matches!(event.object, Object::Service(_) | Object::Node(_)) {
            self.gone.push_back(event.object.key());
            self.evict_oldest();
        }
    }

    fn evict_oldest(&mut self) {
        if self.gone.len() <= MAX_REMOVED_NAMES {
            return;
        }
        match self.gone.pop_front() {
            Some(ObjectKey::Service(id)) => {
                self.services.remove(&id);
                self.copies.remove(&id);
            }
            Some(ObjectKey::Node(id)) => drop(self.nodes.remove(&id)),
            Some(_) | None => {}
        }
    }

    /// Returns whether a service is one with which the judge tries a version.
    pub(super) fn is_copy(&self, id: ServiceId) -> bool {
        self.copies.contains(&id)
    }

    /// Returns a node's hostname, or its short ID if the name is unknown.
    pub(super) fn node(&self, id: NodeId) -> String {
        self.nodes.get(&id).cloned().unwrap_or_else(|| id.short())
    }

    pub(super) fn service(&self, id: ServiceId) -> String {
        self.services.get(&id).cloned().unwrap_or_else(|| id.short())
    }

    /// Returns a task's name: `web.3`, or `web.m2` for a global service.
    pub(super) fn task(&self, task: &Task) -> String {
        let service = self.service(task.service);
        match task.node.filter(|_| task.slot == 0) {
            Some(node) => format!("{service}.{}", self.node(node)),
            None => task.name(&service),
        }
    }
}

pub(super) fn is_copy(service: &Service) -> bool {
    service.spec.labels.contains_key(COMPARISON_LABEL)
}
