//! The world of one seed: all managers, their network and disks, and the observations about them.
//! Its lock is never held across an await.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster_raft::types::{LogId, Vote};
use cluster_raft::{Leadership, Timing};
use cluster_seeds::{SeededRng, Trace, Violation};
use cluster_types::{ClusterId, RequestId};
use openraft::network::RPCTypes;
use openraft::{Config as Settings, SnapshotPolicy};

use crate::checks::{AppliedEntry, CheckResult, Checks, Quorums};
use crate::conditions::Conditions;
use crate::disk::{CrashKind, SimDisk};
use crate::fault::{Class, Fired};
use crate::manager::{Process, Raft};
use crate::platform::now;

/// A manager's machine.
struct Machine {
    /// The manager's Raft id, which is never reused.
    id: u64,
    disk: SimDisk,
    /// The manager's process. A crashed process stays here until the next one starts.
    running: Option<(Raft, Process)>,
    is_starting: bool,
}

/// The shared state of a simulation.
///
/// Machines are numbered from 1. A machine's first Raft id is its number, and each later id is
/// higher by the number of machines, so a Raft id identifies its machine.
pub(crate) struct World {
    seed: u64,
    settings: Arc<Settings>,
    pub(crate) managers: u64,
    inner: Mutex<Inner>,
}

pub(crate) struct Inner {
    pub(crate) chance: SeededRng,
    pub(crate) trace: Trace,
    pub(crate) conditions: Conditions,
    pub(crate) checks: Checks,
    pub(crate) fired: Fired,
    pub(crate) violation: Option<Violation>,
    pub(crate) acknowledgements: u64,
    pub(crate) reads: u64,
    /// The machines that never start again.
    pub(crate) lost: BTreeSet<u64>,
    machines: Vec<Machine>,
}

impl World {
    pub(crate) fn new(seed: u64, aloud: bool) -> Arc<Self> {
        let mut chance = SeededRng::new(seed, 0);
        let managers = if chance.percent(50) { 3 } else { 5 };
        Self::with_machines(seed, aloud, managers, chance)
    }

