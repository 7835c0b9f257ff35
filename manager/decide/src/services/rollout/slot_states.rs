//! Classifies a service's slots by their update state, once per pass. Also stops the old tasks of
//! slots whose new task serves traffic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster_types::verdict::{ComparisonState, Judgment};
use cluster_types::{
    Availability, Cause, FailureAction, NodeState, Service, Task, TaskId, TaskState, Timestamp, UpdateConfig, UpdateState, UpdateStatus,
    Version, bug,
};

use super::probation::{self, Probation, Proof, serving_predecessor};
use super::replace;
use super::status::Activation;
use crate::base::draft::Draft;
use crate::base::slots::{Slot, SlotKey};
use crate::base::stale::Staleness;
use crate::queries::file_copies::can_change_node;
use crate::queries::users::awaited_by;
use crate::queries::volumes::node_of;
use crate::services::blame::{self, Blame};
use crate::services::exits;

/// How long an update waits before it tries a slot again, after a first failure and after one that was not its fault.
const RETRY_DELAY: Duration = Duration::from_millis(500);
const EXCUSED_RETRY_DELAY: Duration = Duration::from_secs(3);

/// The longest wait between the attempts that the judge weighs. Until then, it is a tenth of the update's age.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(300);

/// How long the judge may need to begin a comparison after a crash.
const SUSPICION_LAG: Duration = Duration::from_secs(3);

/// The update states of a service's slots.
pub(super) struct UpdateSlotStates<'a> {
    /// Slots that have only outdated tasks.
    pub(super) stale: Vec<StaleSlot<'a>>,
    /// The tasks of in-flight slots that do not serve traffic yet: new tasks, and tasks of a
    /// superseded update on unavailable nodes.
    pub(super) waiting: Vec<Arc<Task>>,
    /// The waiting tasks that are ready, but must not take over yet.
    pub(super) probations: BTreeMap<TaskId, Probation>,
    /// The first waiting task that is not blocked by its old task. The progress deadline applies to
    /// it.
    pub(super) pressed: Option<Arc<Task>>,
    /// New tasks that are no longer waited for, because they failed or timed out.
    pub(super) lost: Vec<Arc<Task>>,
    /// New tasks that no node can take, because the node of their slot is down or accepts no tasks.
    stranded: Vec<Arc<Task>>,
    /// The first failure of each slot, if not yet counted, in order of exit.
    pub(super) failures: Vec<Arc<Task>>,
    /// The log index up to which failures have been counted.
    pub(super) counted: Version,
    /// The number of slots that have a task of this update.
    pub(super) taken: u64,
    /// The number of those slots whose new task has taken over.
    pub(super) serving: usize,
    /// The end of the last monitor period, if it is in the future.
    pub(super) watched_until: Option<Timestamp>,
    /// Like `watched_until`, but only for tasks without health checks. The first batch does not
    /// count as healthy before this time.
    pub(super) unproven_until: Option<Timestamp>,
    /// The last time that a slot's new task started serving.
    pub(super) progressed: Timestamp,
    /// Whether a new task has answered its probe.
    pub(super) has_answered: bool,
    /// Whether a new task has passed its probation in a slot whose old task has had to stop first, or has exited.
    pub(super) has_replaced: bool,
    /// The slots whose new task has failed once, and whose second attempt has no result yet. No old task stops meanwhile.
    pub(super) doubtful: BTreeSet<SlotKey>,
    /// The time before which no slot is updated, because a new task has just ended without counting as a failure.
    pub(super) retry_at: Option<Timestamp>,
    /// Whether the judge is weighing a crash. No old task stops meanwhile.
    is_suspect: bool,
    service: &'a Service,
    /// Whether the update is replacing tasks, as opposed to being over or paused.
    is_running: bool,
    /// How long a new task runs beside the old one before it takes over.
    hold: Duration,
    config: UpdateConfig,
    base: Version,
    forgiven: Version,
    counted_before: Version,
    started: Timestamp,
    given_up: Timestamp,
    is_first_batch: bool,
    batches: u32,
    proof: Option<Proof>,
    /// How long after its start the exit of a new task counts as a failure.
    failure_period: Duration,
    successions: Vec<Succession<'a>>,
}

/// A slot whose old task still has the traffic, and whose new task is subject to probation.
struct Succession<'a> {
    slot: Slot<'a>,
    new: &'a Arc<Task>,
    has_passed: bool,
}

/// A slot that is waiting to be updated.
pub(super) struct StaleSlot<'a> {
    pub(super) slot: Slot<'a>,
    /// Whether a new task has already failed alongside the old one.
    pub(super) has_failed: bool,
}

