//! Models how the leader backs up volumes. The leader or the node can fail between storing a backup
//! and recording it.

use cluster_decide::queries::backups;
use cluster_decide::queries::volumes::node_of;
use cluster_decide::storage::backup::reverts::accept_revert;
use cluster_decide::storage::backup::{CapturePlan, DataVersion, detect_shrink, expired_backups, is_on_lost_node, plan_capture};
use cluster_state::View;
use cluster_types::backup::{BackupRecord, Operation, Repository, RepositoryStep, Retention, Subject};
use cluster_types::{Change, Entry, EntryMode, Named, NamedKind, RequestId, Timestamp, bug};

use super::backups::{TARGET, record};
use super::relay::RelayOwner;
use super::{WaiterKind, send_reply};
use crate::client::{Origin, Reply};
use crate::context::Context;
use crate::fact::Fact;
use crate::host::Records;
use crate::manager::Manager;
use crate::relay::{RelayMessage, VolumeAction};

/// The size of a record, at which a few dozen of them count as a volume that can shrink.
const RECORD_BYTES: u64 = 256;

/// A backup in progress. Its ID is the idempotency key of the entry that records it.
pub(super) struct Capture {
    /// The client, or `None` for a scheduled backup.
    pub(super) origin: Option<Origin>,
    /// The key of the volume that was asked for.
    volume: String,
    accepts_size: bool,
    at: Timestamp,
    plan: CapturePlan,
    versions: Vec<DataVersion>,
    /// The ID that the backup of each volume gets.
    backups: Vec<String>,
    is_stored: bool,
}

fn versions(view: &View, plan: &CapturePlan) -> Vec<DataVersion> {
    plan.volumes.iter().map(|(named, _)| DataVersion::of(view, named.id)).collect()
}

impl Manager {
    /// Returns whether a backup of a volume, or one on its node, is running. The real leader has a lock for each
    /// node and for each repository.
    pub(super) fn is_capturing_beside(&self, volume: &str) -> bool {
        let view = self.state.view();
        let node = view.named_by_name(NamedKind::Volume, volume).and_then(|named| node_of(named));
        // A volume that has come to this node since its backup began may be captured together with this one.
        let is_here = |named: &Named| view.named_by_name(NamedKind::Volume, &named.key()).is_some_and(|now| node_of(now) == node);
        let mut plans = self.leader.iter().flat_map(|leader| leader.captures.values()).map(|capture| &capture.plan);
        plans.any(|plan| Some(plan.node) == node || plan.volumes.iter().any(|(named, _)| is_here(named)))
    }

    /// Starts the backup of a volume, and of those that are captured with it.
    pub(super) fn begin_capture(
        &mut self,
        origin: Option<Origin>,
        id: RequestId,
        (volume, accepts_size): (&str, bool),
        context: &mut Context,
    ) -> Result<(), String> {
        if self.is_capturing_beside(volume) || self.leader.as_ref().is_some_and(|leader| leader.captures.contains_key(&id)) {
            return Err("another backup is running".to_owned());
        }
        let (view, at) = (self.state.view(), self.now(context));
        let plan = plan_capture(&view, TARGET, view.named_by_name(NamedKind::Volume, volume).ok_or("there is no such volume")?.id)?;
        let generation = |named: &Named| named.content.volume()?.generation.filter(|_| !bug!(BackupSourceUnchecked));
        let names: Vec<_> = plan.volumes.iter().map(|(named, _)| (named.name.clone(), generation(named))).collect();
        let backups: Vec<String> = names.iter().map(|_| format!("{:016x}", context.chance.next_u64())).collect();
        for ((volume, _), backup) in names.iter().zip(&backups) {
            context.watch.note(|| Fact::BackupBegan { volume: volume.clone(), backup: backup.clone() });
        }
        self.open_relay(plan.node, VolumeAction::Capture(names, plan.may_be_unused), RelayOwner::Capture(id), context)?;
        let (volume, versions) = (volume.to_owned(), versions(&view, &plan));
        let capture = Capture { origin, volume, accepts_size, at, plan, versions, backups, is_stored: false };
        self.leader.as_mut().ok_or("it leads no longer")?.captures.insert(id, capture);
        Ok(())
    }

