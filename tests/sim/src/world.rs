//! The simulated world of one seed, with its machines, managers and clients, and the main event
//! loop.

pub(crate) mod data;
mod faults;
pub(crate) mod incidents;
mod machines;
pub(crate) mod outages;
#[cfg(test)]
mod predictions;
mod recovery;
mod relay;
mod setup;

use cluster_seeds::{Report, Row};
use cluster_types::{NodeId, TaskId};

use crate::client::{Client, Origin, random_stack};
use crate::context::Context;
use crate::event::Event;
use crate::fault::Class;
use crate::host::Host;
use crate::invariants::secrets::needs;
use crate::manager::Manager;

/// The number of steps between full checks.
const CHECK_EVERY: u64 = 5_000;
/// The virtual time within which the cluster must converge after the faults stop.
const CONVERGENCE_TIMEOUT_MS: u64 = 240_000;

/// The complete state of one simulation.
pub(crate) struct World {
    seed: u64,
    seconds: u64,
    steps: u64,
    pub(crate) context: Context,
    pub(crate) managers: Vec<Manager>,
    pub(crate) hosts: Vec<Host>,
    pub(crate) clients: Vec<Client>,
    /// The removed hosts, with the times at which they rejoin.
    rejoins: Vec<(u64, usize)>,
    healed_in: u64,
    /// The operator and the model, if this is a run of the data simulator.
    scenario: Option<Box<data::Scenario>>,
}

impl World {
    /// Runs the simulation to its end or to the first violation.
    pub(crate) fn run(mut self) -> Report {
        let end = self.seconds * 1_000;
        while self.context.now < end && self.step() {}
        if self.context.watch.violation.is_none() {
            self.converge();
        }
        self.report()
    }

    fn report(self) -> Report {
        let Self { seed, steps, context: Context { now, trace, fired, watch, .. }, healed_in, .. } = self;
        Report {
            simulator: crate::SIMULATOR.name,
            seed,
            end: format!("step {steps}, virtual second {}", now / 1_000),
            rows: vec![
                Row::sum("virtual minutes", now).per(60_000),
                Row::sum("steps", steps),
                Row::sum("entries", watch.entries),
                Row::maximum("longest recovery, s", healed_in).per(1_000),
            ],
            faults: Row::faults(Class::WORDS, &fired),
            violation: watch.violation,
            trace,
        }
    }

    /// Runs one step. Returns whether the simulation can continue.
    pub(crate) fn step(&mut self) -> bool {
        let Some((at, event)) = self.context.queue.pop() else { return false };
        self.context.now = at;
        self.steps += 1;
        self.context.trace.mix(at);
        self.dispatch(event);
        self.check_step();
        self.context.watch.violation.is_none()
    }

    fn dispatch(&mut self, event: Event) {
        match event {
            Event::Raft { .. }
            | Event::ManagerTick { .. }
            | Event::Synced { .. }
            | Event::Decide { .. }
            | Event::Flush { .. }
            | Event::SyncSession { .. }
            | Event::ManagerStart { .. }
            | Event::Up { .. }
            | Event::Move { .. }
            | Event::Cleanup { .. }
            | Event::HangUp { .. }
            | Event::Request { .. } => self.manager_step(event),
            Event::Relay { relay_id, to_node, word, since } => self.relay_step((relay_id, to_node), word, since),
            Event::RelayTimeout { relay_id } => self.time_out_relay(relay_id),
            Event::Client { client, attempt } => self.client_step(client, attempt),
            Event::Reply { client, attempt, answer } => self.clients[client].on_reply(attempt, answer, &mut self.context),
            Event::Fault => self.inject_fault(),
            Event::FaultEnds { ending } => self.end_fault(ending),
            other => self.host_step(other),
        }
    }

