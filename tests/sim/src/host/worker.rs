//! Models how the agent's worker receives assignments and is woken.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_task::TrackedTask;
use cluster_types::{SessionStamp, SyncUpdate, TaskAssignment, TaskId};

use super::Host;
use super::task_store::Record;
use crate::context::Context;
use crate::event::Event;

impl Host {
    /// Schedules a round of the worker.
    pub(super) fn wake_worker(&mut self, context: &mut Context) {
        let millis = self.operation_delay(0..=2, context);
        let Some(agent) = &mut self.agent else { return };
        if !agent.is_woken {
            agent.is_woken = true;
            context.after(millis, Event::Work { host: self.index, life: self.life });
        }
    }

    /// Wakes the worker if a task's timer has expired.
    pub(super) fn wake_due(&mut self, context: &mut Context) {
        let Some(agent) = &mut self.agent else { return };
        let now = agent.clock.read(context.now, self.wall);
        let due = agent.held.iter().filter(|(_, held)| held.wake_at.is_some_and(|at| at <= now));
        let due: Vec<TaskId> = due.map(|(task, _)| *task).collect();
        if !due.is_empty() {
            agent.ready.extend(due);
            self.wake_worker(context);
        }
    }

    /// Applies an update to the node's assignments.
    pub(super) fn assign(&mut self, delivery: &SyncUpdate<TaskAssignment>, stamp: SessionStamp, context: &mut Context) {
        context.watch.accepted_stamp(self.index, stamp);
        let Some(agent) = &mut self.agent else { return };
        if delivery.full {
            let wanted: BTreeSet<TaskId> = delivery.put.iter().map(|assignment| assignment.task).collect();
            for task in std::mem::take(&mut agent.strays) {
                agent.held.entry(task).or_insert_with(TrackedTask::unobserved);
            }
            let keeps = cluster_types::bug!(SupersededKept);
            let gone: Vec<TaskId> = agent.held.keys().filter(|task| !keeps && !wanted.contains(*task)).copied().collect();
            gone.into_iter().for_each(|task| agent.unassign(task));
        }
        for assignment in &delivery.put {
            let task = assignment.task;
            context.watch.accepted(self.index, self.node, assignment);
            let stale = agent.strays.remove(&task);
            let held = agent.held.entry(task).or_insert_with(|| if stale { TrackedTask::unobserved() } else { TrackedTask::default() });
            if held.assignment.as_ref() != Some(assignment) {
                held.assignment = Some(Arc::clone(assignment));
                agent.unsaved.push(Record::Assigned(Arc::clone(assignment)));
                agent.unsaved_matters = true;
                agent.ready.insert(task);
            }
        }
        delivery.remove.iter().for_each(|task| agent.unassign(*task));
        self.wake_worker(context);
    }

    /// Handles a notification that a container changed.
    pub(crate) fn on_container_changed(&mut self, task: TaskId, context: &mut Context) {
        let Some(held) = self.agent.as_mut().and_then(|agent| agent.held.get_mut(&task)) else { return };
        held.stale = true;
        if let Some(agent) = &mut self.agent {
            agent.ready.insert(task);
        }
        self.wake_worker(context);
    }
}

impl super::Agent {
    fn unassign(&mut self, task: TaskId) {
        if let Some(held) = self.held.get_mut(&task) {
            held.assignment = None;
            self.reports.forget(task);
            self.unsaved.push(Record::Unassigned(task));
            self.unsaved_matters = true;
            self.ready.insert(task);
        }
    }
}
