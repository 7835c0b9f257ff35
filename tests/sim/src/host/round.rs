//! One round of the agent's worker: step the tasks, save, report and act. Each phase is a separate
//! event, so the agent can be killed between them.

use std::time::Duration;

use cluster_task::{Action, Outcome, blocking_volume_writer};
use cluster_types::{CheckKind, TaskId, Timestamp};

use super::Host;
use super::agent::{Agent, Round};
use super::runtime::Behavior;
use super::task_store::Record;
use crate::context::Context;
use crate::event::Event;
use crate::fault::Class;

/// The delay before retrying a start that had to wait.
const START_RETRY_DELAY: Duration = Duration::from_secs(1);

impl Host {
    /// Steps the tasks that are ready, and starts saving the results.
    pub(crate) fn work(&mut self, context: &mut Context) {
        let Some(agent) = &mut self.agent else { return };
        let now = agent.clock.read(context.now, self.wall);
        agent.is_woken = false;
        if agent.round.is_some() {
            // Another round starts when the save completes.
            return;
        }
        let mut round = Round::default();
        let mut looks = Vec::new();
        for task in std::mem::take(&mut agent.ready) {
            if agent.step_task(task, now, &mut round) {
                looks.push(task);
            }
        }
        round.records = std::mem::take(&mut agent.unsaved);
        round.is_durable = agent.unsaved_matters || round.actions.iter().any(|(_, action)| action.needs_memory_saved());
        let nothing = round.records.is_empty();
        let is_durable = std::mem::take(&mut agent.unsaved_matters) || round.is_durable;
        agent.round = Some(round);
        for task in looks {
            let millis = self.operation_delay(0..=3, context);
            context.after(millis, Event::Finished { host: self.index, life: self.life, task, acted: None });
        }
        if nothing || !is_durable {
            return self.saved(context);
        }
        if cluster_types::bug!(ActsBeforeSaved) {
            self.act(context);
        }
        let millis = self.operation_delay(1..=6, context);
        context.after(millis, Event::Saved { host: self.index, life: self.life });
    }

    /// Completes the save, then sends the reports and starts the actions.
    pub(crate) fn saved(&mut self, context: &mut Context) {
        let Some(agent) = &mut self.agent else { return };
        let Some(round) = &mut agent.round else { return };
        self.task_store.append(std::mem::take(&mut round.records), round.is_durable);
        context.watch.saved_fence(self.index, self.task_store.saved_fence());
        self.act(context);
        let Some(agent) = &mut self.agent else { return };
        agent.round = None;
        if !agent.ready.is_empty() {
            self.wake_worker(context);
        }
    }

    /// Queues the round's reports and starts its actions.
    fn act(&mut self, context: &mut Context) {
        let Some(agent) = &mut self.agent else { return };
        let Some(round) = &mut agent.round else { return };
        let Round { statuses, actions, probes, .. } = std::mem::take(round);
        for (task, status) in &statuses {
            agent.reports.put(*task, status);
        }
        for (_, status) in statuses {
            self.report_within(status.state, context);
        }
        for (task, action) in actions {
            if action.opens_volumes() && self.must_wait(task, context) {
                continue;
            }
            let usual = match action {
                Action::Prepare => 5..=400,
                Action::CreateVolumes | Action::Start => 5..=60,
                Action::Stop | Action::Remove => 1..=10,
            };
            let millis = self.operation_delay(usual, context);
            context.after(millis, Event::Effect { host: self.index, boot: self.boot, life: self.life, task, action });
        }
        for (task, check) in probes {
            let millis = self.operation_delay(5..=150, context);
            context.after(millis, Event::Probed { host: self.index, life: self.life, task, check });
        }
    }

    /// Returns whether a container's start must be delayed. That is the case if its secrets are
    /// missing, which after an agent restart lasts until the next session, or if a stopping
    /// container still writes to its volume.
    fn must_wait(&mut self, task: TaskId, context: &Context) -> bool {
        let Some(agent) = &mut self.agent else { return false };
        let assignment = agent.held.get(&task).and_then(|held| held.assignment.clone());
        let waits =
            assignment.is_some_and(|assignment| !agent.has_files(&assignment)) || blocking_volume_writer(&agent.held, task).is_some();
        if waits && let Some(held) = agent.held.get_mut(&task) {
            held.busy = None;
            held.wake_at = Some(agent.clock.read(context.now, self.wall).plus(START_RETRY_DELAY));
        }
        waits
    }

    /// Handles the end of a container's probe.
    pub(crate) fn probed(&mut self, task: TaskId, check: CheckKind, context: &mut Context) {
        let verdict = self.runtime.probe(task, context.now);
        let Some(agent) = &mut self.agent else { return };
        let now = agent.clock.read(context.now, self.wall);
        let Some(held) = agent.held.get_mut(&task) else { return };
        held.record_probe(check, &verdict, now);
        agent.ready.insert(task);
        self.wake_worker(context);
    }