    fn manager_step(&mut self, event: Event) {
        let context = &mut self.context;
        let alive = |managers: &[Manager], id: usize, life: u64| managers[id].is_up && managers[id].life == life;
        match event {
            Event::Raft { from, to, message } if self.managers[to].is_up => self.managers[to].on_raft_message(from, message, context),
            Event::ManagerTick { manager, life } if alive(&self.managers, manager, life) => self.managers[manager].tick(context),
            Event::Synced { manager, life, epoch, upto } if alive(&self.managers, manager, life) => {
                self.managers[manager].synced(epoch, upto, context);
            }
            Event::Decide { manager, life, lead } if alive(&self.managers, manager, life) => self.managers[manager].decide(lead, context),
            Event::Flush { manager, life, lead } if alive(&self.managers, manager, life) => self.managers[manager].flush(lead, context),
            Event::Move { manager, life, lead, id } if alive(&self.managers, manager, life) => {
                self.managers[manager].poll_move(lead, id, context);
            }
            Event::Cleanup { manager, life, lead } if alive(&self.managers, manager, life) => {
                self.managers[manager].run_cleanup(lead, context)
            }
            Event::HangUp { manager, client, attempt } if self.managers[manager].is_up => {
                self.managers[manager].hang_up(client, attempt, context);
            }
            Event::SyncSession { manager, life, stream } if alive(&self.managers, manager, life) => {
                self.managers[manager].sync_session(stream, context)
            }
            Event::ManagerStart { manager, life } if !self.managers[manager].is_up && self.managers[manager].life == life => {
                self.managers[manager].start(context);
            }
            Event::Up { stream, message } => {
                if let Some(ends) = context.links.ends(stream).filter(|ends| self.managers[ends.manager].is_up) {
                    self.managers[ends.manager].on_agent_message(stream, message, context);
                }
            }
            Event::Request { manager, client, attempt, request } if self.managers[manager].is_up => {
                self.managers[manager].serve(Origin { client, attempt }, &request, context);
            }
            _ => {}
        }
    }

    fn host_step(&mut self, event: Event) {
        let context = &mut self.context;
        let alive = |hosts: &[Host], index: usize, life: u64| hosts[index].life == life && hosts[index].agent.is_some();
        match event {
            Event::Down { stream, message } => {
                if let Some(ends) = context.links.ends(stream) {
                    self.hosts[ends.host].on_message(stream, &message, context);
                }
            }
            Event::AgentTick { host, life } if alive(&self.hosts, host, life) => self.hosts[host].tick(context),
            Event::Work { host, life } if alive(&self.hosts, host, life) => self.hosts[host].work(context),
            Event::Saved { host, life } if alive(&self.hosts, host, life) => self.hosts[host].saved(context),
            Event::Finished { host, life, task, acted } if alive(&self.hosts, host, life) => {
                self.hosts[host].finished(task, acted, context)
            }
            Event::Probed { host, life, task, check } if alive(&self.hosts, host, life) => self.hosts[host].probed(task, check, context),
            Event::ContainerChanged { host, life, task } if alive(&self.hosts, host, life) => {
                self.hosts[host].on_container_changed(task, context)
            }
            Event::Copied { host, life, relay_id } if alive(&self.hosts, host, life) => self.hosts[host].copied(relay_id, context),
            Event::ViewApplied { host, life } if alive(&self.hosts, host, life) => self.hosts[host].apply_view(context),
            Event::Report { host, life } if alive(&self.hosts, host, life) => self.hosts[host].report(context),
            Event::Effect { host, boot, life, task, action } if self.hosts[host].boot == boot => {
                self.hosts[host].effect(task, action, life, context);
            }
            Event::Exit { host, boot, task, started, code }
                if self.hosts[host].boot == boot && self.hosts[host].runtime.starts(task) == started =>
            {
                self.hosts[host].exit(task, code, context);
            }
            Event::AgentStart { host, life, boots } => self.start_agent(host, life, boots),
            _ => {}
        }
    }

    fn client_step(&mut self, client: usize, attempt: u64) {
        let view = self.newest().state.view();
        self.clients[client].on_timer(attempt, &mut self.context, |context| match &mut self.scenario {
            Some(scenario) => scenario.operator.next(&view, &mut context.chance),
            None => random_stack(&view, &mut context.chance),
        });
    }

