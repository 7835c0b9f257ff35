//! Recovers from a permanent loss of quorum. The state of one manager becomes the first snapshot of
//! a new Raft group, in which that manager is the only member. The caller decides what the state
//! contains.
//!
//! The surviving manager gets a new Raft id. If managers of the old group come back, their messages
//! are addressed to its old id and are rejected, so they cannot become its leader.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use cluster_state::State;
use openraft::vote::RaftLeaderIdExt as _;
use openraft::{BasicNode, Membership};

use super::config::RaftConfig;
use super::error::StartError;
use super::identity::Identity;
use crate::disk::Directory;
use crate::encryption::KeySet;
use crate::log::recovery::recover;
use crate::log::store::LogStore;
use crate::machine::StateMachine;
use crate::machine::publisher::Publisher;
use crate::machine::snapshot_store::SnapshotStore;
use crate::platform::Tokio;
use crate::types::{LogId, SnapshotMeta, StoredMembership, Vote};

/// The data recovered from a stopped manager.
pub struct RecoveredState {
    /// The state with all log entries applied. This includes entries not known to be committed,
    /// because a client may already have been told that they were.
    pub state: State,
    /// The highest term that the manager has seen.
    pub term: u64,
}

impl RecoveredState {
    /// Reads a manager's Raft directory. Blocks on disk I/O.
    ///
    /// # Errors
    /// Fails if the manager is running, or if the directory is corrupt or cannot be decrypted.
    pub fn read(dir: &Path, seals: &KeySet) -> Result<Self, StartError> {
        let disk = Directory::open(dir).map_err(StartError::directory(dir))?;
        let log = recover(&disk, seals)?.contents;
        let snapshots = SnapshotStore::open(Arc::new(disk.without_lock()), seals.clone()).map_err(StartError::directory(dir))?;
        let mut machine =
            StateMachine::<Tokio>::open(Arc::<Publisher>::default(), Arc::new(snapshots)).map_err(StartError::directory(dir))?;
        let after = machine.applied().map_or(0, |applied| applied.index + 1);
        for entry in log.range(&(after..)) {
            machine.apply_entry(entry).map_err(StartError::directory(dir))?;
        }
        let term = log.vote.map_or(0, |vote| vote.leader_id.term).max(machine.applied().map_or(0, |applied| applied.leader_id.term));
        Ok(Self { state: machine.state().clone(), term })
    }
}

/// Writes the Raft directory of the only member of a new group, which starts from `state` in a term
/// after `term`. Blocks on disk I/O.
///
/// # Errors
/// Fails if the directory cannot be written.
pub fn force_new_cluster(config: &RaftConfig, state: &State, term: u64) -> Result<(), StartError> {
    let directory = || StartError::directory(&config.dir);
    let disk = Arc::new(Directory::open(&config.dir).map_err(directory())?);
    Identity::of(config).check(&config.dir)?;
    SnapshotStore::open(Arc::new(disk.without_lock()), config.seals.clone())
        .and_then(|snapshots| snapshots.build(&sole_member_meta(config, state, term)?, state))
        .map_err(directory())?;
    // Store a vote, so that the next election uses a term higher than any that the state has seen.
    let log = LogStore::open(disk, config.seals.clone())?;
    let voted = log.write_initial_vote(Vote::new(term, config.raft_id));
    log.stop();
    voted.map_err(directory())?;
    drop(log);
    let written = RecoveredState::read(&config.dir, &config.seals)?;
    if written.term != term || written.state.index() != state.index() {
        return Err(directory()(io::Error::other("the data read back does not match the data written")));
    }
    Ok(())
}

fn sole_member_meta(config: &RaftConfig, state: &State, term: u64) -> io::Result<SnapshotMeta> {
    let leader = openraft::impls::leader_id_adv::LeaderId::new_committed(term, config.raft_id);
    let last = LogId::new(leader, state.index().0);
    let nodes = BTreeMap::from([(config.raft_id, BasicNode::new(config.address.to_string()))]);
    let members = Membership::new(vec![BTreeSet::from([config.raft_id])], nodes).map_err(io::Error::other)?;
    Ok(SnapshotMeta { last_log_id: Some(last), last_membership: StoredMembership::new(Some(last), members) })
}
