//! The invariants that the simulator checks, with one file each.
//!
//! Each check examines only what a step changed. The first violation ends the run.

mod acknowledged;
mod addresses;
mod allocator;
mod backups;
mod bounds;
mod capacity;
pub(crate) mod convergence;
mod delays;
mod dependencies;
mod drains;
mod events;
mod fences;
mod forward;
mod images;
mod jobs;
mod nodes;
mod overlay;
mod plans;
mod prefetch;
pub(crate) mod records;
mod removals;
mod replicas;
mod runs;
mod saved;
pub(crate) mod secrets;
mod sidecars;
mod slots;
mod stacks;
mod time;
mod update_failures;
mod updates;
mod versions;
mod volumes;

pub(crate) use self::bounds::MAX_QUEUE_LENGTH;

use std::sync::Arc;
use std::time::Duration;

use cluster_decide::Plan;
use cluster_decide::planning::stack;
use cluster_seeds::Violation;
use cluster_state::{Applied, State, View};
use cluster_task::Fence;
use cluster_types::{FileContent, ImagePrefetch, NamedId, NodeId, RequestId, SessionStamp, SyncUpdate, TaskAssignment, TaskId, Timestamp};

use crate::client::Operation;
use crate::clock::WallClock;
use crate::event::SessionId;
use crate::fact::Fact;
use crate::host::{Content, Host, StoredTask};
use crate::manager::LogEntry;
use crate::relay::RelayId;

/// The history that the invariant checks need.
#[derive(Default)]
pub(crate) struct Checker {
    pub(crate) violation: Option<Violation>,
    /// The number of planning passes that leaders have run.
    pub(crate) passes: u64,
    /// The number of committed entries.
    pub(crate) entries: u64,
    /// The index and term of an entry that was just committed. It triggers the checks that need the
    /// whole world.
    pub(crate) committed: Option<(u64, u64)>,
    /// What has happened to data in this step, in a run of the data simulator. Its [model](records) then
    /// judges the directories, because [`volumes`] and [`backups`] assume disks that never fail.
    pub(crate) facts: Option<Vec<Fact>>,
    acknowledged: acknowledged::Acknowledged,
    versions: versions::Versions,
    events: events::Events,
    addresses: addresses::Addresses,
    replicas: replicas::Replicas,
    updates: updates::Updates,
    slots: slots::Slots,
    time: time::Time,
    plans: plans::Plans,
    runs: runs::Runs,
    fences: fences::Fences,
    drains: drains::Drains,
    values: secrets::UnneededFiles,
    volumes: volumes::Volumes,
    backups: backups::Backups,
    stacks: stacks::Stacks,
    pub(crate) overlay: overlay::Stages,
}

/// The result of a check. The error describes the violation.
type CheckResult = Result<(), String>;

impl Checker {
    pub(crate) fn fail(&mut self, invariant: &'static str, text: impl Into<String>) {
        if self.violation.is_none() {
            self.violation = Some(Violation { invariant, text: text.into() });
        }
    }

    fn record(&mut self, invariant: &'static str, found: CheckResult) {
        if let Err(text) = found {
            self.fail(invariant, text);
        }
    }

    /// Passes a fact to the data simulator, if that is running.
    pub(crate) fn note(&mut self, fact: impl FnOnce() -> Fact) {
        if let Some(facts) = &mut self.facts {
            facts.push(fact());
        }
    }

    /// Records the cluster's initial state.
    pub(crate) fn begin(&mut self, state: &State) {
        self.acknowledged.begin(state.index().0);
        self.events.begin(&state.view());
    }

    /// Records that a manager was elected.
    pub(crate) fn elected(&mut self, manager: usize, term: u64) {
        let found = self.acknowledged.elected(manager, term);
        self.record("durability", found);
    }

    /// Records that a manager's wall clock was changed.
    pub(crate) fn clock_set(&mut self, wall: WallClock) {
        self.time.set(wall);
    }

    /// Records that an elected manager is ready, at `time` on its clock.
    pub(crate) fn began_to_lead(&mut self, time: Timestamp, now: u64) {
        let found = self.time.begins(time, now);
        self.record("time", found);
    }

    /// Records that a manager truncated its log from index `from`.
    pub(crate) fn truncated(&mut self, manager: usize, from: u64, commit: u64) {
        if from <= commit {
            self.fail("durability", format!("manager {manager} truncated the committed entry {from}"));
        }
    }

    /// Records that a manager installed a snapshot.
    pub(crate) fn installed(&mut self, index: u64, state: &State) {
        let found = self.replicas.compare(index, state);
        self.record("replicas", found);
    }

