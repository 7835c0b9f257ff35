//! Invariant: a slot has at most one task with the desired state `Running`. It may have two only
//! during a start-first update, or while a drain or rebalance moves its task to another node.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::{Applied, View};
use cluster_types::{Availability, DesiredState, Node, NodeId, Object, ServiceId, Task, TaskId, UpdateOrder};

use super::CheckResult;

/// The number of entries for which a plan made during a drain may still be pending. The node may be
/// gone by the time it is applied.
const PLAN_LAG_ENTRIES: u64 = 300;

/// A service with a slot number, or with a node for a global service.
type SlotKey = (ServiceId, u64, Option<NodeId>);

/// The history needed to decide whether a slot may have two tasks.
#[derive(Default)]
pub(super) struct Slots {
    /// The last index at which each node was draining.
    drained: BTreeMap<NodeId, u64>,
    /// The pairs of tasks that were legitimate. They stay legitimate until one terminates, even if
    /// the cause is gone.
    pairs: BTreeMap<SlotKey, BTreeSet<TaskId>>,
}

impl Slots {
    pub(super) fn follow(&mut self, applied: &Applied, view: &View) -> CheckResult {
        let mut places = BTreeSet::new();
        for event in &applied.events {
            match &event.object {
                Object::Task(task) => drop(places.insert((task.service, task.slot, task.node.filter(|_| task.slot == 0)))),
                Object::Node(node) => self.record_drain(node, event.before.as_ref(), applied.index.0),
                _ => {}
            }
        }
        places.into_iter().try_for_each(|place| self.check_slot(place, view))
    }

    fn record_drain(&mut self, node: &Node, before: Option<&Object>, index: u64) {
        let is_drained = |node: &Node| node.spec.availability == Availability::Drain;
        if is_drained(node) || matches!(before, Some(Object::Node(before)) if is_drained(before)) {
            self.drained.insert(node.id, index);
        }
    }

    fn check_slot(&mut self, place: SlotKey, view: &View) -> CheckResult {
        let (service, slot, node) = place;
        let runs =
            |task: &&Task| task.desired == DesiredState::Running && !task.status.state.is_terminal() && (slot != 0 || task.node == node);
        let running: Vec<&Task> = view.tasks_of_slot(service, slot).map(|task| &**task).filter(runs).collect();
        let ids: BTreeSet<TaskId> = running.iter().map(|task| task.id).collect();
        if running.len() <= 1 {
            self.pairs.remove(&place);
            return Ok(());
        }
        // The old task of a pair is replaced in its own version if it is lost while its successor cannot start.
        let is_blocked = |task: &&Task| task.node.is_none() && running.iter().any(|old| old.spec_version < task.spec_version);
        let is_renewed = |pair: &BTreeSet<TaskId>| running.iter().any(|task| is_blocked(task) && pair.contains(&task.id));
        let is_known = self.pairs.get(&place).is_some_and(|pair| ids.is_subset(pair) || is_renewed(pair));
        if running.len() == 2 && (is_known || starts_first(view, service) || running.iter().any(|task| self.is_leaving_node(view, task))) {
            self.pairs.insert(place, ids);
            return Ok(());
        }
        let describe = |task: &Task| {
            let (id, state, version) = (task.id.short(), task.status.state, task.spec_version.0);
            format!("{id} ({state}, desired {:?}, spec {version}, created at {})", task.desired, task.meta.created.0)
        };
        let words = Vec::from_iter(view.tasks_of_slot(service, slot).map(|task| describe(task)));
        let (service, count) = (service.short(), running.len());
        Err(format!("slot {slot} of service {service} has {count} tasks that should be running, among: {}", words.join(", ")))
    }

    fn is_leaving_node(&self, view: &View, task: &Task) -> bool {
        let Some(node) = task.node else { return false };
        // The node may have been removed since.
        let was_drained = self.drained.get(&node).is_some_and(|at| at + PLAN_LAG_ENTRIES > view.index().0);
        let is_drained = view.node(node).is_some_and(|node| node.spec.availability == Availability::Drain);
        task.slot != 0 && (task.relocate || was_drained || is_drained)
    }
}

/// Returns whether any revision uses start-first order for updates or rollbacks.
fn starts_first(view: &View, service: ServiceId) -> bool {
    let Some(service) = view.service(service) else { return true };
    let starts_first =
        |spec: &cluster_types::ServiceSpec| spec.update.order == UpdateOrder::StartFirst || spec.rollback.order == UpdateOrder::StartFirst;
    service.history.iter().filter_map(|revision| view.spec(service.id, revision.spec_version)).any(|spec| starts_first(spec))
}