    /// Handles a message from the node that reads the volumes.
    pub(super) fn on_capture_message(&mut self, id: RequestId, message: RelayMessage, context: &mut Context) {
        let (view, at) = (self.state.view(), self.now(context));
        let Some(capture) = self.leader.as_mut().and_then(|leader| leader.captures.get_mut(&id)) else { return };
        let contents = match message {
            RelayMessage::Captured(contents) if capture.versions == versions(&view, &capture.plan) => contents,
            RelayMessage::Captured(_) => return self.end_capture(id, Err("the volume was replaced".to_owned()), context),
            RelayMessage::Failed(reason) => return self.end_capture(id, Err(reason), context),
            RelayMessage::Disconnected => return self.end_capture(id, Err("its node is gone".to_owned()), context),
            _ => return,
        };
        capture.is_stored = true;
        let changes = capture.changes(&view, &contents, id);
        context.bucket.extend(capture.backups.iter().cloned().zip(contents));
        match self.propose(Entry { request: id, at, mode: EntryMode::Atomic, changes }, context) {
            Some(index) => self.wait_for(index, WaiterKind::Capture(id), context),
            None => self.end_capture(id, Err("another manager leads".to_owned()), context),
        }
    }

    /// Ends a backup, with the index of the entry that recorded it or with the reason for its failure.
    pub(super) fn end_capture(&mut self, id: RequestId, outcome: Result<u64, String>, context: &mut Context) {
        self.close_relays(|by| by == RelayOwner::Capture(id), context);
        let Some(capture) = self.leader.as_mut().and_then(|leader| leader.captures.remove(&id)) else { return };
        context.log(&format!("the backup of {} ends: {:?}", capture.volume, outcome.as_ref().map(|_| &capture.backups)));
        if let Err(reason) = &outcome {
            let step = RepositoryStep::Failed(Operation::Backup, reason.as_str().into());
            let changes = record(&self.state.view(), &Subject::Volume(capture.volume), [step], context.chance.id());
            self.propose_unawaited(changes, context);
        }
        if let Some(origin) = capture.origin {
            send_reply(origin, outcome.map_or_else(Reply::Refused, Reply::Done), context);
        }
    }

    /// Fails the backups whose nodes are down or were removed.
    pub(super) fn poll_captures(&mut self, context: &mut Context) {
        let is_lost = |capture: &Capture| capture.plan.volumes.iter().any(|(named, _)| is_on_lost_node(&self.state.view(), named));
        let lost = self.leader.iter().flat_map(|leader| &leader.captures).filter(|(_, capture)| !capture.is_stored && is_lost(capture));
        for id in lost.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.on_capture_message(id, RelayMessage::Disconnected, context);
        }
    }
}

impl Capture {
    /// Returns the changes that record the backups.
    fn changes(&self, view: &View, contents: &[Records], key: RequestId) -> Vec<Change> {
        let mut changes: Vec<Change> = Vec::new();
        for (((named, retention), id), records) in self.plan.volumes.iter().zip(&self.backups).zip(contents) {
            let (size, generation) = (records.len() as u64 * RECORD_BYTES, named.content.volume().and_then(|volume| volume.generation));
            let backup = BackupRecord { id: id.clone(), at: self.at, size, volume: Some(named.id), generation, ..BackupRecord::default() };
            for change in record(view, &Subject::Volume(named.key()), self.steps(view, named, backup, *retention), key) {
                // Each volume's changes create the target if it is missing.
                changes.extend(Some(change).filter(|change| !changes.contains(change)));
            }
            changes.extend(accept_revert(named).into_iter().filter(|_| self.origin.is_some() && named.key() == self.volume));
        }
        changes
    }

    /// Returns the steps that record one backup, note a sudden shrink and apply the retention.
    fn steps(&self, view: &View, named: &Named, backup: BackupRecord, retention: Retention) -> [RepositoryStep; 3] {
        let subject = Subject::Volume(named.key());
        let mut stored = backups::repository(view, TARGET, &subject).cloned().unwrap_or_else(|| Repository::new(TARGET, subject));
        let is_accepted = self.accepts_size && named.key() == self.volume;
        stored.shrunk_from = detect_shrink(&stored, named, &backup).filter(|_| !is_accepted).map(|larger| larger.id.clone());
        stored.backups.push(backup.clone());
        let expired = expired_backups(view, &stored, retention);
        [RepositoryStep::Stored(backup), RepositoryStep::ShrunkFrom(stored.shrunk_from), RepositoryStep::Expire(expired)]
    }
}
