//! The Raft state machine. It applies committed entries in order, then publishes the new view, then
//! broadcasts the events, and finally responds to the proposers.
//!
//! This is the only code that changes the state. The state is kept in memory, and is rebuilt at
//! startup from the snapshot file and the log entries after it.

pub mod publisher;
pub mod snapshot;
pub mod snapshot_store;
pub mod subscription;

use std::io;
use std::marker::PhantomData;
use std::sync::Arc;

use cluster_state::{Applied, State};
use cluster_types::bug;
use futures::{Stream, TryStreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, Snapshot};

use crate::platform::{Platform, Tokio};
use crate::raft::propose::Committed;
use crate::types::{LogEntry, LogId, Reply, SnapshotMeta, StoredMembership, TypeConfig};
use publisher::Publisher;
use snapshot::SnapshotFile;
use snapshot_store::SnapshotStore;

/// A snapshot in the form that openraft uses.
pub type FileSnapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotFile>;

/// The replicated state and its position in the log.
pub struct StateMachine<P = Tokio> {
    platform: PhantomData<P>,
    state: State,
    applied: Option<LogId>,
    membership: StoredMembership,
    publisher: Arc<Publisher>,
    snapshots: Arc<SnapshotStore>,
}

impl<P: Platform> StateMachine<P> {
    /// Returns the current state.
    #[must_use]
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Returns the id of the last applied entry.
    pub(crate) fn applied(&self) -> Option<LogId> {
        self.applied
    }

    /// Loads the latest snapshot, or starts with an empty state if there is none.
    ///
    /// # Errors
    /// Fails if the snapshot cannot be read or is corrupt.
    pub fn open(publisher: Arc<Publisher>, snapshots: Arc<SnapshotStore>) -> io::Result<Self> {
        let mut machine = Self {
            platform: PhantomData,
            state: State::new(),
            applied: None,
            membership: StoredMembership::default(),
            publisher,
            snapshots: snapshots.clone(),
        };
        if let Some((meta, file)) = snapshots.current() {
            let state = file.state()?;
            machine.replace(&meta, state);
        }
        Ok(machine)
    }

    fn replace(&mut self, meta: &SnapshotMeta, state: State) {
        self.state = state;
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.publisher.replace(self.state.view());
    }

    /// Applies one entry. Blank and membership entries do not change the cluster state.
    pub(crate) fn apply_entry(&mut self, entry: &LogEntry) -> io::Result<Option<Applied>> {
        let applied = match &entry.payload {
            EntryPayload::Blank => None,
            EntryPayload::Normal(command) => {
                let applied = self.state.apply_encoded(entry.log_id.index, command.bytes());
                Some(applied.map_err(|error| io::Error::other(format!("entry {} cannot be applied: {error}", entry.log_id.index)))?)
            }
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                None
            }
        };
        self.applied = Some(entry.log_id);
        Ok(applied)
    }
}

impl<P: Platform> RaftStateMachine<TypeConfig<P>> for StateMachine<P> {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotBuilder<P>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig<P>>>> + Unpin + OptionalSend,
    {
        let mut answers: Vec<(ApplyResponder<TypeConfig<P>>, Reply)> = Vec::new();
        let mut events: Vec<Arc<Applied>> = Vec::new();
        while let Some((entry, responder)) = entries.try_next().await? {
            let applied = self.apply_entry(&entry)?;
            if let Some(responder) = responder {
                let committed = applied.as_ref().map(|applied| Committed { index: applied.index, outcomes: applied.outcomes.clone() });
                answers.push((responder, Reply(committed)));
            }
            events.extend(applied.filter(|applied| !applied.events.is_empty()).map(Arc::new));
        }
        // Publish the view first, so that an entry is visible by the time its event or response
        // arrives.
        self.publisher.publish(self.state.view(), events);
        for (responder, reply) in answers {
            responder.send(reply);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder<P> {
        let meta = SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() };
        SnapshotBuilder { platform: PhantomData, meta, state: self.state.clone(), snapshots: self.snapshots.clone() }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotFile) -> io::Result<()> {
        let (snapshots, wanted) = (self.snapshots.clone(), meta.clone());
        let state = P::run_blocking(move || snapshots.install(&wanted, &snapshot)).await?;
        if bug!(SnapshotNotTaken) {
            self.applied = meta.last_log_id;
            return Ok(());
        }
        self.replace(meta, state);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<FileSnapshot>> {
        Ok(self.snapshots.current().map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

/// Builds a snapshot of the state at the time the builder was created, concurrently with the state
/// machine.
pub struct SnapshotBuilder<P = Tokio> {
    platform: PhantomData<P>,
    meta: SnapshotMeta,
    state: State,
    snapshots: Arc<SnapshotStore>,
}

impl<P: Platform> RaftSnapshotBuilder<TypeConfig<P>> for SnapshotBuilder<P> {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<FileSnapshot> {
        let (meta, state, snapshots) = (self.meta.clone(), self.state.clone(), self.snapshots.clone());
        let snapshot = P::run_blocking(move || snapshots.build(&meta, &state)).await?;
        Ok(Snapshot { meta: self.meta.clone(), snapshot })
    }
}