impl<'a> UpdateSlotStates<'a> {
    /// With overlapping probations, tasks get their first request after the monitor period, so an exit counts for
    /// another one.
    pub(super) fn new(
        service: &'a Service,
        (status, activation): (&UpdateStatus, Activation),
        config: UpdateConfig,
        proof: Option<Proof>,
        overlaps: bool,
    ) -> Self {
        Self {
            has_answered: false,
            has_replaced: false,
            doubtful: BTreeSet::new(),
            retry_at: None,
            is_suspect: false,
            service,
            is_running: activation != Activation::IfStale && status.state.is_running(),
            // The version to which a rollback returns has served before, and every second of the other one costs requests.
            hold: if status.state.is_rollback() { Duration::ZERO } else { config.monitor },
            stale: Vec::new(),
            waiting: Vec::new(),
            probations: BTreeMap::new(),
            pressed: None,
            lost: Vec::new(),
            stranded: Vec::new(),
            failures: Vec::new(),
            counted: status.counted,
            taken: 0,
            serving: 0,
            watched_until: None,
            unproven_until: None,
            progressed: status.progressed,
            config,
            base: status.base,
            forgiven: status.forgiven,
            counted_before: status.counted,
            started: status.started,
            given_up: status.given_up,
            is_first_batch: !status.proven && status.state == UpdateState::Updating && config.failure_action != FailureAction::Continue,
            batches: u32::try_from(status.places.div_ceil(super::parallelism(config) as u64)).unwrap_or(u32::MAX),
            proof,
            failure_period: if overlaps { 2 * config.monitor } else { config.monitor },
            successions: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, draft: &mut Draft<'_>, staleness: &mut Staleness, slot: Slot<'a>) {
        let has_failed = self.count_failures(draft, staleness, slot);
        let Some(newest) = slot.wanted().rfind(|task| !staleness.is_stale(draft, task)) else {
            return self.add_stale(draft, slot, has_failed);
        };
        if !has_failed && is_stranded(draft, slot, newest) {
            return self.stranded.push(Arc::clone(newest));
        }
        let of_update = newest.spec_version > self.base;
        self.taken += u64::from(of_update);
        let is_done = newest.status.state == TaskState::Complete && !has_failed;
        let old = probation::predecessor(draft, staleness, slot, newest);
        let probation = self.probation(draft, slot, (old.map(AsRef::as_ref), newest), has_failed);
        let has_passed = probation.is_none() && (newest.status.is_serving() || is_done);
        self.successions.extend(old.map(|_| Succession { slot, new: newest, has_passed }));
        if let Some(probation) = probation {
            self.probations.insert(newest.id, probation);
            self.wait_for(slot, newest);
        } else if has_passed {
            if old.is_none() && probation::listening_predecessor(draft, slot, newest).is_none() {
                stop_others(draft, slot, newest);
            }
            self.doubtful.remove(&slot.key());
            self.has_replaced |=
                self.is_first_batch && old.is_none() && probation::former_predecessor(draft, slot, newest, self.base).is_some();
            self.serving += usize::from(of_update);
            self.record_serving(draft.now, newest, of_update, has_failed);
        } else if has_failed {
            self.lost.push(Arc::clone(newest));
        } else if self.is_made_by_update(draft, staleness, (slot, newest)) {
            self.wait_for(slot, newest);
        }
    }

    /// Returns why the newest task of a slot must not count as updated yet. `old` still has the slot's traffic.
    fn probation(
        &mut self,
        draft: &mut Draft<'_>,
        slot: Slot<'_>,
        (old, new): (Option<&Task>, &Task),
        has_failed: bool,
    ) -> Option<Probation> {
        let is_awaited = new.spec_version > self.base && self.is_running && !has_failed;
        let held = match old {
            Some(old) if new.status.is_serving() => probation::of(draft, (old, new), self.hold, self.proof),
            None if new.spec_version > self.base && self.is_first_batch && !has_failed => self.observe_alone(draft, slot, new),
            Some(_) | None => None,
        };
        let is_closed = matches!(held, Some(Probation::Closed(_)));
        if is_closed || !new.status.is_serving() || !probation::applies_to(&self.service.spec) || old.is_none() && !is_awaited {
            return held;
        }
        let unanswered = probation::unanswered(draft, self.service, new, self.started);
        self.has_answered |= unanswered.is_none();
        unanswered.or(held)
    }

    /// Returns why a task of the first batch has not proved itself yet, although no old task serves in its slot.
    fn observe_alone(&self, draft: &mut Draft<'_>, slot: Slot<'_>, new: &Task) -> Option<Probation> {
        match probation::former_predecessor(draft, slot, new, self.base).filter(|_| new.status.is_serving()) {
            Some(old) => probation::of(draft, (old, new), self.hold, self.proof),
            None => probation::after_early_probe(draft, new, self.config, self.batches),
        }
    }

    /// Returns whether the exit of a new task is a failure of the update.
    fn is_observed(&self, draft: &Draft<'_>, staleness: &mut Staleness, slot: Slot<'_>, task: &Task) -> bool {
        let is_unproven =
            self.is_first_batch && task.meta.created >= self.started && draft.spec_of(task).is_some_and(|spec| probation::applies_to(spec));
        is_unproven || is_short_lived(task, self.failure_period) || serving_predecessor(draft, staleness, slot, task).is_some()
    }

    /// Stops the old tasks whose successors have passed their probation. Only the `limit` oldest successors
    /// are kept. The caller evaluates the failures first, because a rollback needs the old tasks.
    /// Returns whether a successor has taken over.
    pub(super) fn end_probations(&mut self, draft: &mut Draft<'_>, limit: usize) -> bool {
        self.successions.sort_by_key(|succession| (succession.new.meta.created, succession.new.id));
        self.successions.iter_mut().for_each(|succession| succession.has_passed &= self.doubtful.is_empty() && !self.is_suspect);
        let has_handover = self.successions.iter().take(limit).any(|succession| succession.has_passed);
        for (index, Succession { slot, new, has_passed }) in self.successions.drain(..).enumerate() {
            if index >= limit {
                draft.stop(new);
            } else if has_passed {
                stop_others(draft, slot, new);
            }
        }
        has_handover
    }

    /// Adds a slot that has only outdated tasks. If the slot's node is unavailable, the slot cannot
    /// be updated now, but an earlier update may have left it in flight. In that case, we keep its
    /// newest serving task and stop the others. If no task is serving, the update waits for the
    /// slot.
    fn add_stale(&mut self, draft: &mut Draft<'_>, slot: Slot<'a>, has_failed: bool) {
        if slot.is_filled() && accepts_replacement(draft, slot) {
            self.stale.push(StaleSlot { slot, has_failed });
        } else if let Some(serves) = slot.wanted().rfind(|task| task.status.is_serving()) {
            stop_others(draft, slot, replace::proven_task(draft, slot, serves));
        } else if let Some(task) = superseded_task(slot).filter(|_| !has_failed) {
            self.wait_for(slot, task);
        }
    }

    fn wait_for(&mut self, slot: Slot<'_>, task: &Arc<Task>) {
        if task.meta.created < self.given_up {
            return self.lost.push(Arc::clone(task));
        }
        if self.pressed.is_none() && !replace::waits_for_old_task(slot, task) {
            self.pressed = Some(Arc::clone(task));
        }
        self.waiting.push(Arc::clone(task));
    }

    /// Lets the update continue without the stranded slots, so that a fix can be shipped during an outage.
    /// If there are no others, it waits for them, because nothing else can show that the new spec works.
    pub(super) fn settle_stranded(&mut self) {
        let has_others = self.taken > 0 || !self.stale.is_empty();
        for task in std::mem::take(&mut self.stranded) {
            if has_others || task.meta.created < self.given_up {
                self.lost.push(task);
            } else {
                self.pressed.get_or_insert_with(|| Arc::clone(&task));
                self.waiting.push(task);
            }
        }
    }

    /// Sorts the stale slots: second attempts and those that are not running first, and those with a counted failure
    /// last.
    pub(super) fn sort(&mut self) {
        let runs = |slot: Slot<'_>| slot.wanted().any(|task| task.status.state == TaskState::Running);
        let (base, is_waiting) = (self.base, |key: &SlotKey| self.waiting.iter().any(|task| SlotKey::of(task) == *key));
        let is_untried = |key: &SlotKey| self.stale.iter().any(|place| place.slot.key() == *key && !place.has_failed);
        self.doubtful.retain(|key| is_waiting(key) || is_untried(key));
        // A host that fails every new task must not keep the other slots from their turn.
        let host_faults = |slot: Slot<'_>| {
            slot.0.iter().filter(|task| task.spec_version > base && task.status.cause().is_some_and(|it| it.is_host_fault())).count()
        };
        self.stale.sort_by_key(|place| {
            (place.has_failed, !self.doubtful.contains(&place.slot.key()), host_faults(place.slot), runs(place.slot), place.slot.key())
        });
        self.failures.sort_by_key(|task| (task.life.ended_at, task.id));
    }

