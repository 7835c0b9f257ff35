//! The invariants that must hold under all faults.
//!
//! - `durability`: an acknowledged entry is durable on a quorum, and no manager applies another
//!   entry at its index.
//! - `linearizability`: a read that the leader confirms sees every write acknowledged before the
//!   read began.
//! - `versions`: an object's version only increases.
//! - `replicas`: all managers have the same state at the same index.
//! - `votes`: a manager's vote survives a restart.
//! - `leaders`: at most one leader per term is ready, which means that it has applied an entry of
//!   its own term.

use std::collections::{BTreeMap, BTreeSet};

use cluster_raft::Leadership;
use cluster_raft::types::{LogId, Vote};
use cluster_types::{EventKind, ObjectKey, RequestId, Version};

/// The voter sets of a possibly joint configuration. An entry needs a majority of each.
pub(crate) type Quorums = Vec<BTreeSet<u64>>;

/// An entry that a manager applied, with its effects.
pub(crate) struct AppliedEntry {
    pub(crate) id: LogId,
    pub(crate) request: Option<RequestId>,
    /// The new voter sets, if the entry changes the membership.
    pub(crate) quorums: Option<Quorums>,
    /// The hash of the state after the entry. It is computed only for some entries.
    pub(crate) hash: Option<u64>,
    pub(crate) events: Vec<(ObjectKey, Version, EventKind)>,
}

/// The result of a check. The error has the invariant's name and a description.
pub(crate) type CheckResult = Result<(), (&'static str, String)>;

/// The history that the invariant checks need.
#[derive(Default)]
pub(crate) struct Checks {
    /// The log as it was first applied.
    log: BTreeMap<u64, (LogId, Option<RequestId>)>,
    /// The state's hash after each index.
    hashes: BTreeMap<u64, u64>,
    /// The last index that each manager has applied.
    applied: BTreeMap<u64, u64>,
    versions: BTreeMap<(u64, ObjectKey), Version>,
    ready: BTreeMap<u64, u64>,
    elected: BTreeMap<u64, BTreeSet<u64>>,
    /// The voter sets, by the index from which they apply.
    quorums: BTreeMap<u64, Quorums>,
    /// The newest vote that each manager has granted to another.
    votes: BTreeMap<u64, Vote>,
    /// The highest index that was acknowledged to a client.
    pub(crate) acknowledged: u64,
}

impl Checks {
    pub(crate) fn applied(&mut self, manager: u64, seen: AppliedEntry) -> CheckResult {
        let (id, index) = (seen.id, seen.id.index);
        let known = *self.log.entry(index).or_insert((id, seen.request));
        if known != (id, seen.request) {
            return Err(("durability", format!("manager {manager} applies {id} at {index}, where {} was applied before", known.0)));
        }
        self.applied.insert(manager, index);
        self.quorums.extend(seen.quorums.map(|quorums| (index, quorums)));
        seen.hash.map_or(Ok(()), |hash| self.state_at(manager, index, hash))?;
        seen.events.iter().try_for_each(|(key, version, kind)| self.version(manager, *key, *version, *kind))
    }

    /// Records that a manager restored its state from a snapshot, or started empty.
    pub(crate) fn restored(&mut self, manager: u64, upto: Option<LogId>, hash: u64) -> CheckResult {
        self.versions.retain(|(of, _), _| *of != manager);
        let Some(id) = upto else {
            self.applied.remove(&manager);
            return Ok(());
        };
        self.applied.insert(manager, id.index);
        match self.log.get(&id.index) {
            Some((known, _)) if *known == id => self.state_at(manager, id.index, hash),
            known => Err(("durability", format!("manager {manager} has a snapshot up to {id}, where {known:?} was applied"))),
        }
    }

    fn state_at(&mut self, manager: u64, index: u64, hash: u64) -> CheckResult {
        let known = *self.hashes.entry(index).or_insert(hash);
        if known == hash {
            Ok(())
        } else {
            Err(("replicas", format!("manager {manager} has another state at {index}: {hash:x}, not {known:x}")))
        }
    }

    fn version(&mut self, manager: u64, key: ObjectKey, version: Version, kind: EventKind) -> CheckResult {
        if kind == EventKind::Removed {
            self.versions.remove(&(manager, key));
            return Ok(());
        }
        match self.versions.insert((manager, key), version) {
            Some(before) if before >= version => {
                Err(("versions", format!("manager {manager}: {key:?} goes from {before:?} to {version:?}")))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn leads(&mut self, manager: u64, now: &Leadership, elected: bool) -> CheckResult {
        if elected {
            self.elected.entry(now.term).or_default().insert(manager);
        }
        if !now.is_self_and_ready {
            return Ok(());
        }
        let other = *self.ready.entry(now.term).or_insert(manager);
        if other == manager { Ok(()) } else { Err(("leaders", format!("managers {other} and {manager} both lead in term {}", now.term))) }
    }

    /// Returns the configurations under which the entry at `index` may have been committed. These
    /// include later ones, because a leader uses the newest configuration in its log.
    pub(crate) fn quorums(&self, index: u64) -> impl Iterator<Item = &Quorums> {
        let from = self.quorums.range(..=index).next_back().map_or(0, |(from, _)| *from);
        self.quorums.range(from..).map(|(_, quorums)| quorums)
    }

    /// Records that a manager granted its vote to another.
    pub(crate) fn voted(&mut self, manager: u64, vote: Vote) {
        let newest = self.votes.entry(manager).or_insert(vote);
        if *newest < vote {
            *newest = vote;
        }
    }

    /// Checks that the vote on a starting manager's disk is not older than the last one that it
    /// granted.
    pub(crate) fn check_stored_vote(&self, manager: u64, vote: Option<Vote>) -> CheckResult {
        match self.votes.get(&manager) {
            Some(given) if vote.is_none_or(|vote| vote < *given) => {
                Err(("votes", format!("manager {manager} voted {given}, and remembers {vote:?}")))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the number of terms in which more than one manager was elected. openraft allows
    /// this, but at most one of them ever becomes ready.
    pub(crate) fn shared_terms(&self) -> u64 {
        self.elected.values().filter(|leaders| leaders.len() > 1).count() as u64
    }

    pub(crate) fn terms(&self) -> u64 {
        self.elected.len() as u64
    }

    /// Checks that the entry `id`, which was acknowledged to a client, holds its request.
    pub(crate) fn acknowledged(&mut self, id: LogId, request: RequestId) -> CheckResult {
        self.acknowledged = self.acknowledged.max(id.index);
        match self.log.get(&id.index) {
            Some((known, Some(of))) if *known == id && *of == request => Ok(()),
            known => Err(("durability", format!("a client was told that its request {request} is {id}, where {known:?} was applied"))),
        }
    }

    /// Checks that a confirmed read sees all previously acknowledged writes.
    pub(crate) fn read(&self, manager: u64, acknowledged_before: u64) -> CheckResult {
        let applied = self.index_of(manager);
        if applied >= acknowledged_before {
            return Ok(());
        }
        Err((
            "linearizability",
            format!("a read at manager {manager} sees {applied}, and {acknowledged_before} was acknowledged before it"),
        ))
    }

    pub(crate) fn index_of(&self, manager: u64) -> u64 {
        self.applied.get(&manager).copied().unwrap_or(0)
    }

    pub(crate) fn entries(&self) -> u64 {
        self.log.len() as u64
    }
}
