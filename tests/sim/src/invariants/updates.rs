//! Invariant: an update never exceeds its parallelism, even across leader changes.
//!
//! A slot counts as in progress if the update stopped its healthy task and it has no running task
//! of the new spec yet. The service therefore never has fewer running tasks than its replicas minus
//! those slots. A slot whose failure was tolerated does not count. After the progress deadline,
//! which the leader measures on its own clock, every slot that was still pending counts as failed.
//! A replica whose node is lost stops counting, because it would be down without the update too.
//! Jobs have no rolling update: a new spec ends the whole run and starts the next.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::{Applied, View};
use cluster_types::{Availability, EventKind, NodeId, NodeState, Object, Service, ServiceId, Task, TaskState, Timestamp};

use super::CheckResult;

/// A slot number, or a node for a global service.
type SlotKey = (u64, Option<NodeId>);

/// The slots that updates have in progress.
#[derive(Default)]
pub(super) struct Updates {
    taken: BTreeMap<ServiceId, BTreeSet<SlotKey>>,
    /// The highest parallelism that any spec allowed while those slots were in progress.
    most: BTreeMap<ServiceId, u64>,
}

impl Updates {
    /// Processes an entry. If it is part of a plan, `seen` is the index of the state that the plan
    /// was based on.
    pub(super) fn follow(&mut self, applied: &Applied, view: &View, seen: u64) -> CheckResult {
        let mut services = BTreeSet::new();
        for event in &applied.events {
            match &event.object {
                Object::Task(task) => {
                    services.insert(task.service);
                    self.record_task(task, event.before.as_ref(), event.kind, (view, seen));
                }
                Object::Service(service) => {
                    services.insert(service.id);
                    self.give_up(service, event.before.as_ref(), view);
                }
                Object::Node(node) if view.node(node.id).is_none_or(|node| node.status.state == NodeState::Down) => {
                    self.lose(node.id, view)
                }
                _ => {}
            }
        }
        check_batches(applied, view, seen)?;
        services.into_iter().try_for_each(|service| self.check_service(service, view))
    }

    fn lose(&mut self, node: NodeId, view: &View) {
        for (service, taken) in &mut self.taken {
            let is_last_here = |slot, counts: fn(&Task) -> bool| {
                view.tasks_of_slot(*service, slot)
                    .filter(|task| counts(task))
                    .max_by_key(|task| task.meta.created)
                    .and_then(|task| task.node)
                    == Some(node)
            };
            // The lost node may have the stopped replica or its successor.
            let is_lost = |slot| is_last_here(slot, |task| task.life.ran.is_some()) || is_last_here(slot, |task| task.node.is_some());
            taken.retain(|(slot, _)| *slot == 0 || !is_lost(*slot));
        }
    }

    fn record_task(&mut self, task: &Task, before: Option<&Object>, kind: EventKind, (view, seen): (&View, u64)) {
        let Some(service) = view.service(task.service).filter(|service| !service.spec.mode.is_job()) else { return };
        let place = (task.slot, task.node.filter(|_| task.slot == 0));
        let was_wanted = matches!(before, Some(Object::Task(before)) if before.should_run());
        let is_stopped = kind == EventKind::Updated && was_wanted && !task.should_run();
        let is_stale = view.spec_of(task).is_some_and(|spec| spec.task.container != service.spec.task.container);
        if is_stopped && is_stale && task.status.state == TaskState::Running && is_stopped_by_update(view, task, seen) {
            self.taken.entry(task.service).or_default().insert(place);
        }
    }

    /// Handles a missed progress deadline. Only the slots that the update was waiting for are
    /// abandoned: those with a task of the update, and those on an unschedulable node with a task
    /// of a superseded update.
    fn give_up(&mut self, service: &Service, before: Option<&Object>, view: &View) {
        let given_up = |service: &Service| service.update.as_ref().map(|update| update.given_up).unwrap_or_default();
        let was_given_up = matches!(before, Some(Object::Service(before)) if given_up(before) == given_up(service));
        if was_given_up || given_up(service) == Timestamp::default() {
            return;
        }
        let is_of_update = is_of_update(service, view);
        let is_closed = |node: NodeId| view.node(node).is_none_or(|node| !node.is_schedulable());
        let Some(taken) = self.taken.get_mut(&service.id) else { return };
        taken.retain(|(slot, node)| {
            let is_waited_for = |task: &Task| is_of_update(task) || node.is_some_and(is_closed);
            !wanted(view, service.id, (*slot, *node)).any(|task| is_waited_for(task))
        });
    }

