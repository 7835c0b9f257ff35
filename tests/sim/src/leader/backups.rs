//! Models how the leader backs up, tests and prunes. The bucket is always reachable, but the leader
//! or the node can fail between storing a backup and recording it.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_decide::backup::{self, DataVersion, Job, expired_backups, is_on_lost_node, plan_capture};
use cluster_state::View;
use cluster_types::backup::{
    BackupPolicy, BackupRecord, BackupTarget, NEVER, Repository, RepositoryStep, Retention, Subject, Verification,
};
use cluster_types::{Author, Change, IdStream, Meta, Named, NamedContent, NamedId, NamedKind, NamedStep, Object, RequestId};

use super::relay::RelayOwner;
use super::send_reply;
use crate::client::{BackupAction, Origin, Reply};
use crate::context::Context;
use crate::manager::Manager;
use crate::relay::{RelayMessage, VolumeAction};

/// The ID of the only target.
const TARGET: NamedId = NamedId::from_bits(1);
/// The retention is short, so that backups expire often.
const RETENTION: Retention = Retention { last: 1, hourly: 0, daily: 0, weekly: 0, monthly: 0, yearly: 0 };

/// A backup that waits for its node to read the volume.
pub(super) struct Capture {
    key: RequestId,
    origin: Origin,
    volume: Arc<Named>,
    version: DataVersion,
}

impl Manager {
    /// Handles a client's request about the backups of a volume.
    pub(super) fn serve_backups(&mut self, origin: Origin, key: RequestId, (name, action): (&str, BackupAction), context: &mut Context) {
        let (view, subject) = (self.state.view(), Subject::Volume(name.to_owned()));
        let stored = backup::repository(&view, TARGET, &subject);
        let started = match (action, stored.and_then(|stored| Some((stored, stored.backups.last()?)))) {
            (BackupAction::Restore(node), _) => self.begin_restore(Some(origin), &subject, node, context),
            (BackupAction::Verify, Some((_, newest))) => {
                let step = RepositoryStep::Verified(newest.id.clone(), Verification { at: self.now(context), summary: String::new() });
                self.submit(origin, key, record(&view, &subject, [step], key), context);
                Ok(())
            }
            (BackupAction::Prune, Some((stored, _))) => {
                for id in &stored.expired {
                    context.bucket.remove(id);
                    context.watch.pruned(id);
                }
                self.submit(origin, key, record(&view, &subject, [RepositoryStep::Pruned(stored.expired.clone())], key), context);
                Ok(())
            }
            (BackupAction::BackUp | BackupAction::Verify | BackupAction::Prune, _) => self.begin_capture(origin, key, name, context),
        };
        if let Err(reason) = started {
            send_reply(origin, Reply::Refused(reason), context);
        }
    }

    fn begin_capture(&mut self, origin: Origin, key: RequestId, name: &str, context: &mut Context) -> Result<(), String> {
        let view = self.state.view();
        let volume = Arc::clone(view.named_by_name(NamedKind::Volume, name).ok_or("there is no such volume")?);
        let node = plan_capture(&view, TARGET, volume.id)?.node;
        let owner = RelayOwner::Capture(origin.client);
        self.close_relays(|by| by == owner, context);
        self.open_relay(node, VolumeAction::Export(name.to_owned()), owner, context)?;
        let capture = Capture { key, origin, version: DataVersion::of(&view, volume.id), volume };
        self.leader.as_mut().ok_or("it leads no longer")?.captures.insert(origin.client, capture);
        Ok(())
    }

    /// Handles a message from the node that reads a volume.
    pub(super) fn on_capture_message(&mut self, client: usize, message: RelayMessage, context: &mut Context) {
        if matches!(message, RelayMessage::Connected | RelayMessage::Start) {
            return;
        }
        self.close_relays(|by| by == RelayOwner::Capture(client), context);
        let Some(Capture { key, origin, volume, version }) = self.leader.as_mut().and_then(|leader| leader.captures.remove(&client)) else {
            return;
        };
        let (view, subject) = (self.state.view(), Subject::Volume(volume.key()));
        if !matches!(message, RelayMessage::Data(_)) || version != DataVersion::of(&view, volume.id) {
            return send_reply(origin, Reply::Refused("the backup failed".to_owned()), context);
        }
        let backup = BackupRecord { id: context.chance.next_u64().to_string(), at: self.now(context), size: 1, ..BackupRecord::default() };
        context.bucket.insert(backup.id.clone());
        let mut after = backup::repository(&view, TARGET, &subject).cloned().unwrap_or_else(|| Repository::new(TARGET, subject.clone()));
        after.backups.push(backup.clone());
        let steps = [RepositoryStep::Stored(backup), RepositoryStep::Expire(expired_backups(&after, Some(&volume), RETENTION))];
        self.submit(origin, key, record(&view, &subject, steps, key), context);
    }

    /// Fails the backups whose nodes are down or were removed.
    pub(super) fn poll_captures(&mut self, context: &mut Context) {
        let captures = self.leader.iter().flat_map(|leader| &leader.captures);
        let lost = captures.filter(|(_, capture)| is_on_lost_node(&self.state.view(), &capture.volume));
        for client in lost.map(|(client, _)| *client).collect::<Vec<_>>() {
            self.on_capture_message(client, RelayMessage::Disconnected, context);
        }
    }

    /// Starts the restores that are due without a client's request.
    pub(super) fn start_due_restores(&mut self, context: &mut Context) {
        let (view, now) = (self.state.view(), self.now(context));
        if self.leader.as_ref().is_none_or(|leader| !leader.restores.is_empty()) || view.nodes().all(|node| node.is_schedulable()) {
            return;
        }
        for (_, job) in backup::agenda(&view).into_iter().take_while(|(due, _)| *due <= now) {
            let Job::Restore(volume) = job else { continue };
            if view.named(volume).is_some_and(|named| self.begin_restore(None, &Subject::Volume(named.key()), None, context).is_ok()) {
                return;
            }
        }
    }
}

/// Returns the changes that apply steps to a repository's record. The record and the target are created
/// if necessary.
pub(super) fn record(view: &View, subject: &Subject, steps: impl IntoIterator<Item = RepositoryStep>, key: RequestId) -> Vec<Change> {
    let create = |id, name: &str, content| {
        let named = Named { meta: Meta::default(), id, name: name.to_owned(), labels: BTreeMap::new(), author: Author::default(), content };
        Change::Create(Object::Named(Arc::new(named)))
    };
    let (mut changes, name) = (Vec::new(), subject.record_name(TARGET));
    if view.named(TARGET).is_none() {
        let defaults = BackupPolicy { schedule: Some(NEVER.to_owned()), ..BackupPolicy::default() };
        let target = BackupTarget { bucket: None, passphrase: vec![1].into(), defaults, recovery: None };
        changes.push(create(TARGET, "target", NamedContent::BackupTarget(Box::new(target))));
    }
    let id = view.named_by_name(NamedKind::BackupRepository, &name).map(|named| named.id).unwrap_or_else(|| {
        let id = IdStream::new(0, key.bits()).next_id();
        changes.push(create(id, &name, NamedContent::BackupRepository(Box::new(Repository::new(TARGET, subject.clone())))));
        id
    });
    changes.extend(steps.into_iter().map(|step| Change::Named(id, NamedStep::Repository(step))));
    changes
}