    /// Returns the number of slots that remain to be updated.
    pub(super) fn remaining_slots(&self) -> u64 {
        u64::try_from(self.stale.len() + self.waiting.len()).unwrap_or(u64::MAX)
    }

    /// Records the monitor period and start time of a serving task. If the slot has failed before,
    /// the start does not count as progress, because the task may again run only briefly.
    fn record_serving(&mut self, now: Timestamp, task: &Task, of_update: bool, has_failed: bool) {
        let Some(ran) = task.life.ran.filter(|ran| of_update && !ran.is_ahead_of(now)) else { return };
        let until = ran.plus(self.config.monitor);
        if until > now && task.status.state == TaskState::Running {
            self.watched_until = self.watched_until.max(Some(until));
            // A serving task with health checks has passed them, so the first batch need not wait
            // for its monitor period.
            self.unproven_until = self.unproven_until.max(Some(until).filter(|_| task.status.health.is_none()));
        }
        if !has_failed {
            self.progressed = self.progressed.max(ran);
        }
    }

    /// Records a slot's first failure if it has not been counted. Returns whether the slot has any
    /// failure since the update started or resumed.
    ///
    /// With a release policy, a slot whose old task still serves is tried again, which costs no request. That goes on
    /// until the judge has a verdict. If it cannot compare the versions, the second exit counts.
    fn count_failures(&mut self, draft: &mut Draft<'_>, staleness: &mut Staleness, slot: Slot<'_>) -> bool {
        let mut has_second_attempt = probation::applies_to(&self.service.spec);
        let (mut first, mut is_tolerated) = (true, false);
        let (forgiven, base) = (self.forgiven, self.base);
        for task in slot.0.iter().filter(|task| task.life.ended_at > forgiven && task.spec_version > base) {
            let has_completed = task.status.state == TaskState::Complete && draft.spec_of(task).is_some_and(|spec| spec.may_complete());
            let has_failed = has_exited(task) && self.is_observed(draft, staleness, slot, task);
            if has_completed || !has_failed || staleness.is_stale(draft, task) {
                continue;
            }
            let is_beside_old = serving_predecessor(draft, staleness, slot, task).is_some();
            let blame = blame::of_exit(draft, self.service, task);
            let judgment = exits::judgment_of(draft, self.service, task).filter(|_| blame == Blame::Version);
            if let Some(judgment) = judgment.filter(|_| !is_beside_old) {
                is_tolerated |= self.await_judge(draft, judgment, task);
                continue;
            }
            self.doubtful.extend((is_beside_old && !matches!(blame, Blame::Circumstances(_))).then(|| slot.key()));
            let delay = match blame {
                Blame::Version if judgment.is_some() => {
                    Some((task.life.ended.unwrap_or_default().since(self.started) / 10).clamp(RETRY_DELAY, MAX_RETRY_DELAY))
                }
                Blame::Version if is_beside_old && std::mem::take(&mut has_second_attempt) => Some(RETRY_DELAY),
                Blame::Version => None,
                Blame::Circumstances(_) => Some(EXCUSED_RETRY_DELAY),
                Blame::Undecided => Some(draft.now.since(task.life.ended.unwrap_or_default()) + RETRY_DELAY),
            };
            if let Some(delay) = delay {
                let retry_at = task.life.ended.map(|ended| ended.or_long_ago(draft.now).plus(delay));
                self.retry_at = self.retry_at.max(retry_at.filter(|at| *at > draft.now));
                continue;
            }
            if first && task.life.ended_at > self.counted_before {
                self.failures.push(Arc::clone(task));
            }
            self.counted = self.counted.max(task.life.ended_at);
            first = false;
        }
        !first || is_tolerated
    }

