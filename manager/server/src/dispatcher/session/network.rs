//! The network view of a session's node: always sent before the assignments of the same look, so that a container finds its network. And
//! the drain: a task is told to stop only when no node sends it new connections any more.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_api::pb;
use cluster_api::pb::manager_message::Item;
use cluster_decide::drain;
use cluster_state::View;
use cluster_types::{
    Delivered as _, Delivery, NodeId, TaskAssignment, TaskId, TaskState, Timestamp, Version, ViewItem, ViewItems, ViewKey,
};

use super::{Ended, Session};
use crate::looks::Look;

/// Containers that one node may say it waits for.
const ANSWERING: usize = 10_000;

/// What the node was shown.
#[derive(Default)]
pub(super) struct Shown {
    /// All but the other nodes.
    items: Option<ViewItems>,
    /// All nodes, itself among them. Sessions share this.
    peers: Arc<ViewItems>,
    takes_turnovers: bool,
    /// The entry up to which it was looked at.
    looked: Version,
    /// When tasks are held back no longer, whatever the nodes say.
    due: Option<Timestamp>,
}

impl Shown {
    /// Nothing, to an agent that said hello.
    pub(super) fn to(hello: &pb::Hello) -> Self {
        Self { takes_turnovers: hello.takes_turnovers, ..Self::default() }
    }

    /// The messages that lead to the view that a node is to have now.
    fn next(&mut self, node: NodeId, look: &Look) -> Vec<pb::NetworkPiece> {
        let (wanted, peers) = look.fabric.parts(&look.view, node);
        let mut delivery = self.items.as_ref().map_or_else(|| Delivery::whole(&wanted), |sent| Delivery::between(sent, &wanted));
        if !Arc::ptr_eq(&self.peers, &peers) {
            let changed = Delivery::<ViewItem>::between(&self.peers, &peers);
            delivery.put.extend(changed.put.into_iter().filter(|peer| peer.key() != ViewKey::Peer(node)));
            delivery.remove.extend(changed.remove);
            self.peers = peers;
        }
        let known = self.items.replace(wanted).filter(|_| self.takes_turnovers);
        look.wording.pieces(&delivery, known.as_ref(), look.index)
    }
}

impl Session {
    /// Sends the network view, or what changed in it.
    pub(super) async fn show(&mut self, look: &Look) -> Ended {
        let index = look.index;
        // Versions only grow. What the view has more than this version was not noted yet, and wakes the session when it is.
        if self.shown.items.is_some() && index <= self.shown.looked {
            return Ok(());
        }
        self.shown.looked = index;
        let pieces = self.shown.next(self.handle.node, look);
        // Before anything is sent: the acknowledgement may be fast.
        if self.handle.progress(|progress| progress.look(index, !pieces.is_empty())) {
            self.core.sessions.applied();
        }
        for piece in pieces {
            self.send(Item::Network(piece)).await?;
        }
        Ok(())
    }

    /// Whether the networks of a new task are in what the node was shown. The rare one that is newer comes with the next look. A node without
    /// a number is shown none.
    pub(super) fn shows_networks(&self, assignment: &TaskAssignment) -> bool {
        let Some(shown) = self.shown.items.as_ref().filter(|shown| shown.contains_key(&ViewKey::Own)) else { return true };
        assignment.addresses.iter().all(|has| shown.contains_key(&ViewKey::Network(has.network)))
    }

    /// The node applied the view of a version.
    pub(super) fn applied(&self, version: Version) {
        if self.handle.progress(|progress| progress.acknowledge(version)) {
            self.core.sessions.applied();
        }
    }

    /// The node's requests that are open go to these, and no new ones do.
    pub(super) fn answering(&self, answering: pb::Answering) {
        // What is no address is nobody's.
        let addresses = answering.addresses.iter().take(ANSWERING).filter_map(|address| address.parse().ok()).collect();
        if self.handle.set_answering(addresses) {
            self.core.sessions.answered();
        }
    }

    /// The node's tasks that are not told yet to stop. While there are any, the session looks again when all nodes have applied a newer view,
    /// and when their time is up.
    pub(super) fn held(&mut self, view: &View) -> BTreeSet<TaskId> {
        let mut tasks = view.tasks_on_node(self.handle.node);
        if !tasks.any(|task| task.status.state == TaskState::Running && !task.is_wanted()) {
            self.shown.due = None;
            self.core.sessions.let_go(&self.handle);
            return BTreeSet::new();
        }
        let traffic = drain::Traffic { leader_since: self.term.since, ..self.core.sessions.hold(&self.handle) };
        let (held, due) = drain::held(view, self.handle.node, &traffic, self.core.clock.now(), self.grace());
        if held.is_empty() {
            self.core.sessions.let_go(&self.handle);
        }
        self.shown.due = due.filter(|_| !held.is_empty());
        held
    }

    /// Waits until the time of the tasks that are held back is up.
    pub(super) async fn due(&self) {
        match self.shown.due {
            Some(at) => tokio::time::sleep(at.since(self.core.clock.now())).await,
            None => std::future::pending().await,
        }
    }
}
