//! Models the leader's side of relay requests. It sends a connect-back request over a node's
//! session, and the node opens a separate connection.

use cluster_types::{NodeId, RequestId};

use crate::context::Context;
use crate::link::ManagerItem;
use crate::manager::Manager;
use crate::relay::{RelayEnds, RelayId, RelayMessage, VolumeAction};

/// The time within which a node must connect back.
const CONNECT_TIMEOUT_MS: u64 = 5_000;

/// A relay request in progress.
pub(super) struct PendingRelay {
    since: u64,
    has_come: bool,
    by: RelayOwner,
}

/// The operation that a relay request belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RelayOwner {
    /// A volume removal for this client.
    Removal(usize),
    /// The cleanup after volume moves.
    Cleanup,
    /// A volume move, which checks the destination for existing data, imports to the destination or
    /// exports from the source.
    CheckAbsent(RequestId),
    Import(RequestId),
    Export(RequestId),
    /// A volume move, which has the destination confirm the copies.
    Confirm(RequestId),
    Capture(RequestId),
    Restore(RequestId),
    /// The comparison of this node's directories with the state.
    Survey(NodeId),
}

impl Manager {
    /// Asks a node to connect back and perform an action.
    pub(super) fn open_relay(
        &mut self,
        node: NodeId,
        action: VolumeAction,
        by: RelayOwner,
        context: &mut Context,
    ) -> Result<RelayId, String> {
        let manager = (self.id, self.life);
        let Some(leader) = &mut self.leader else { return Err("it leads no longer".to_owned()) };
        let stream = leader.nodes.get(&node).and_then(|node| node.open);
        let session = stream.and_then(|stream| leader.sessions.get(&stream));
        let ends = stream.and_then(|stream| context.links.ends(stream));
        let (Some(stream), Some(session), Some(ends)) = (stream, session, ends) else { return Err("its node is not connected".to_owned()) };
        let relay_id = context.open_relays.open(RelayEnds { host: (ends.host, 0), manager, action });
        context.send_to_agent(stream, session.stamp, ManagerItem::ConnectBack(relay_id));
        leader.called.insert(relay_id, PendingRelay { since: context.now, has_come: false, by });
        Ok(relay_id)
    }

    /// Handles a node's message on a relay connection. If the request has been abandoned,
    /// disconnects the node.
    pub(crate) fn on_relay_message(&mut self, relay_id: RelayId, word: RelayMessage, context: &mut Context) {
        let Some(called) = self.leader.as_mut().and_then(|leader| leader.called.get_mut(&relay_id)) else {
            return context.send_relay(relay_id, true, RelayMessage::Disconnected);
        };
        let by = called.by;
        if let RelayMessage::Connected = word {
            called.has_come = true;
            context.send_relay(relay_id, true, RelayMessage::Start);
        }
        if word.is_last() {
            self.close_relay(relay_id, context);
        }
        match by {
            RelayOwner::Removal(client) => self.deleted(client, word, context),
            RelayOwner::Cleanup => self.on_cleanup_message(word, context),
            RelayOwner::CheckAbsent(id) => self.on_destination_checked(id, word, context),
            RelayOwner::Import(id) => self.on_import_message(id, relay_id, word, context),
            RelayOwner::Export(id) => self.on_export_message(id, word, context),
            RelayOwner::Confirm(id) => self.on_copies_listed(id, word, context),
            RelayOwner::Survey(node) => self.on_survey_message(node, word, context),
            RelayOwner::Capture(id) => self.on_capture_message(id, word, context),
            RelayOwner::Restore(id) => self.on_restore_message(id, word, context),
        }
    }

    /// Abandons a relay request.
    pub(super) fn close_relay(&mut self, relay_id: RelayId, context: &mut Context) {
        if self.leader.as_mut().is_some_and(|leader| leader.called.remove(&relay_id).is_some()) {
            context.send_relay(relay_id, true, RelayMessage::Disconnected);
        }
    }

    /// Abandons all relay requests whose owner matches a predicate.
    pub(super) fn close_relays(&mut self, is_his: impl Fn(RelayOwner) -> bool, context: &mut Context) {
        let called = self.leader.iter().flat_map(|leader| &leader.called);
        let his: Vec<RelayId> = called.filter(|(_, called)| is_his(called.by)).map(|(relay_id, _)| *relay_id).collect();
        his.into_iter().for_each(|relay_id| self.close_relay(relay_id, context));
    }

    /// Fails the requests whose nodes did not connect back in time.
    pub(super) fn time_out_relays(&mut self, context: &mut Context) {
        let called = self.leader.iter().flat_map(|leader| &leader.called);
        let is_late = |called: &PendingRelay| !called.has_come && context.now > called.since + CONNECT_TIMEOUT_MS;
        let late: Vec<RelayId> = called.filter(|(_, called)| is_late(called)).map(|(relay_id, _)| *relay_id).collect();
        late.into_iter()
            .for_each(|relay_id| self.on_relay_message(relay_id, RelayMessage::Failed("its node did not come".to_owned()), context));
    }
}