    pub(crate) fn with_machines(seed: u64, aloud: bool, managers: u64, mut chance: SeededRng) -> Arc<Self> {
        let settings = settings(&mut chance);
        let inner = Inner {
            chance,
            trace: Trace::new(aloud),
            conditions: Conditions::default(),
            checks: Checks::default(),
            fired: Fired::default(),
            violation: None,
            acknowledgements: 0,
            reads: 0,
            lost: BTreeSet::new(),
            machines: (1..=managers).map(|id| Machine::new(seed, id)).collect(),
        };
        Arc::new(Self { seed, settings, managers, inner: Mutex::new(inner) })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn settings(&self) -> Arc<Settings> {
        self.settings.clone()
    }

    pub(crate) fn log(&self, text: &str) {
        self.lock().trace.log(now(), text);
    }

    pub(crate) fn chance<T>(&self, draw: impl FnOnce(&mut SeededRng) -> T) -> T {
        draw(&mut self.lock().chance)
    }

    pub(crate) fn fired(&self, class: Class) {
        self.lock().fired(class);
    }

    pub(crate) fn violated(&self, invariant: &'static str, text: String) {
        self.lock().record(Err((invariant, text)));
    }

    /// Returns the delay of each copy of a message that will be delivered.
    pub(crate) fn send(&self, from: u64, to: u64, action: &RPCTypes) -> Vec<Duration> {
        let inner = &mut *self.lock();
        inner.trace.mix(from << 8 | to);
        inner.trace.mix(u64::from(matches!(action, RPCTypes::Vote)));
        let (from, to) = (self.machine_of(from), self.machine_of(to));
        let (conditions, chance) = (&inner.conditions, &mut inner.chance);
        if conditions.is_cut(from, to) {
            return Vec::new();
        }
        let lost = chance.percent(conditions.loss);
        let doubled = !lost && chance.percent(conditions.doubled);
        let copies = if lost { 0 } else { 1 + u32::from(doubled) };
        let delays = (0..copies).map(|_| conditions.delay(chance)).collect();
        let is_late = conditions.late > 0;
        for (class, fires) in [(Class::Loss, lost), (Class::Duplicate, doubled), (Class::Delay, is_late && !lost)] {
            if fires {
                inner.fired(class);
            }
        }
        delays
    }

    /// Returns the delay of a response, or `None` if it is lost.
    pub(crate) fn response_delay(&self, from: u64, to: u64) -> Option<Duration> {
        let inner = &mut *self.lock();
        if inner.conditions.is_cut(self.machine_of(from), self.machine_of(to)) {
            return None;
        }
        if inner.chance.percent(inner.conditions.loss) {
            inner.fired(Class::Loss);
            return None;
        }
        Some(inner.conditions.delay(&mut inner.chance))
    }

    pub(crate) fn is_cut(&self, from: u64, to: u64) -> bool {
        self.lock().conditions.is_cut(self.machine_of(from), self.machine_of(to))
    }

    pub(crate) fn delivered(&self, from: u64, to: u64) {
        let nanos = u64::try_from(now().as_nanos()).unwrap_or(u64::MAX);
        let trace = &mut self.lock().trace;
        trace.mix(nanos);
        trace.mix(from << 8 | to);
    }

    pub(crate) fn sync_time(&self, manager: u64) -> Duration {
        let inner = &mut *self.lock();
        inner.conditions.sync_time(self.machine_of(manager), &mut inner.chance)
    }

    /// Returns the number of a manager's machine.
    pub(crate) fn machine_of(&self, id: u64) -> u64 {
        (id - 1) % self.managers + 1
    }

    /// Returns the machines' current Raft ids.
    pub(crate) fn ids(&self) -> Vec<u64> {
        self.lock().machines.iter().map(|machine| machine.id).collect()
    }

    /// Resets the machine of a removed manager, with an empty disk and a new Raft id.
    pub(crate) fn replace_machine(&self, id: u64) {
        self.crash(id, CrashKind::Kill);
        let mut inner = self.lock();
        let machine = inner.machine(id);
        *machine = Machine { is_starting: machine.is_starting, ..Machine::new(self.seed, id + self.managers) };
    }

    /// Returns the process on a manager's machine, if one is running.
    pub(crate) fn running(&self, id: u64) -> Option<(Raft, Process)> {
        self.lock().machine(id).running.clone().filter(|(_, process)| process.is_alive())
    }

    /// Returns the running managers.
    pub(crate) fn alive(&self) -> Vec<(Raft, Process)> {
        (1..=self.managers).filter_map(|id| self.running(id)).collect()
    }

    /// Returns a running manager that considers itself the leader.
    pub(crate) fn leader(&self) -> Option<(Raft, Process)> {
        self.alive().into_iter().find(|(raft, _)| raft.is_leader())
    }

    /// Returns the Raft id and disk handle for a machine's new process, or `None` if one is already
    /// running or starting.
    pub(crate) fn start(&self, id: u64) -> Option<(u64, SimDisk)> {
        let mut inner = self.lock();
        let is_lost = inner.lost.contains(&id);
        let machine = inner.machine(id);
        let runs = machine.running.as_ref().is_some_and(|(_, process)| process.is_alive());
        if is_lost || runs || machine.is_starting {
            return None;
        }
        machine.is_starting = true;
        machine.running = None;
        Some((machine.id, machine.disk.start()))
    }

    pub(crate) fn started(&self, id: u64, raft: Raft, process: Process) {
        let inner = &mut *self.lock();
        inner.trace.log(now(), &format!("manager {id} runs"));
        let machine = inner.machine(id);
        // The manager may have been removed while it was starting.
        if machine.id == id {
            machine.running = Some((raft, process));
        }
    }

    /// Records that a start has finished, successfully or not.
    pub(crate) fn start_ended(&self, id: u64) {
        self.lock().machine(id).is_starting = false;
    }

    pub(crate) fn disk(&self, id: u64) -> SimDisk {
        self.lock().machine(id).disk.clone()
    }

    pub(crate) fn crash(&self, id: u64, how: CrashKind) {
        self.log(&format!("manager {id} ends: {how:?}"));
        self.disk(id).crash(how);
    }

    pub(crate) fn applied(&self, manager: u64, seen: AppliedEntry) {
        let inner = &mut *self.lock();
        inner.trace.mix(seen.id.index << 8 | manager);
        inner.trace.mix(seen.hash.unwrap_or_default());
        let found = inner.checks.applied(manager, seen);
        inner.record(found);
    }

    pub(crate) fn restored(&self, manager: u64, upto: Option<LogId>, hash: u64) {
        let inner = &mut *self.lock();
        let found = inner.checks.restored(manager, upto, hash);
        inner.record(found);
    }

    pub(crate) fn leads(&self, manager: u64, seen: Leadership, elected: bool) {
        let inner = &mut *self.lock();
        if elected {
            let ready = if seen.is_self_and_ready { ", ready" } else { "" };
            inner.trace.log(now(), &format!("manager {manager} leads in term {}{ready}", seen.term));
        }
        let found = inner.checks.leads(manager, &seen, elected);
        inner.record(found);
    }

    pub(crate) fn voted(&self, manager: u64, vote: Vote) {
        self.lock().checks.voted(manager, vote);
    }

    pub(crate) fn check_stored_vote(&self, manager: u64, vote: Option<Vote>) {
        let inner = &mut *self.lock();
        let found = inner.checks.check_stored_vote(manager, vote);
        inner.record(found);
    }

    /// Checks a request that was acknowledged to a client by a manager with the given voter sets.
    pub(crate) fn acknowledged(&self, id: LogId, request: RequestId, voters: &Quorums) {
        let inner = &mut *self.lock();
        inner.acknowledgements += 1;
        let found = inner.checks.acknowledged(id, request);
        inner.record(found);
        if !inner.is_durable(id, voters) {
            inner.record(Err((
                "durability",
                format!(
                    "a client was told that its request is {id}, which is not durable on a majority of the voters: {}",
                    inner.holders(id)
                ),
            )));
        }
    }

    /// Drops all processes, to break the reference cycle between them and the world.
    pub(crate) fn clear(&self) {
        let ended: Vec<_> = self.lock().machines.iter_mut().map(|machine| machine.running.take()).collect();
        drop(ended);
    }
}

impl Machine {
    fn new(seed: u64, id: u64) -> Self {
        Self { id, disk: SimDisk::new(SeededRng::new(seed, u128::from(id))), running: None, is_starting: false }
    }
}

impl Inner {
    /// Returns whether an entry would survive a power loss on all machines, under the configuration
    /// `now` or any other under which it may have been committed.
    fn is_durable(&self, id: LogId, now: &Quorums) -> bool {
        let mut known = BTreeMap::new();
        let mut holds = |voter: &u64| {
            let machine = self.machines.iter().find(|machine| machine.id == *voter);
            *known.entry(*voter).or_insert_with(|| machine.is_some_and(|machine| crate::durable::holds(&machine.disk, id)))
        };
        let mut majority = |voters: &BTreeSet<u64>| voters.iter().filter(|voter| holds(voter)).nth(voters.len() / 2).is_some();
        self.checks.quorums(id.index).chain([now]).any(|quorums| quorums.iter().all(&mut majority))
    }

