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
    Availability, Event, ImagePrefetch, Node, NodeId, NodeState, Object, Service, ServiceId, SyncItem, SyncSet, Task, TaskState, Version,
    bug,
};

use crate::base::constraint;
use crate::base::slots::{Slot, SlotKey, Slots};
use crate::services::rollout;

/// The number of upcoming batches whose nodes prefetch the image.
const LOOKAHEAD_BATCHES: usize = 3;
/// The lookahead is extended until it covers at least this many nodes.
const MIN_LOOKAHEAD_NODES: usize = 5;
/// The same for a service with probation, whose batches grow quickly.
const MIN_PROBATION_NODES: usize = 64;

/// The images to prefetch, keyed by the service being updated and then by node. A single writer
/// keeps the plan current by applying events.
#[derive(Debug, Default)]
pub struct PrefetchPlan(BTreeMap<ServiceId, BTreeMap<NodeId, Arc<ImagePrefetch>>>);

impl PrefetchPlan {
    /// Computes the plan for a view.
    #[must_use]
    pub fn of(view: &View) -> Self {
        let mut ahead = Self::default();
        view.services().for_each(|service| drop(ahead.refresh_service(view, service.id)));
        ahead
    }

    /// Returns the images that a node should prefetch now.
    #[must_use]
    pub fn images_for(&self, node: NodeId) -> SyncSet<ImagePrefetch> {
        self.0.values().filter_map(|told| told.get(&node)).map(|image| (image.key(), Arc::clone(image))).collect()
    }

    /// Applies events and returns the nodes whose prefetch list changed. `view` must include these
    /// events.
    pub fn apply_events(&mut self, view: &View, events: &[Event]) -> BTreeSet<NodeId> {
        let services: BTreeSet<ServiceId> = events.iter().flat_map(|event| affected_services(view, event)).collect();
        services.into_iter().flat_map(|service| self.refresh_service(view, service)).collect()
    }

    fn refresh_service(&mut self, view: &View, id: ServiceId) -> Vec<NodeId> {
        let told = view.service(id).map(|service| prefetches_for_service(view, service)).unwrap_or_default();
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
fn affected_services(view: &View, event: &Event) -> Vec<ServiceId> {
    match &event.object {
        Object::Service(service) => vec![service.id],
        Object::Task(task) => {
            let counts = |object: Option<&Object>| object.and_then(Object::task).and_then(relevant_state);
            if counts(event.before.as_ref()) == counts(event.after()) { Vec::new() } else { vec![task.service] }
        }
        Object::Node(node) => view.tasks_on_node(node.id).map(|task| task.service).collect(),
        Object::Cluster(_) | Object::Network(_) | Object::Named(_) => Vec::new(),
    }
}

/// Returns the mutable parts of a task that affect prefetching. Most status reports change none of
/// them.
fn relevant_state(task: &Task) -> Option<(Option<NodeId>, bool, bool)> {
    let state = task.status.state;
    task.should_run().then_some((task.node, state >= TaskState::Ready, state == TaskState::Running))
}

fn prefetches_for_service(view: &View, service: &Service) -> BTreeMap<NodeId, Arc<ImagePrefetch>> {
    let Some(update) = service.update.as_ref().filter(|update| !update.state.is_completed()) else { return BTreeMap::new() };
    let (coming, mut next) = candidate_nodes(view, service);
    next.sort();
    let soon = rollout::parallelism(rollout::config(service, update)).saturating_mul(LOOKAHEAD_BATCHES);
    let least = if rollout::probation::applies_to(&service.spec) { MIN_PROBATION_NODES } else { MIN_LOOKAHEAD_NODES };
    let mut nodes = BTreeSet::new();
    for (turn, (.., node)) in next.into_iter().enumerate() {
        if turn >= soon && nodes.len() >= least {
            break;
        }
        nodes.insert(node);
    }
    nodes.extend(coming);
    let image = Arc::new(ImagePrefetch { service: service.id, image: service.spec.task.container.image.clone() });
    nodes.into_iter().map(|node| (node, Arc::clone(&image))).collect()
}

/// Returns the nodes whose new task has not pulled the image yet, and the nodes of slots that are
/// still to be updated, with their sort keys.
fn candidate_nodes(view: &View, service: &Service) -> (Vec<NodeId>, Vec<(bool, SlotKey, NodeId)>) {
    let mut known: BTreeMap<Version, bool> = BTreeMap::new();
    let image = &service.spec.task.container.image;
    let mut has_image = |task: &Task| {
        let is_same = || view.spec_of(task).is_some_and(|spec| spec.task.container.image == *image);
        *known.entry(task.spec_version).or_insert_with(is_same)
    };
    let takes = |node: &NodeId| view.node(*node).is_some_and(|node| may_run(node, service));
    let slots = Slots::new(view.tasks_of_service(service.id).filter(|task| task.should_run()).cloned().collect());
    let (mut coming, mut next) = (Vec::new(), Vec::new());
    for slot in slots.iter() {
        let with_image: Vec<&Arc<Task>> = slot.wanted().filter(|task| has_image(task)).collect();
        if with_image.iter().any(|task| task.status.state >= TaskState::Ready) {
            continue;
        }
        match with_image.last().and_then(|task| task.node) {
            Some(node) => coming.extend(Some(node).filter(takes)),
            None => next.extend(nodes_of(slot).filter(takes).map(|node| (has_running_task(slot), slot.key(), node))),
        }
    }
    (coming, next)
}

fn nodes_of(slot: Slot<'_>) -> impl Iterator<Item = NodeId> {
    slot.wanted().filter_map(|task| task.node)
}

/// Returns whether a task of the slot is running. An update replaces slots without a running task
/// first.
fn has_running_task(slot: Slot<'_>) -> bool {
    slot.wanted().any(|task| task.status.state == TaskState::Running)
}

/// Returns whether the node could run the service's next task. A briefly disconnected node still
/// qualifies.
fn may_run(node: &Node, service: &Service) -> bool {
    let is_open = node.spec.availability == Availability::Active && node.status.state != NodeState::Down;
    is_open && constraint::is_eligible(node, &service.spec.task.placement)
}

#[cfg(test)]
mod tests;
