//! Wraps the real state machine to report each applied entry to the invariant checks.

use std::io;
use std::sync::Arc;

use cluster_raft::machine::snapshot::SnapshotFile;
use cluster_raft::machine::{FileSnapshot, SnapshotBuilder, StateMachine};
use cluster_raft::types::{LogEntry, LogId, SnapshotMeta, StoredMembership, TypeConfig};
use cluster_raft::{StateUpdate, Subscription};
use cluster_types::RequestId;
use futures::{FutureExt, Stream, TryStreamExt, stream};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};

use crate::checks::{AppliedEntry, Quorums};
use crate::manager::Process;
use crate::platform::SimPlatform;
use crate::world::World;

/// The state is hashed at multiples of this index, and at every index once the faults have ended. A
/// hash costs as much as a snapshot.
const HASH_INTERVAL: u64 = 8;

/// A state machine whose applied entries are checked.
pub(crate) struct ObservedMachine {
    pub(crate) machine: StateMachine<SimPlatform>,
    pub(crate) feed: Subscription,
    pub(crate) world: Arc<World>,
    pub(crate) process: Process,
}

/// Returns the new voter sets if the entry changes the membership.
fn quorums(entry: &LogEntry) -> Option<Quorums> {
    match &entry.payload {
        EntryPayload::Membership(membership) => Some(membership.get_joint_config().clone()),
        EntryPayload::Blank | EntryPayload::Normal(_) => None,
    }
}

fn request(entry: &LogEntry) -> Option<RequestId> {
    match &entry.payload {
        EntryPayload::Normal(command) => cluster_state::codec::decode_entry(command.bytes()).ok().map(|entry| entry.request),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    }
}

impl ObservedMachine {
    fn report_applied(&mut self, id: LogId, request: Option<RequestId>, quorums: Option<Quorums>) {
        let mut events = Vec::new();
        while let Some(Some(StateUpdate::Applied(applied))) = self.feed.next().now_or_never() {
            events.extend(applied.events.iter().map(|event| (event.object.key(), event.object.meta().version, event.kind)));
        }
        // Ignore anything that a crashed process still applies.
        if self.process.is_alive() {
            let is_hashed = id.index.is_multiple_of(HASH_INTERVAL) || self.world.lock().conditions.is_fair;
            let hash = is_hashed.then(|| self.machine.state().hash());
            self.world.applied(self.process.id, AppliedEntry { id, request, quorums, hash, events });
        }
    }
}

impl RaftStateMachine<TypeConfig<SimPlatform>> for ObservedMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotBuilder<SimPlatform>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        self.machine.applied_state().await
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig<SimPlatform>>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let (id, request, quorums) = (entry.log_id, request(&entry), quorums(&entry));
            self.machine.apply(stream::iter([Ok((entry, responder))])).await?;
            self.report_applied(id, request, quorums);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder<SimPlatform> {
        self.machine.get_snapshot_builder().await
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotFile) -> io::Result<()> {
        self.machine.install_snapshot(meta, snapshot).await?;
        while let Some(Some(_)) = self.feed.next().now_or_never() {}
        if self.process.is_alive() {
            self.world.restored(self.process.id, meta.last_log_id, self.machine.state().hash());
        }
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<FileSnapshot>> {
        self.machine.get_current_snapshot().await
    }
}