    /// Records that a manager applied the entry at `index`.
    pub(crate) fn applied(&mut self, manager: usize, index: u64, logged: &LogEntry, applied: Option<&Applied>, state: &State) {
        let request = logged.entry.as_ref().map(|entry| entry.request);
        let first = self.acknowledged.applied(manager, index, logged.term, request);
        let found = first.as_ref().map_or_else(|text| Err(text.clone()), |_| Ok(()));
        self.record("durability", found);
        let found = self.replicas.sample(index, state);
        self.record("replicas", found);
        if first != Ok(true) {
            return;
        }
        self.committed = Some((index, logged.term));
        let (Some(applied), Some(entry)) = (applied, &logged.entry) else { return };
        self.entries += 1;
        let view = state.view();
        let found = self.time.follow(entry);
        self.record("time", found);
        let found = self.versions.follow(entry, applied);
        self.record("versions", found);
        let found = self.events.follow(applied);
        self.record("events", found);
        let found = self.stacks.follow(entry, applied, &view, &self.events);
        self.record("atomicity", found);
        if !applied.events.is_empty() {
            self.note(|| Fact::Applied(entry.request, applied.events.to_vec(), Box::new(view.clone())));
        }
        for event in &applied.events {
            if self.facts.is_none() || event.object.object().is_some_and(|named| named.content.repository().is_some()) {
                let found = self.volumes.follow(event, &view);
                self.record("volumes", found);
                let found = self.backups.follow(event, &view);
                self.record("backups", found);
            }
            self.record("task states", forward::follow(event));
            self.record("assignment", nodes::follow(event));
            self.record("removed", removals::follow(event, &view));
        }
        self.record("sidecars", sidecars::follow(applied, &view));
        self.record("images", images::follow(applied, &view));
        let found = self.slots.follow(applied, &view);
        self.record("slots", found);
        let found = self.addresses.follow(applied, &view);
        self.record("addresses", found);
        self.record("capacity", capacity::follow(applied, &view));
        let found = self.updates.follow(applied, &view, self.plans.seen(logged.term));
        self.record("updates", found);
    }

    /// Checks the plan that a leader computed from `view`.
    pub(crate) fn decided(&mut self, view: &View, plan: &Plan, now: Timestamp) {
        self.record("failures", update_failures::check_plan(view, plan));
        self.record("overlay", self.overlay.check_plan(view, plan));
        self.record("delays", delays::check_plan(view, plan, now));
        self.record("jobs", jobs::check_plan(view, plan, now));
        let found = dependencies::check_plan(view, plan, |task| self.runs.has_run(task));
        self.record("dependencies", found);
    }

    /// Records that a client was told that the entry at `index` applied its request.
    pub(crate) fn acknowledged(&mut self, index: u64, key: RequestId) {
        let found = self.acknowledged.acknowledged(index, key);
        self.record("durability", found);
    }

    /// Records that a client's request was rejected. A rollback must not be rejected as a no-op,
    /// because its target was chosen from the latest state.
    pub(crate) fn refused(&mut self, desired: &Operation, reason: &str) {
        if matches!(desired, Operation::RollBack(_)) && reason.contains("already matches") {
            self.fail("rollback", format!("{desired} has no effect: {reason}"));
        }
    }

    /// Records that a leader planned from the state at `seen`, and proposed entries up to `last`.
    pub(crate) fn proposed(&mut self, term: u64, seen: u64, last: u64) {
        let found = self.plans.proposed(term, seen, last);
        self.record("plans", found);
    }

    /// Records that a leader sent assignments to a node.
    pub(crate) fn assigned(&mut self, node: NodeId, delivery: &SyncUpdate<TaskAssignment>, view: &View, at: (Timestamp, Duration)) {
        self.drains.sent(node, delivery, view, at);
    }

    /// Checks the secrets and configs that a leader sends to a node.
    pub(crate) fn sent_files(&mut self, node: NodeId, delivery: &SyncUpdate<FileContent>, view: &View) {
        self.record("secrets", secrets::check_sent(node, delivery, view));
    }

    /// Checks the image prefetches that a leader sends to a node.
    pub(crate) fn sent_prefetches(&mut self, node: NodeId, delivery: &SyncUpdate<ImagePrefetch>, view: &View) {
        self.record("prefetch", prefetch::check_sent(node, delivery, view));
    }

    /// Records the secrets and configs that a host holds but does not need, according to the leader
    /// of its session.
    pub(crate) fn holds_unneeded_files(&mut self, now: u64, host: usize, session: Option<SessionId>, idle: &[Arc<FileContent>]) {
        let found = self.values.check_host(now, host, session, idle);
        self.record("secrets", found);
    }

    /// Records that a leader proposed a stack deployment.
    pub(crate) fn deploys(&mut self, request: RequestId, desired: &stack::StackSpec) {
        self.stacks.proposed(request, desired);
    }

    /// Records that a leader proposed a step in the removal of an expired preview.
    pub(crate) fn expires(&mut self, request: RequestId) {
        self.stacks.expiries.insert(request);
    }

    /// Records that a node was asked to delete a volume for a client.
    pub(crate) fn asked_to_delete(&mut self, relay_id: RelayId, volume: NamedId) {
        self.volumes.asked(relay_id, volume);
    }

    /// Records that a client removed only the record of a volume.
    pub(crate) fn forgets(&mut self, name: &str) {
        self.volumes.forgets(name);
    }

    /// Records that a host received all of a volume's data.
    pub(crate) fn copied(&mut self, host: usize, node: NodeId, name: &str, data: u64) {
        self.volumes.copied(host, node, name, data);
        self.backups.copied(host, node, name, data);
    }

