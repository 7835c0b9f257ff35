//! Models the leader's reviews of releases, which decide their results and undo those that fail, and its
//! removal of expired previews. The clients remove the volumes of those, through the API that a real leader calls.

use cluster_decide::planning::{release, temporary_stack};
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
        let decisions = release::review(&view, &[].into(), at, u128::from(view.index().0) << 64).decisions;
        let expiry = temporary_stack::expire(&view, at, temporary_stack::Elapsed::default());
        let atomic =
            decisions.into_iter().map(|decision| (false, decision.changes)).chain(expiry.closings.into_iter().map(|it| (true, it)));
        for (is_expiry, changes) in atomic.chain(expiry.removals.into_iter().map(|change| (true, vec![change]))) {
            let entry = Entry { request: context.chance.id(), at, mode: EntryMode::Atomic, changes };
            if is_expiry {
                context.watch.expires(entry.request);
            }
            self.propose(entry, context);
        }
    }
}
