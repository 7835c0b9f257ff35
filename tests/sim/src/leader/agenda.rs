//! Models how the leader starts the scheduled work of backups. The agenda is the real one. The state
//! and the images are not backed up.

use std::sync::Arc;

use cluster_decide::queries::backup_policy::Policies;
use cluster_decide::queries::backups::repositories_of;
use cluster_decide::storage::backup::{Job, agenda};
use cluster_types::backup::{RepositoryStep, Subject};
use cluster_types::{Change, Entry, EntryMode, Named, Object, bug};

use super::backups::{prune, record, verify};
use crate::context::Context;
use crate::manager::Manager;

const INTERVAL_MS: u64 = 1_000;
/// The share of scheduled restore tests that fail while faults are injected.
const FAILED_TEST_PERCENT: u64 = 10;

impl Manager {
    /// Starts the work that is due.
    pub(super) fn run_agenda(&mut self, context: &mut Context) {
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.next_agenda <= context.now) else { return };
        leader.next_agenda = context.now + INTERVAL_MS;
        let now = self.now(context);
        for (_, job) in agenda(&self.state.view()).into_iter().take_while(|(due, _)| *due <= now) {
            let changes = self.perform(job, context).unwrap_or_default();
            self.propose_unawaited(changes, context);
        }
    }

    /// Starts a job, or returns its changes if it takes no time. A job that fails stays on the agenda.
    fn perform(&mut self, job: Job, context: &mut Context) -> Option<Vec<Change>> {
        let (view, key) = (self.state.view(), context.chance.id());
        let has_backup = |subject| repositories_of(&view, subject).any(|stored| !stored.backups.is_empty());
        if bug!(ScheduleForgotten) && matches!(&job, Job::BackUp(_, subject) | Job::MarkOverdue(_, subject) if has_backup(subject)) {
            return None;
        }
        match job {
            Job::BackUp(_, Subject::Volume(name)) => self.begin_capture(None, key, (&name, false), context).ok().map(|()| Vec::new()),
            Job::Restore(volume) => self.begin_automatic_restore(view.named(volume)?, context).ok().map(|()| Vec::new()),
            Job::Verify(_, subject) => {
                let passes = context.conditions.is_fair || !context.chance.percent(FAILED_TEST_PERCENT);
                verify(&view, &subject, passes.then_some(self.now(context)), key)
            }
            Job::Prune(_, subject) => prune(&view, &subject, key, context),
            Job::MarkOverdue(_, subject) => Some(record(&view, &subject, [RepositoryStep::Overdue], key)),
            Job::Inherit(volume) => {
                let named = view.named(volume)?;
                let object = Named { labels: Policies::of(&view).labels_to_inherit(named)?, ..Named::clone(named) };
                Some(vec![Change::Update { object: Object::Named(Arc::new(object)), expect: named.meta.version }])
            }
            Job::BackUp(..) | Job::Copy(..) | Job::RestoreImages(_) | Job::ReadLists(_) => None,
        }
    }

    /// Proposes changes whose outcome nothing waits for.
    pub(super) fn propose_unawaited(&mut self, changes: Vec<Change>, context: &mut Context) {
        if !changes.is_empty() {
            let entry = Entry { request: context.chance.id(), at: self.now(context), mode: EntryMode::Atomic, changes };
            self.propose(entry, context);
        }
    }
}