    /// Stops the update while the judge weighs an exit. Returns whether the update continues without the task's slot,
    /// because the exit has turned out not to be the fault of a version that answers.
    fn await_judge(&mut self, draft: &Draft<'_>, judgment: &Judgment, task: &Task) -> bool {
        if exits::is_dismissed(self.service, judgment, task) {
            return self.service.update.as_ref().is_some_and(|update| update.has_answered);
        }
        let is_compared = judgment.comparison.is_some_and(|comparison| comparison.state == ComparisonState::Running);
        let noticed = task.life.ended.unwrap_or_default().or_long_ago(draft.now).plus(SUSPICION_LAG);
        if is_compared || noticed > draft.now {
            self.is_suspect = true;
            self.retry_at = self.retry_at.max(Some(draft.now.plus(RETRY_DELAY)));
        }
        false
    }

    /// Returns whether the update must wait for the slot's newest task. That is the case if the
    /// task replaces a task that was scheduled. It is also the case if the slot has been
    /// crash-looping for so long during the update that the replaced task has left the history.
    ///
    /// A slot that never had a node may never get one, so it does not block the other slots. Note
    /// that the replaced task may itself match the current spec, if a superseded update stopped it.
    fn is_made_by_update(&self, draft: &Draft<'_>, staleness: &mut Staleness, (slot, newest): (Slot<'_>, &Task)) -> bool {
        let placed = |task: &Task| task.status.state >= TaskState::Assigned;
        let is_new = newest.spec_version > self.base;
        let is_woken = || is_new && draft.spec_of(newest).is_some_and(|spec| spec.starts_on_request() && spec.mode.tasks() == Some(1));
        is_woken() || slot.0.iter().any(|task| placed(task) && (is_new || task.spec_version > self.base || staleness.is_stale(draft, task)))
    }
}

