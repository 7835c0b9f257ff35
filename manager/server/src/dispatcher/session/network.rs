//! Sends the network view to a session's node, and implements connection draining. The view is
//! always sent before the assignments of the same round, so that a container's network exists when
//! it starts. A task is only told to stop once no node sends it new connections.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_api::pb;
use cluster_api::pb::manager_message::Item;
use cluster_decide::networking::drain;
use cluster_state::View;
use cluster_types::{
    NodeId, ServiceId, SyncItem as _, SyncUpdate, TaskAssignment, TaskId, TaskState, Timestamp, Version, ViewItem, ViewItems, ViewKey,
};

use super::{Session, SessionResult};
use crate::core::Core;
use crate::view_rounds::ViewRound;

/// The maximum number of container addresses for which a node may report requests in flight.
const MAX_BUSY_ADDRESSES: usize = 10_000;

/// The network view that was last sent to the node.
#[derive(Default)]
pub(super) struct SentNetworkView {
    /// The view, except for the peers.
    items: Option<ViewItems>,
    /// The peer entries of all nodes, including this node. The value is shared between sessions.
    peers: Arc<ViewItems>,
    /// The divided services that the view has whole.
    whole: BTreeSet<ServiceId>,
    /// The log index up to which the view has been evaluated.
    looked: Version,
    /// The deadline after which draining tasks are stopped, even without acknowledgments from the
    /// nodes.
    due: Option<Timestamp>,
}

impl SentNetworkView {
    /// Returns whether the node has endpoints of a service that it does not know to be divided.
    fn has_undivided(&self, service: ServiceId) -> bool {
        let item = self.items.as_ref().and_then(|items| items.get(&ViewKey::Service(service)));
        let has_endpoints = |service: &cluster_types::ServiceView| service.networks.iter().any(|network| !network.endpoints.is_empty());
        matches!(item.map(|item| &**item), Some(ViewItem::Service(service)) if service.groups.is_none() && has_endpoints(service))
    }

    /// Returns the messages that bring a node's view up to date.
    fn diff(&mut self, node: NodeId, look: &ViewRound) -> Vec<pb::NetworkPiece> {
        let (wanted, peers) = look.fabric.parts(&look.view, node, &self.whole);
        let mut delivery = self.items.as_ref().map_or_else(|| SyncUpdate::full(&wanted), |sent| SyncUpdate::between(sent, &wanted));
        let mut added_blocks = Vec::new();
        if !Arc::ptr_eq(&self.peers, &peers) {
            let changed = if !self.peers.is_empty() {
                let change = look.peer_changes.between(&self.peers, &peers);
                added_blocks.clone_from(&change.added_blocks);
                change.update.clone()
            } else {
                SyncUpdate::<ViewItem>::between(&self.peers, &peers)
            };
            delivery.put.extend(changed.put.into_iter().filter(|peer| peer.key() != ViewKey::Peer(node)));
            delivery.remove.extend(changed.remove);
            self.peers = peers;
        }
        let known = self.items.replace(wanted);
        look.encoded.chunks_after(added_blocks, &delivery, known.as_ref(), look.index)
    }
}

/// Records how a node uses the divided services, and wakes its session if it gains a whole one.
pub(super) fn record_demands(core: &Core, node: NodeId, demands: &pb::Demands, is_first: bool) {
    let mut services = core.whole_services();
    let before = services.of_node(node);
    services.report(&core.raft.view(), node, &demands.into(), is_first, core.clock.now());
    let has_gained = services.of_node(node) != before;
    drop(services);
    core.demand_reported.notify_one();
    core.sessions.wake(has_gained.then_some(node));
}

impl Session {
    /// Returns the divided services of which the node gets all endpoints.
    fn whole_services(&self, look: &ViewRound) -> BTreeSet<ServiceId> {
        let mut services = self.core.whole_services();
        for service in look.fabric.divided_services().iter().filter(|service| self.shown.has_undivided(**service)) {
            services.keep(self.handle.node, *service, self.core.clock.now());
            self.core.demand_reported.notify_one();
        }
        services.of_node(self.handle.node)
    }

    /// Sends the full network view, or the changes since the last one.
    pub(super) async fn send_network_view(&mut self, look: &ViewRound) -> SessionResult {
        let (index, whole) = (look.index, self.whole_services(look));
        // View versions must not decrease, and a view with the same version may only add endpoints,
        // because its acknowledgment cannot be told from the previous one. Nothing is missed: any later
        // entries wake the session again once their events are routed.
        if self.shown.items.is_none() || index > self.shown.looked {
            self.shown.whole = whole;
        } else if index == self.shown.looked && !whole.is_subset(&self.shown.whole) {
            self.shown.whole.extend(whole);
        } else {
            return Ok(());
        }
        self.shown.looked = index;
        let pieces = self.shown.diff(self.handle.node, look);
        // Record the progress before sending, because the acknowledgment may arrive immediately.
        if self.handle.update_progress(|progress| progress.record_evaluation(index, !pieces.is_empty())) {
            self.core.sessions.notify_view_applied();
        }
        for piece in pieces {
            self.send(Item::Network(piece)).await?;
        }
        Ok(())
    }

    /// Returns whether the node has been sent all networks that a new task uses. If not, which is
    /// rare, the task is held back until the next round. A node without a node number is never sent
    /// any networks, so this returns true for it.
    pub(super) fn has_sent_networks(&self, assignment: &TaskAssignment) -> bool {
        let Some(shown) = self.shown.items.as_ref().filter(|shown| shown.contains_key(&ViewKey::Own)) else { return true };
        assignment.addresses.iter().all(|has| shown.contains_key(&ViewKey::Network(has.network)))
    }

    /// Records that the node has applied a version of the view.
    pub(super) fn handle_view_applied(&self, version: Version) {
        if self.handle.update_progress(|progress| progress.acknowledge(version)) {
            self.core.sessions.notify_view_applied();
        }
    }

    /// Records the container addresses to which the node still has requests in flight, but sends no
    /// new ones.
    pub(super) fn handle_busy_addresses(&self, answering: pb::Answering) {
        // Ignore invalid addresses.
        let addresses = answering.addresses.iter().take(MAX_BUSY_ADDRESSES).filter_map(|address| address.parse().ok()).collect();
        if self.handle.set_busy_addresses(addresses) {
            self.core.sessions.notify_busy_addresses_changed();
        }
    }

    /// Returns the node's tasks that are draining and must not be told to stop yet. While such
    /// tasks exist, the session is woken whenever all nodes have applied a newer view, and at the
    /// drain deadline.
    pub(super) fn draining_tasks(&mut self, view: &View) -> BTreeSet<TaskId> {
        let mut tasks = view.tasks_on_node(self.handle.node);
        if !tasks.any(|task| task.status.state == TaskState::Running && !task.should_run()) {
            self.shown.due = None;
            self.core.sessions.unregister_drain(&self.handle);
            return BTreeSet::new();
        }
        let traffic = drain::Traffic { leader_since: self.term.since, ..self.core.sessions.register_drain(&self.handle) };
        let (held, due) = drain::held(view, self.handle.node, &traffic, self.core.clock.now(), self.grace());
        if held.is_empty() {
            self.core.sessions.unregister_drain(&self.handle);
        }
        self.shown.due = due.filter(|_| !held.is_empty());
        held
    }

    /// Waits until the drain deadline, or forever if no task is draining.
    pub(super) async fn wait_for_drain_deadline(&self) {
        match self.shown.due {
            Some(at) => tokio::time::sleep(at.since(self.core.clock.now())).await,
            None => std::future::pending().await,
        }
    }
}
