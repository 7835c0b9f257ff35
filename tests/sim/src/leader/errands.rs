//! Models the leader's side of relay requests. It sends a connect-back request over a node's
//! session, and the node opens a separate connection.

use cluster_types::{NodeId, RequestId};

use crate::context::Context;
use crate::errand::{Deed, Ends, Errand, Word};
use crate::link::DownItem;
use crate::manager::Manager;

/// The time within which a node must connect back.
const ANSWER: u64 = 5_000;

/// A relay request in progress.
pub(super) struct Called {
    since: u64,
    has_come: bool,
    by: Caller,
}

/// The operation that a relay request belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Caller {
    /// A volume removal for this client.
    Removal(usize),
    /// The cleanup after volume moves.
    Tidy,
    /// A volume move, which checks the destination for existing data, imports to the destination or
    /// exports from the source.
    Look(RequestId),
    Import(RequestId),
    Export(RequestId),
}

impl Manager {
    /// Asks a node to connect back and perform an action.
    pub(super) fn summon(&mut self, node: NodeId, deed: Deed, by: Caller, context: &mut Context) -> Result<Errand, String> {
        let manager = (self.id, self.life);
        let Some(leader) = &mut self.leader else { return Err("it leads no longer".to_owned()) };
        let stream = leader.nodes.get(&node).and_then(|node| node.open);
        let session = stream.and_then(|stream| leader.sessions.get(&stream));
        let ends = stream.and_then(|stream| context.links.ends(stream));
        let (Some(stream), Some(session), Some(ends)) = (stream, session, ends) else { return Err("its node is not connected".to_owned()) };
        let errand = context.errands.open(Ends { host: (ends.host, 0), manager, deed });
        context.say_down(stream, session.stamp, DownItem::Summons(errand));
        leader.called.insert(errand, Called { since: context.now, has_come: false, by });
        Ok(errand)
    }

    /// Handles a node's message on a relay connection. If the request has been abandoned,
    /// disconnects the node.
    pub(crate) fn hear_errand(&mut self, errand: Errand, word: Word, context: &mut Context) {
        let Some(called) = self.leader.as_mut().and_then(|leader| leader.called.get_mut(&errand)) else {
            return context.tell_errand(errand, true, Word::Gone);
        };
        let by = called.by;
        if let Word::Comes = word {
            called.has_come = true;
            context.tell_errand(errand, true, Word::Begins);
        }
        if let Word::Done | Word::Failed(_) | Word::Gone = word {
            self.dismiss(errand, context);
        }
        match by {
            Caller::Removal(client) => self.deleted(client, word, context),
            Caller::Tidy => self.tidied(word, context),
            Caller::Look(id) => self.looked(id, word, context),
            Caller::Import(id) => self.taken(id, errand, word, context),
            Caller::Export(id) => self.given(id, word, context),
        }
    }

    /// Abandons a relay request.
    pub(super) fn dismiss(&mut self, errand: Errand, context: &mut Context) {
        if self.leader.as_mut().is_some_and(|leader| leader.called.remove(&errand).is_some()) {
            context.tell_errand(errand, true, Word::Gone);
        }
    }

    /// Abandons all relay requests whose owner matches a predicate.
    pub(super) fn dismiss_all(&mut self, is_his: impl Fn(Caller) -> bool, context: &mut Context) {
        let called = self.leader.iter().flat_map(|leader| &leader.called);
        let his: Vec<Errand> = called.filter(|(_, called)| is_his(called.by)).map(|(errand, _)| *errand).collect();
        his.into_iter().for_each(|errand| self.dismiss(errand, context));
    }

    /// Fails the requests whose nodes did not connect back in time.
    pub(super) fn end_late_errands(&mut self, context: &mut Context) {
        let called = self.leader.iter().flat_map(|leader| &leader.called);
        let is_late = |called: &Called| !called.has_come && context.now > called.since + ANSWER;
        let late: Vec<Errand> = called.filter(|(_, called)| is_late(called)).map(|(errand, _)| *errand).collect();
        late.into_iter().for_each(|errand| self.hear_errand(errand, Word::Failed("its node did not come".to_owned()), context));
    }
}
