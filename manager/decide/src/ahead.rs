//! Image prefetching. During a service update, the nodes whose tasks are replaced next pull the new
//! image early, so that slow downloads do not prolong the update. Called by the dispatcher, which
//! sends the requests to the nodes.
//!
//! Only the nodes of the next few batches prefetch, so that a thousand nodes do not download a
//! gigabyte at the same time. The plan is derived from the state and is not stored, so every leader
//! computes the same plan. A failed prefetch does not affect the update: the task that needs the
//! image reports the error later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{
    Availability, Delivered, Event, ImageAhead, Items, Node, NodeId, NodeState, Object, Service, ServiceId, Task, TaskState, Version, bug,
};

use crate::slots::{Place, Slot, Slots};
use crate::{constraint, rollout};

/// The number of upcoming batches whose nodes prefetch the image.
const BATCHES: usize = 3;
/// The lookahead is extended until it covers at least this many nodes.
const NODES: usize = 5;

/// The images to prefetch, by updating service and node. A single writer keeps it current by
/// applying events.
#[derive(Debug, Default)]
pub struct Ahead(BTreeMap<ServiceId, BTreeMap<NodeId, Arc<ImageAhead>>>);

impl Ahead {
    /// Computes the plan for a view.
    #[must_use]
    pub fn of(view: &View) -> Self {
        let mut ahead = Self::default();
        view.services().for_each(|service| drop(ahead.look_at(view, service.id)));
        ahead
    }

    /// Returns the images that a node should prefetch now.
    #[must_use]
    pub fn wanted(&self, node: NodeId) -> Items<ImageAhead> {
        self.0.values().filter_map(|told| told.get(&node)).map(|image| (image.key(), Arc::clone(image))).collect()
    }

    /// Applies events and returns the nodes whose prefetch list changed. `view` must include these
    /// events.
    pub fn follow(&mut self, view: &View, events: &[Event]) -> BTreeSet<NodeId> {
        let services: BTreeSet<ServiceId> = events.iter().flat_map(|event| concerned(view, event)).collect();
        services.into_iter().flat_map(|service| self.look_at(view, service)).collect()
    }

    fn look_at(&mut self, view: &View, id: ServiceId) -> Vec<NodeId> {
        let told = view.service(id).map(|service| of_service(view, service)).unwrap_or_default();
        if told.is_empty() && bug!(AheadStays) {
            return Vec::new();
        }
        let before = self.0.remove(&id).unwrap_or_default();
        let changed = before.keys().chain(told.keys()).filter(|node| before.get(node) != told.get(node)).copied().collect();
        if !told.is_empty() {
            self.0.insert(id, told);
        }
        changed
    }
}

/// Returns the services whose prefetch plan an event may change.
fn concerned(view: &View, event: &Event) -> Vec<ServiceId> {
    match &event.object {
        Object::Service(service) => vec![service.id],
        Object::Task(task) => {
            let counts = |object: Option<&Object>| object.and_then(Object::task).and_then(what_counts);
            if counts(event.before.as_ref()) == counts(event.after()) { Vec::new() } else { vec![task.service] }
        }
        Object::Node(node) => view.tasks_on_node(node.id).map(|task| task.service).collect(),
        Object::Cluster(_) | Object::Network(_) | Object::Named(_) => Vec::new(),
    }
}

/// Returns the mutable parts of a task that affect prefetching. Most status reports change none of
/// them.
fn what_counts(task: &Task) -> Option<(Option<NodeId>, bool, bool)> {
    let state = task.status.state;
    task.is_wanted().then_some((task.node, state >= TaskState::Ready, state == TaskState::Running))
}

fn of_service(view: &View, service: &Service) -> BTreeMap<NodeId, Arc<ImageAhead>> {
    let Some(update) = service.update.as_ref().filter(|update| !update.state.is_completed()) else { return BTreeMap::new() };
    let (coming, mut next) = places(view, service);
    next.sort();
    let soon = rollout::parallelism(rollout::config(service, update)).saturating_mul(BATCHES);
    let mut nodes = BTreeSet::new();
    for (turn, (.., node)) in next.into_iter().enumerate() {
        if turn >= soon && nodes.len() >= NODES {
            break;
        }
        nodes.insert(node);
    }
    nodes.extend(coming);
    let image = Arc::new(ImageAhead { service: service.id, image: service.spec.task.container.image.clone() });
    nodes.into_iter().map(|node| (node, Arc::clone(&image))).collect()
}

/// Returns the nodes whose new task has not pulled the image yet, and the nodes of slots that are
/// still to be updated, with their sort keys.
fn places(view: &View, service: &Service) -> (Vec<NodeId>, Vec<(bool, Place, NodeId)>) {
    let mut known: BTreeMap<Version, bool> = BTreeMap::new();
    let image = &service.spec.task.container.image;
    let mut has_image = |task: &Task| {
        let is_same = || view.spec_of(task).is_some_and(|spec| spec.task.container.image == *image);
        *known.entry(task.spec_version).or_insert_with(is_same)
    };
    let takes = |node: &NodeId| view.node(*node).is_some_and(|node| may_run(node, service));
    let slots = Slots::new(view.tasks_of_service(service.id).filter(|task| task.is_wanted()).cloned().collect());
    let (mut coming, mut next) = (Vec::new(), Vec::new());
    for slot in slots.iter() {
        let with_image: Vec<&Arc<Task>> = slot.wanted().filter(|task| has_image(task)).collect();
        if with_image.iter().any(|task| task.status.state >= TaskState::Ready) {
            continue;
        }
        match with_image.last().and_then(|task| task.node) {
            Some(node) => coming.extend(Some(node).filter(takes)),
            None => next.extend(nodes_of(slot).filter(takes).map(|node| (runs(slot), slot.place(), node))),
        }
    }
    (coming, next)
}

fn nodes_of(slot: Slot<'_>) -> impl Iterator<Item = NodeId> {
    slot.wanted().filter_map(|task| task.node)
}

/// Returns whether a task of the slot is running. An update replaces slots without a running task
/// first.
fn runs(slot: Slot<'_>) -> bool {
    slot.wanted().any(|task| task.status.state == TaskState::Running)
}

/// Returns whether the node could run the service's next task. A briefly disconnected node still
/// qualifies.
fn may_run(node: &Node, service: &Service) -> bool {
    let is_open = node.spec.availability == Availability::Active && node.status.state != NodeState::Down;
    is_open && constraint::belongs(node, &service.spec.task.placement)
}

#[cfg(test)]
mod tests;