fn stop_others(draft: &mut Draft<'_>, slot: Slot<'_>, kept: &Task) {
    slot.wanted().filter(|task| task.id != kept.id).for_each(|task| draft.stop(task));
}

/// Returns whether no node can take a replica's new task since its old one has lost its node, or has a volume on
/// a node that is paused or drained. A slot whose old task was stopped before that still counts against the
/// parallelism. So does one that only lacks capacity, because it could take the room that another slot makes.
fn is_stranded(draft: &Draft<'_>, slot: Slot<'_>, new: &Task) -> bool {
    let has_reason = || new.status.error.is_some() || draft.service(new.service).is_some_and(|it| it.unschedulable_reason(new).is_some());
    let lacks_node = || {
        let cause = draft.view.task(new.id).and_then(|task| draft.view.with_pending_reason(task).status.cause());
        matches!(cause, Some(Cause::NoNode { .. })) && draft.spec_of(new).is_some_and(|spec| probation::applies_to(spec))
    };
    let has_lost_node = |old: &Arc<Task>| match old.node.and_then(|node| draft.node(node)) {
        Some(node) if node.status.state == NodeState::Down => old.should_run() || old.meta.updated >= node.status.since,
        Some(node) => {
            let is_pinned =
                || awaited_by(draft.view, new).iter().any(|volume| can_change_node(draft.view, volume) && node_of(volume) == Some(node.id));
            node.spec.availability != Availability::Active
                && old.should_run()
                && old.status.is_serving()
                && (is_pinned() || crate::queries::host_ties::is_tied(draft.view, old) || lacks_node())
        }
        None => true,
    };
    new.node.is_none() && has_reason() && slot.0.iter().rfind(|old| old.node.is_some()).is_some_and(has_lost_node)
}

/// Returns whether a task ended on its own. This includes failing to start and completing.
fn has_exited(task: &Task) -> bool {
    task.life.ended.is_some() && matches!(task.status.state, TaskState::Failed | TaskState::Rejected | TaskState::Complete)
}

/// Returns whether a task that has ended did not outlast the monitor period.
fn is_short_lived(task: &Task, monitor: Duration) -> bool {
    task.life.ran.zip(task.life.ended).is_none_or(|(ran, ended)| ended.since(ran) < monitor && !bug!(MonitorNotCounted))
}

/// Detects a slot that a superseded update left without a running task, and returns that update's
/// replacement task. In such a slot, the old task was stopped and no task of the replacement's spec
/// has run yet. The slot stays down while its node is unavailable, so the current update counts it
/// as in flight.
fn superseded_task<'a>(slot: Slot<'a>) -> Option<&'a Arc<Task>> {
    let newest = slot.wanted().next_back().filter(|task| !task.status.state.is_terminal())?;
    let is_like = |task: &Arc<Task>| task.spec_version == newest.spec_version;
    let (of_update, before): (Vec<&Arc<Task>>, Vec<_>) =
        slot.0.iter().filter(|task| task.life.ran.is_some()).partition(|task| is_like(task));
    let was_stopped = |task: &&Arc<Task>| !task.should_run() && task.life.ended.is_none();
    (of_update.is_empty() && before.last().is_some_and(was_stopped)).then_some(newest)
}

/// Returns whether the slot's node accepts tasks. A global service's task on an unavailable node is
/// updated once the node accepts tasks again.
fn accepts_replacement(draft: &Draft<'_>, slot: Slot<'_>) -> bool {
    slot.key().node.is_none_or(|node| draft.node(node).is_some_and(|node| node.is_schedulable()))
}
