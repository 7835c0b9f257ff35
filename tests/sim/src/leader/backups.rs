//! Models the requests about the backups of a volume, and the records of the only target. A restore
//! test and a prune take no time.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_decide::queries::backups;
use cluster_decide::storage::backup::{BackupChoice, RestoreOptions};
use cluster_state::View;
use cluster_types::backup::{BackupPolicy, BackupTarget, NEVER, Operation, Repository, RepositoryStep, Retention, Subject, Verification};
use cluster_types::{Author, Change, IdStream, Meta, Named, NamedContent, NamedId, NamedKind, NamedStep, Object, RequestId, Timestamp};

use super::send_reply;
use crate::client::{BackupAction, Origin, Reply, Request};
use crate::context::Context;
use crate::event::Event;
use crate::manager::Manager;

/// The ID of the only target.
pub(super) const TARGET: NamedId = NamedId::from_bits(1);
/// The retention is short, so that backups expire often.
const RETENTION: Retention = Retention { last: 1, hourly: 0, daily: 0, weekly: 0, monthly: 0, yearly: 0 };
/// The interval at which a requested backup checks whether it is its turn.
const TURN_POLL_INTERVAL_MS: u64 = 100;

impl Manager {
    /// Handles a client's request about the backups of a volume.
    pub(super) fn serve_backups(
        &mut self,
        origin: Origin,
        request: &Arc<Request>,
        (name, action): (&str, &BackupAction),
        context: &mut Context,
    ) {
        let (view, subject, key) = (self.state.view(), Subject::Volume(name.to_owned()), request.key);
        let changes = match action {
            BackupAction::Verify => verify(&view, &subject, Some(self.now(context)), key),
            BackupAction::Prune => prune(&view, &subject, key, context),
            _ => None,
        };
        if let Some(changes) = changes {
            self.submit(origin, key, changes, context);
            return;
        }
        let mut restore =
            |node, choice| self.begin_restore(Some(origin), &subject, &RestoreOptions { node, choice, ..Default::default() }, context);
        let started = match action {
            BackupAction::Restore(node) => restore(*node, BackupChoice::Newest),
            BackupAction::RestoreAt(id) => restore(None, BackupChoice::Id(id.clone())),
            BackupAction::RestoreFrom(source) => self.begin_swap(origin, name, source, context),
            _ if self.is_capturing_beside(name) => {
                let (Origin { client, attempt }, request) = (origin, Arc::clone(request));
                return context.after(TURN_POLL_INTERVAL_MS, Event::Request { manager: self.id, client, attempt, request });
            }
            _ => self.begin_capture(Some(origin), key, (name, matches!(action, BackupAction::AcceptSize)), context),
        };
        if let Err(reason) = started {
            send_reply(origin, Reply::Refused(reason), context);
        }
    }
}

/// Returns the changes that record a test of the newest backup, which passed at this time or failed.
pub(super) fn verify(view: &View, subject: &Subject, passed: Option<Timestamp>, key: RequestId) -> Option<Vec<Change>> {
    let id = backups::repository(view, TARGET, subject)?.backups.last()?.id.clone();
    let steps = match passed {
        Some(at) => vec![RepositoryStep::Verified(id, Verification { at, summary: String::new() })],
        None => vec![RepositoryStep::FailedTest(id), RepositoryStep::Failed(Operation::Verify, "the service rejected the data".into())],
    };
    Some(record(view, subject, steps, key))
}

/// Deletes the expired backups, and returns the changes that record it.
pub(super) fn prune(view: &View, subject: &Subject, key: RequestId, context: &mut Context) -> Option<Vec<Change>> {
    let stored = backups::repository(view, TARGET, subject).filter(|stored| !stored.backups.is_empty())?;
    for id in &stored.expired {
        context.bucket.remove(id);
        context.watch.pruned(id);
    }
    Some(record(view, subject, [RepositoryStep::Pruned(stored.expired.clone())], key))
}

fn create(id: NamedId, name: &str, content: NamedContent) -> Change {
    let named = Named { meta: Meta::default(), id, name: name.to_owned(), labels: BTreeMap::new(), author: Author::default(), content };
    Change::Create(Object::Named(Arc::new(named)))
}

/// Returns the change that creates the target, with this schedule for backups and for restore tests.
pub(super) fn create_target(schedule: &str) -> Change {
    let schedule = Some(schedule.to_owned());
    let defaults = BackupPolicy { verify: schedule.clone(), schedule, retention: Some(RETENTION), ..BackupPolicy::default() };
    let target = BackupTarget { bucket: None, passphrase: vec![1].into(), defaults, recovery: None };
    create(TARGET, "target", NamedContent::BackupTarget(Box::new(target)))
}

/// Returns the changes that apply steps to a repository's record. The record and the target are created
/// if necessary.
pub(super) fn record(view: &View, subject: &Subject, steps: impl IntoIterator<Item = RepositoryStep>, key: RequestId) -> Vec<Change> {
    let (mut changes, name) = (Vec::from_iter(view.named(TARGET).is_none().then(|| create_target(NEVER))), subject.record_name(TARGET));
    let id = view.named_by_name(NamedKind::BackupRepository, &name).map(|named| named.id).unwrap_or_else(|| {
        let id = IdStream::new(name.bytes().fold(0, |hash: u64, byte| hash.wrapping_mul(31) ^ u64::from(byte)), key.bits()).next_id();
        changes.push(create(id, &name, NamedContent::BackupRepository(Box::new(Repository::new(TARGET, subject.clone())))));
        id
    });
    changes.extend(steps.into_iter().map(|step| Change::Named(id, NamedStep::Repository(step))));
    changes
}