    /// Performs an action in the runtime.
    pub(crate) fn effect(&mut self, task: TaskId, action: Action, life: u64, context: &mut Context) {
        let all_good = context.conditions.is_fair;
        let now = self.wall.now(context.now);
        let is_asked = self.life == life && self.agent.is_some();
        if !is_asked && context.chance.percent(50) {
            return;
        }
        context.log(&format!("host {} {} {}", self.index, action.as_str(), task.short()));
        let outcome = match action {
            Action::Prepare => {
                let assignment = self.agent.as_ref().and_then(|agent| agent.held.get(&task)?.assignment.clone());
                let (outcome, is_fault) = self.runtime.prepare(assignment.as_ref(), all_good);
                if is_fault {
                    context.fired(Class::ImageMissing);
                }
                outcome
            }
            Action::CreateVolumes | Action::Start => match self.check_generations(task, action, context) {
                Ok(()) if action == Action::Start => self.start_container(task, now, all_good, context),
                checked => checked.map_or_else(|error| Outcome::Failed(cluster_types::Cause::Other, error), |()| Outcome::Done),
            },
            Action::Stop => {
                if self.runtime.stop(task) {
                    let grace = self.runtime.get(task).map_or(0, |it| grace_millis(&it.assignment.spec));
                    let millis = context.chance.within(1..=(grace / 4).max(1));
                    let started = self.runtime.starts(task);
                    context.after(millis, Event::Exit { host: self.index, boot: self.boot, task, started, code: 143 });
                }
                Outcome::Done
            }
            Action::Remove => {
                if cluster_types::bug!(VolumeGoesWithTask) {
                    self.delete_volumes_of(task, context);
                }
                if self.runtime.remove(task) {
                    context.watch.stopped(self.index, task);
                }
                Outcome::Done
            }
        };
        if is_asked {
            let millis = self.operation_delay(0..=3, context);
            context.after(millis, Event::Finished { host: self.index, life, task, acted: Some((action, outcome)) });
        }
    }

    fn start_container(&mut self, task: TaskId, now: Timestamp, all_good: bool, context: &mut Context) -> Outcome {
        let (outcome, fate) = self.runtime.start(task, all_good, now, &mut context.chance);
        let started = self.runtime.starts(task);
        if fate.is_some()
            && let Some(container) = self.runtime.get(task)
        {
            context.watch.started(self.index, self.node, &container.assignment, started);
            context.watch.found_saved(self.index, task, self.task_store.saved(task));
            self.open_volumes(task, context);
            let ill_until = context.now + context.chance.within(0..=3_000);
            self.runtime.make_unhealthy(task, ill_until);
        }
        if let Some(Behavior::Exits(millis, code)) = fate {
            context.after(millis, Event::Exit { host: self.index, boot: self.boot, task, started, code });
        }
        outcome
    }

    /// Handles the exit of a container.
    pub(crate) fn exit(&mut self, task: TaskId, code: i32, context: &mut Context) {
        let now = self.wall.now(context.now);
        if !self.runtime.exit(task, code, now) {
            return;
        }
        self.write(task, context);
        context.watch.stopped(self.index, task);
        context.log(&format!("host {}: container {} ends with {code}", self.index, task.short()));
        // The notification is occasionally lost. The agent's periodic inspection then detects the
        // exit.
        if context.conditions.is_fair || !context.chance.percent(1) {
            context.after_random(0..=3, Event::ContainerChanged { host: self.index, life: self.life, task });
        }
    }

    /// Handles the end of an action or inspection.
    pub(crate) fn finished(&mut self, task: TaskId, acted: Option<(Action, Outcome)>, context: &mut Context) {
        let observed = self.runtime.observe(task);
        let Some(agent) = &mut self.agent else { return };
        let now = agent.clock.read(context.now, self.wall);
        let Some(held) = agent.held.get_mut(&task) else { return };
        held.finish_operation(acted, now);
        held.observe(observed, self.wall.now(context.now), now);
        agent.ready.insert(task);
        self.wake_worker(context);
    }
}

impl Agent {
    /// Steps one task. Returns whether its container must be inspected.
    fn step_task(&mut self, task: TaskId, now: Timestamp, round: &mut Round) -> bool {
        let Some(held) = self.held.get_mut(&task) else { return false };
        let turn = held.advance(now);
        if turn.remember {
            self.unsaved.push(Record::Remembered(task, Box::new(held.memory.clone())));
        }
        if turn.forgotten {
            self.held.remove(&task);
            self.unsaved.push(Record::Forgotten(task));
        }
        round.statuses.extend(turn.report.map(|status| (task, status)));
        round.actions.extend(turn.action.map(|action| (task, action)));
        round.probes.extend(turn.probe.map(|check| (task, check)));
        turn.look
    }
}

fn grace_millis(spec: &cluster_types::TaskSpec) -> u64 {
    u64::try_from(spec.container.stop_grace.as_millis()).unwrap_or(u64::MAX)
}