    /// Records that a leader deleted a backup from the bucket.
    pub(crate) fn pruned(&mut self, backup: &str) {
        self.record("backups", self.backups.pruned(backup));
    }

    /// Records that a host deleted a volume's directory, with the relay request that asked for it,
    /// if any.
    pub(crate) fn deleted(&mut self, host: usize, (name, content): (&str, &Content), relay_id: Option<RelayId>) {
        if let Some(facts) = &mut self.facts {
            let asked = self.volumes.asked_for(relay_id);
            return facts.push(Fact::Deleted { host, volume: name.to_owned(), records: content.records.clone(), asked });
        }
        if backups::is_restorable(name) {
            let found = self.backups.deleted(host, name, content.number, self.volumes.asked_for(relay_id));
            return self.record("backups", found);
        }
        let found = self.volumes.deleted(host, name, relay_id);
        self.record("volumes", found);
    }

    /// Records that a host renamed a directory.
    pub(crate) fn renamed(&mut self, host: usize, from: &str, to: &str) {
        self.volumes.renamed(host, from, to);
    }

    /// Records that a container wrote to a volume.
    pub(crate) fn written(&mut self, (host, node): (usize, NodeId), task: TaskId, name: &str, data: u64) {
        if self.facts.is_some() {
            return;
        }
        let volume = self.events.volume(task, name).filter(|_| self.events.has_node(node));
        if backups::is_restorable(name) {
            let found = volume.map_or(Ok(()), |volume| self.backups.written(host, task, &volume, data));
            return self.record("backups", found);
        }
        let found = self.volumes.written(host, volume.as_deref(), name, data);
        self.record("volumes", found);
    }

    /// Checks that, once the cluster has settled, each volume's data is only on the node that the
    /// state records.
    pub(crate) fn check_volumes_settled(&self, hosts: &[Host], view: &View) -> CheckResult {
        if self.facts.is_some() {
            return volumes::check_no_moves(view).and_then(|()| backups::check_no_restores(view));
        }
        self.volumes.check_settled(hosts, view).and_then(|()| self.backups.check_settled(hosts, view))
    }

    /// Records that a container mounted a volume, possibly while another container was using it.
    pub(crate) fn opened(&mut self, host: (usize, NodeId), tasks: (TaskId, Option<TaskId>), name: &str, data: u64) {
        let Some(volume) = self.events.volume(tasks.0, name).filter(|_| self.facts.is_none()) else { return };
        let found = self.volumes.opened(host, tasks, &volume, data);
        self.record("volumes", found);
    }

    /// Returns the tasks that a leader has just told to stop, which must no longer receive traffic.
    pub(crate) fn take_drained(&mut self) -> Vec<drains::StoppingTask> {
        self.drains.take()
    }

    /// Records that an agent saved its fence.
    pub(crate) fn saved_fence(&mut self, host: usize, fence: Fence) {
        self.fences.saved(host, fence);
    }

    /// Records that an agent accepted assignments with this stamp.
    pub(crate) fn accepted_stamp(&mut self, host: usize, stamp: SessionStamp) {
        let found = self.fences.check_stamp(host, stamp);
        self.record("fencing", found);
    }

    /// Records that an agent accepted the assignment of a task.
    pub(crate) fn accepted(&mut self, host: usize, node: NodeId, assignment: &TaskAssignment) {
        let found = self.events.belongs(node, assignment.task);
        self.record("assignment", found.map_err(|text| format!("host {host}: {text}")));
    }

    /// Records that a container was started for the `starts`th time.
    pub(crate) fn started(&mut self, host: usize, node: NodeId, assignment: &TaskAssignment, starts: u64) {
        let found = self.runs.started(host, assignment, starts);
        self.record("once", found);
        let is_member = self.events.has_node(node);
        let found = self.runs.takes_addresses(host, assignment, is_member);
        self.record("addresses", found);
    }

    /// Checks the saved state of a task whose container was started. Called when the container
    /// starts, and at each agent restart.
    pub(crate) fn found_saved(&mut self, host: usize, task: TaskId, known: Option<&StoredTask>) {
        self.record("saved", saved::check(host, task, known));
    }

    /// Records that a container stopped.
    pub(crate) fn stopped(&mut self, host: usize, task: TaskId) {
        self.runs.stopped(host, task);
    }

    /// Records that a host rejoined with a new identity and a new disk.
    pub(crate) fn joined(&mut self, host: usize) {
        self.fences.forget(host);
        self.runs.removed(host);
        self.volumes.lost(host);
        self.backups.lost(host);
    }

    /// Records that a host's node was removed. Its containers no longer belong to the cluster.
    pub(crate) fn removed(&mut self, host: usize) {
        self.runs.removed(host);
    }

    /// Runs the checks that scan the whole state.
    pub(crate) fn check(&mut self, state: &State, leader_rests: bool) {
        self.record("indexes", allocator::check(state));
        let found = self.events.check(&state.view());
        self.record("events", found);
        self.record("bounds", bounds::check(&state.view(), leader_rests));
    }
}
