//! Models the leader's removal of expired previews. The clients remove the volumes of those, through the API that a real
//! leader calls.

use cluster_decide::planning::temporary_stack;
use cluster_types::{Entry, EntryMode};

use crate::context::Context;
use crate::manager::Manager;

const INTERVAL_MS: u64 = 500;

impl Manager {
    /// Proposes each decision without waiting for it. One that is repeated meanwhile must be rejected.
    pub(super) fn expire_previews(&mut self, context: &mut Context) {
        let at = self.now(context);
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.next_review <= context.now) else { return };
        leader.next_review = context.now + INTERVAL_MS;
        let view = self.state.view();
        let expiry = temporary_stack::expire(&view, at, temporary_stack::Elapsed::default());
        for changes in expiry.closings.into_iter().chain(expiry.removals.into_iter().map(|change| vec![change])) {
            let entry = Entry { request: context.chance.id(), at, mode: EntryMode::Atomic, changes };
            context.watch.expires(entry.request);
            self.propose(entry, context);
        }
    }
}