    fn check_service(&mut self, id: ServiceId, view: &View) -> CheckResult {
        let Some(taken) = self.taken.get_mut(&id) else { return Ok(()) };
        let Some(service) = view.service(id) else {
            self.taken.remove(&id);
            self.most.remove(&id);
            return Ok(());
        };
        // A slot is finished once it has a running task that should keep running, or a task of the
        // update has failed and that was tolerated. This includes tasks from before a change such
        // as scaling. A slot with no desired task no longer counts.
        let is_of_update = is_of_update(service, view);
        taken.retain(|(slot, node)| {
            let mut wanted = wanted(view, id, (*slot, *node)).peekable();
            let tried = |task: &Arc<Task>| {
                let fails = matches!(task.status.state, TaskState::Failed | TaskState::Rejected | TaskState::Complete);
                fails && (*slot != 0 || task.node == *node) && is_of_update(task)
            };
            wanted.peek().is_some()
                && !wanted.any(|task| task.status.state >= TaskState::Running)
                && !view.tasks_of_slot(id, *slot).any(tried)
        });
        let most = self.most.entry(id).or_default();
        *most = if taken.is_empty() { 0 } else { (*most).max(parallelism(service, view)) };
        if taken.len() as u64 > *most {
            let told = |task: &Arc<Task>| format!("{}.{} {} (desired: {})", task.id.short(), task.slot, task.status.state, task.desired);
            let tasks: Vec<String> = taken.iter().flat_map(|(slot, _)| view.tasks_of_slot(id, *slot)).map(told).collect();
            let (name, count, tasks) = (&service.spec.name, taken.len(), tasks.join(", "));
            return Err(format!("an update of {name} has {count} slots in progress, but the limit is {most}: {tasks}"));
        }
        Ok(())
    }
}

/// Returns the highest parallelism that any revision of a service allows.
fn parallelism(service: &Service, view: &View) -> u64 {
    let specs = service.history.iter().filter_map(|revision| view.spec(service.id, revision.spec_version));
    let limits = specs.flat_map(|spec| [spec.update.parallelism, spec.rollback.parallelism]);
    limits.map(|limit| if limit == 0 { u64::MAX } else { limit }).max().unwrap_or(u64::MAX)
}

/// Checks that one entry does not begin to replace more running replicas than the parallelism allows.
fn check_batches(applied: &Applied, view: &View, seen: u64) -> CheckResult {
    let mut begun: BTreeMap<ServiceId, u64> = BTreeMap::new();
    let container = |task: &Task| view.spec_of(task).map(|spec| &spec.task.container);
    for event in applied.events.iter().filter(|event| event.kind == EventKind::Created) {
        let Object::Task(new) = &event.object else { continue };
        let old =
            view.tasks_of_slot(new.service, new.slot).filter(|old| new.slot > 0 && old.id != new.id).max_by_key(|old| old.meta.created);
        let Some((old, service)) = old.zip(view.service(new.service).filter(|service| !service.spec.mode.is_job())) else { continue };
        if old.should_run()
            && old.status.is_serving()
            && !old.relocate
            && container(old) != container(new)
            && is_stopped_by_update(view, old, seen)
        {
            let count = begun.entry(service.id).or_default();
            *count += 1;
            if *count > parallelism(service, view) {
                return Err(format!("an update of {} began {count} slots at once, which exceeds its parallelism", service.spec.name));
            }
        }
    }
    Ok(())
}

/// Returns the tasks of a slot that should be running.
fn wanted(view: &View, service: ServiceId, (slot, node): SlotKey) -> impl Iterator<Item = &Arc<Task>> {
    view.tasks_of_slot(service, slot).filter(move |task| task.should_run() && (slot != 0 || task.node == node))
}

/// Returns a predicate for the tasks of the current or most recent update.
fn is_of_update(service: &Service, view: &View) -> impl Fn(&Task) -> bool {
    let base = service.update.as_ref().map_or(service.spec_version, |update| update.base);
    let is_alike = |task: &Task| view.spec_of(task).is_some_and(|spec| spec.task.container == service.spec.task.container);
    move |task| task.spec_version == service.spec_version || (task.spec_version > base && is_alike(task))
}

/// Returns whether only an update could have stopped a running task: its node is healthy and
/// eligible, and its volumes and network parent stay. A node that changed after the state `seen`
/// may have been down when the plan was made.
fn is_stopped_by_update(view: &View, task: &Task, seen: u64) -> bool {
    let has_ended = |other: &Arc<Task>| !other.should_run() || other.status.state.is_terminal();
    if view.has_moving_volume(task) || task.network_parent.is_some_and(|other| view.task(other).is_none_or(has_ended)) {
        return false;
    }
    let node = task.node.and_then(|node| view.node(node));
    let constraints = view.spec_of(task).map(|spec| &spec.task.placement.constraints);
    node.is_some_and(|node| {
        let fits = constraints.is_some_and(|constraints| cluster_decide::base::constraint::unmet(node, constraints).is_none());
        fits && node.meta.version.0 <= seen && node.status.state == NodeState::Ready && node.spec.availability == Availability::Active
    })
}

#[cfg(test)]
mod tests;