    fn holders(&self, id: LogId) -> String {
        let holders = self.machines.iter().filter(|machine| crate::durable::holds(&machine.disk, id)).map(|machine| machine.id);
        format!("{:?} hold it, of {:?}", holders.collect::<Vec<_>>(), self.checks.quorums(id.index).collect::<Vec<_>>())
    }

    fn machine(&mut self, id: u64) -> &mut Machine {
        let place = usize::try_from(id - 1).unwrap_or(0) % self.machines.len();
        &mut self.machines[place]
    }

    pub(crate) fn fired(&mut self, class: Class) {
        self.fired[class as usize] += 1;
    }

    /// Records a check's result. Only the first violation is kept, because later ones may be its
    /// consequences.
    pub(crate) fn record(&mut self, found: CheckResult) {
        if let Err((invariant, text)) = found
            && self.violation.is_none()
        {
            self.trace.log(now(), &text);
            self.violation = Some(Violation { invariant, text });
        }
    }

    pub(crate) fn lost_bytes(&self) -> u64 {
        self.machines.iter().map(|machine| machine.disk.lost_bytes()).sum()
    }
}

/// Returns the production settings, except that snapshots are frequent enough for a short run to
/// have many.
fn settings(chance: &mut SeededRng) -> Arc<Settings> {
    let entries = chance.within(20..=150);
    let product = Timing::default().settings(&ClusterId::from_bits(1)).unwrap_or_default();
    Arc::new(Settings {
        snapshot_policy: SnapshotPolicy::LogsSinceLast(entries),
        max_in_snapshot_log_to_keep: chance.below(entries),
        purge_batch_size: 1 + chance.below(10),
        replication_lag_threshold: 2 * entries,
        ..product
    })
}
