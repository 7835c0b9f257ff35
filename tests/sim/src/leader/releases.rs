//! Models the leader's reviews of releases, which decide their results and undo those that fail.

use cluster_decide::planning::release;
use cluster_types::{Entry, EntryMode};

use crate::context::Context;
use crate::manager::Manager;

const INTERVAL_MS: u64 = 500;

impl Manager {
    /// Proposes each decision without waiting for it. One that is repeated meanwhile must be rejected.
    pub(super) fn review_releases(&mut self, context: &mut Context) {
        let at = self.now(context);
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.next_review <= context.now) else { return };
        leader.next_review = context.now + INTERVAL_MS;
        let view = self.state.view();
        for decision in release::review(&view, &[].into(), at, u128::from(view.index().0) << 64).decisions {
            let entry = Entry { request: context.chance.id(), at, mode: EntryMode::Atomic, changes: decision.changes };
            self.propose(entry, context);
        }
    }
}