    /// Returns the manager with the newest state.
    pub(crate) fn newest(&self) -> &Manager {
        self.managers.iter().fold(&self.managers[0], |newest, manager| if manager.applied > newest.applied { manager } else { newest })
    }

    /// Runs the checks that need the whole world, if the last step may have affected them.
    fn check_step(&mut self) {
        self.observe();
        if let Some((index, term)) = self.context.watch.committed.take() {
            self.check_quorum(index, term);
            self.track_removed_hosts();
        }
        for told in self.context.watch.take_drained() {
            self.check_senders(told.task, &told.addresses, &told.senders);
        }
        if self.steps.is_multiple_of(CHECK_EVERY) {
            self.check_all(false);
        }
    }

    /// Checks that a committed entry is on the disks of a majority.
    fn check_quorum(&mut self, index: u64, term: u64) {
        let has = |manager: &&Manager| {
            let log = &manager.disk.log;
            log.base() >= index || (log.synced() >= index && log.term_at(index) == Some(term))
        };
        let count = self.managers.iter().filter(has).count();
        if count <= self.managers.len() / 2 {
            let text = format!("entry {index} is committed, but is on the disks of only {count} of {} managers", self.managers.len());
            self.context.watch.fail("durability", text);
        }
    }

    /// Checks that no node still sends traffic to a task that was told to stop.
    fn check_senders(&mut self, task: TaskId, addresses: &[std::net::Ipv4Addr], senders: &[NodeId]) {
        for host in self.hosts.iter().filter(|host| senders.contains(&host.node)) {
            if addresses.iter().any(|address| recovery::has_endpoint(&host.view, *address)) {
                let text = format!("task {} was told to stop while host {} still sends it traffic", task.short(), host.index);
                return self.context.watch.fail("drained", text);
            }
        }
    }

    /// Runs the checks that scan everything.
    pub(crate) fn check_all(&mut self, rests: bool) {
        let newest = self.newest().state.clone();
        self.context.watch.check(&newest, rests);
        self.check_files();
        let waiting = self.managers.iter().filter_map(|manager| manager.leader.as_ref()).map(crate::leader::Leader::queue_len).max();
        let reporting = self.hosts.iter().filter_map(|host| host.agent.as_ref()).map(crate::host::Agent::queue_len).max();
        let most = waiting.max(reporting).unwrap_or(0);
        if most > crate::invariants::MAX_QUEUE_LENGTH {
            self.context.watch.fail("bounds", format!("{most} items are queued in one process"));
        }
    }

    /// Checks for unneeded secrets and configs on the hosts that have a session with an up-to-date
    /// leader.
    fn check_files(&mut self) {
        let newest = self.newest();
        let Some(leader) = self.managers.iter().find(|manager| manager.leader.is_some() && manager.applied == newest.applied) else {
            return;
        };
        let view = leader.state.view();
        for host in &self.hosts {
            let Some(agent) = &host.agent else { continue };
            let is_led = |stream: &u64| self.context.links.ends(*stream).is_some_and(|ends| ends.manager == leader.id);
            let session = agent.stream().filter(|stream| agent.is_in_session() && is_led(stream));
            let idle: Vec<_> = agent.files().values().filter(|value| !needs(&view, host.node, &value.key)).cloned().collect();
            self.context.watch.holds_unneeded_files(self.context.now, host.index, session, &idle);
        }
    }

    /// Detects hosts whose nodes were removed, and schedules them to rejoin. Their containers no
    /// longer belong to the cluster.
    fn track_removed_hosts(&mut self) {
        let view = self.newest().state.view();
        let gone: Vec<usize> =
            self.hosts.iter().filter(|host| host.is_member && view.node(host.node).is_none()).map(|host| host.index).collect();
        for host in &mut self.hosts {
            host.is_member = view.node(host.node).is_some();
        }
        for host in gone {
            self.context.watch.removed(host);
            let at = self.context.now + self.context.chance.within(8_000..=40_000);
            self.rejoins.push((at, host));
        }
    }
}
