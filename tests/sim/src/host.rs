//! A simulated machine with its clock, disk, container runtime and agent.
//!
//! The agent is a small model of the real one. It finds the leader, rejects older leaders, saves
//! assignments before acting on them, drives each task with `cluster-task` and reports status. It
//! can be killed between any two steps, and the machine can lose power.

mod agent;
mod relay;
mod reports;
mod round;
mod runtime;
mod session;
mod task_store;
mod volumes;
mod worker;

use std::collections::BTreeSet;

use cluster_types::{NodeDescription, NodeId, TaskId, ViewItems};

pub(crate) use self::agent::Agent;
pub(crate) use self::runtime::Runtime;
pub(crate) use self::task_store::StoredTask;
use self::task_store::TaskStore;
pub(crate) use self::volumes::{Content, Records, Volumes, directory_of};
use crate::clock::{SlewedClock, WallClock};
use crate::context::Context;
use crate::event::Event;

/// A simulated machine.
pub(crate) struct Host {
    pub(crate) index: usize,
    pub(crate) managers: usize,
    /// The host's node id. It changes if the host is removed and rejoins.
    pub(crate) node: NodeId,
    /// Whether the node exists in the cluster's state.
    pub(crate) is_member: bool,
    pub(crate) description: NodeDescription,
    pub(crate) wall: WallClock,
    /// The number of times that the machine has booted.
    pub(crate) boot: u64,
    /// The generation of the agent process.
    pub(crate) life: u64,
    pub(crate) task_store: TaskStore,
    pub(crate) runtime: Runtime,
    pub(crate) volumes: Volumes,
    /// The disk of the volumes, while the host runs without it.
    pub(crate) unmounted: Option<Volumes>,
    /// The network view that is applied to the kernel.
    pub(crate) view: ViewItems,
    pub(crate) agent: Option<Agent>,
    /// The maximum extra delay of each agent operation, in milliseconds.
    pub(crate) slowness: u64,
    /// Whether the machine is powered on.
    pub(crate) is_on: bool,
}

impl Host {
    pub(crate) fn new(index: usize, managers: usize, node: NodeId, description: NodeDescription) -> Self {
        Self {
            index,
            managers,
            node,
            is_member: false,
            description,
            wall: WallClock::default(),
            boot: 1,
            life: 0,
            task_store: TaskStore::default(),
            runtime: Runtime::default(),
            volumes: Volumes::default(),
            unmounted: None,
            view: ViewItems::new(),
            agent: None,
            slowness: 0,
            is_on: true,
        }
    }

    /// Starts the agent, which adopts the tasks in the task store and the runtime's containers.
    pub(crate) fn start(&mut self, context: &mut Context) {
        self.life += 1;
        let mut agent = Agent::new(context.chance.next_u64(), SlewedClock::new(context.now, self.wall), self.task_store.fence());
        let present: BTreeSet<TaskId> = self.runtime.tasks().collect();
        let contents = self.task_store.read();
        for task in present.iter().filter(|task| self.runtime.starts(**task) > 0) {
            context.watch.found_saved(self.index, *task, contents.tasks.get(task));
        }
        agent.adopt(contents, present, self.boot);
        self.agent = Some(agent);
        context.log(&format!("agent {} starts", self.index));
        context.after_random(0..=50, Event::AgentTick { host: self.index, life: self.life });
        self.wake_worker(context);
    }

    /// Kills the agent. Its containers keep running.
    pub(crate) fn kill(&mut self, context: &mut Context) {
        let Some(agent) = self.agent.take() else { return };
        self.life += 1;
        if let Some(stream) = agent.stream() {
            context.send_to_manager(stream, crate::link::AgentMessage::Closed);
        }
        let ended = (self.index, self.life - 1);
        context.end_relays(|ends| ends.host == ended, true, false);
        // A prefix of the records that it was writing may have reached the kernel.
        if let Some(round) = agent.round {
            let written = context.chance.index(round.records.len() + 1);
            self.task_store.append(round.records.into_iter().take(written), false);
        }
    }

    /// Cuts the power. All containers stop, and no peer is notified.
    pub(crate) fn lose_power(&mut self, context: &mut Context) {
        if let Some(agent) = self.agent.take()
            && let Some(stream) = agent.stream()
        {
            context.links.close(stream);
        }
        self.life += 1;
        self.boot += 1;
        self.is_on = false;
        let ended = (self.index, self.life - 1);
        context.end_relays(|ends| ends.host == ended, true, true);
        self.task_store.lose_power(&mut context.chance);
        let ended = self.runtime.lose_power(&mut context.chance);
        ended.into_iter().for_each(|task| context.watch.stopped(self.index, task));
        self.view.clear();
    }

    /// Returns a random duration for an operation, including any injected slowness.
    fn operation_delay(&self, millis: std::ops::RangeInclusive<u64>, context: &mut Context) -> u64 {
        let usual = context.chance.within(millis);
        if self.slowness > 0 {
            context.fired(crate::fault::Class::SlowAgent);
        }
        usual + context.chance.below(self.slowness + 1)
    }
}
