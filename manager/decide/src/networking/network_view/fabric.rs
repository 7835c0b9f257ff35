//! The state shared by all nodes' network views, and the construction of one node's view from it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{
    Event, FileContent, LocalNodeView, Network, NetworkId, NetworkView, Node, NodeId, NodeState, Object, ServiceId, SyncSet, Task,
    ViewItem, ViewItems, ViewKey,
};

use super::peers::Peers;
use super::prepared::{Portion, PreparedService};
use super::routing::{self, RouterData};
use super::{is_alive, is_attached, is_member, is_starting, lists_members, may_be_divided, takes_traffic};
use crate::networking::endpoint_groups::{self, GroupLimits};

type LeasedNetworks = BTreeMap<NodeId, BTreeMap<NetworkId, NetworkView>>;

/// The state shared by all nodes' network views. Many sessions can read it cheaply at once, while a
/// single writer applies events.
#[derive(Debug, Clone, Default)]
pub struct Fabric {
    peers: Peers,
    networks: BTreeMap<NetworkId, Arc<ViewItem>>,
    /// The networks as seen by each node that has leased blocks in them.
    borrowed: LeasedNetworks,
    services: BTreeMap<ServiceId, Arc<PreparedService>>,
    /// The services that external clients can reach on every node.
    published: BTreeSet<ServiceId>,
    for_routers: RouterData,
    group_limits: GroupLimits,
    /// The services that are divided into groups of endpoints.
    divided: BTreeSet<ServiceId>,
}

impl Fabric {
    /// Builds the fabric for a whole state. Scans all tasks.
    #[must_use]
    pub fn of(view: &View) -> Self {
        let mut fabric = Self::without_services(view);
        view.networks().for_each(|network| fabric.refresh_network(view, network.id));
        view.services().for_each(|service| fabric.refresh_service(view, service.id));
        fabric
    }

    fn without_services(view: &View) -> Self {
        let (peers, borrowed, for_routers) = (Peers::of(view), leased_networks(view), RouterData::of(view));
        Self { peers, borrowed, for_routers, group_limits: GroupLimits::of(view), ..Self::default() }
    }

    /// Builds only the part of the fabric that one node needs.
    pub(super) fn for_node(view: &View, node: NodeId) -> Self {
        let mut fabric = Self::without_services(view);
        view.services().filter(|service| service.is_exposed()).for_each(|it| fabric.refresh_service(view, it.id));
        for network in fabric.local_networks(view, node) {
            fabric.refresh_network(view, network);
            view.services_in_network(network).for_each(|service| fabric.refresh_service(view, service.id));
        }
        fabric
    }

    /// Applies the events since the fabric was built or last updated. `view` must include these
    /// events. If `view` also includes later events, those must be passed in the next call.
    /// Unchanged items keep the same `Arc`.
    pub fn apply_events(&mut self, view: &View, events: &[Event]) {
        let mut services = BTreeSet::new();
        let mut blocks_moved = false;
        for event in events {
            match &event.object {
                Object::Named(_) => {}
                Object::Cluster(_) => view.nodes().for_each(|node| self.peers.refresh_node(view, node.id)),
                Object::Node(node) => {
                    services.extend(self.refresh_node(view, node.id, event));
                }
                Object::Network(network) => {
                    self.refresh_network(view, network.id);
                    blocks_moved = true;
                }
                Object::Service(service) => {
                    services.insert(service.id);
                }
                Object::Task(task) => {
                    if changes(event, takes_traffic)
                        || (changes(event, is_member) || changes(event, is_alive)) && lists_members(view, task)
                        || changes(event, is_starting) && may_be_divided(view, task)
                    {
                        services.insert(task.service);
                    }
                }
            }
        }
        if events.iter().any(routing::is_changed_by) {
            self.for_routers = RouterData::of(view);
        }
        if std::mem::replace(&mut self.group_limits, GroupLimits::of(view)) != self.group_limits {
            services.extend(view.services().filter(|service| endpoint_groups::wanted_count(&service.spec) > 1).map(|service| service.id));
        }
        if blocks_moved {
            self.peers.refresh_blocks(view);
            self.borrowed = leased_networks(view);
        }
        services.into_iter().for_each(|service| self.refresh_service(view, service));
    }

    /// Returns the network configuration to send to a node. It is empty until the leader has assigned
    /// the node its number. `view` must be the cluster state with which `self` was last updated.
    #[must_use]
    pub fn node_view(&self, view: &View, node: NodeId) -> ViewItems {
        let (mut items, peers) = self.parts(view, node, &BTreeSet::new());
        items.extend(peers.iter().filter(|(key, _)| **key != ViewKey::Peer(node)).map(|(key, peer)| (*key, Arc::clone(peer))));
        items
    }

    /// Returns a node's view in two parts: everything except the peers, and all peers, including
    /// the node itself. All nodes share one peer map until a peer changes, so most comparisons can
    /// skip it.
    ///
    /// `whole` lists the divided services of which the node gets all endpoints.
    #[must_use]
    pub fn parts(&self, view: &View, node: NodeId, whole: &BTreeSet<ServiceId>) -> (ViewItems, Arc<ViewItems>) {
        let Some(own) = own_view(view, node) else { return Default::default() };
        let local = self.local_networks(view, node);
        let mut items = ViewItems::from([(ViewKey::Own, Arc::new(ViewItem::Own(own)))]);
        items.extend(local.iter().filter_map(|id| Some((ViewKey::Network(*id), Arc::clone(self.networks.get(id)?)))));
        items.extend(self.leased_by(node).map(|network| (ViewKey::Network(network.id), Arc::new(ViewItem::Network(network.clone())))));
        items.extend(view.node(node).and_then(|node| self.for_routers.item(node)).map(|item| (ViewKey::Routing, item)));
        let in_local = local.iter().flat_map(|network| view.services_in_network(*network)).map(|service| service.id);
        for id in in_local.chain(self.published.iter().copied()) {
            let portion = if whole.contains(&id) { Portion::Whole } else { Portion::Group(own.number) };
            if let Some(item) = self.services.get(&id).and_then(|service| service.for_node(node, &local, portion)) {
                items.insert(ViewKey::Service(id), item);
            }
        }
        (items, self.peers.items())
    }

    /// Returns the services that are divided into groups of endpoints.
    #[must_use]
    pub fn divided_services(&self) -> &BTreeSet<ServiceId> {
        &self.divided
    }

    /// Returns the certificates that a node serves, with their private keys. They are not part of
    /// its view, because the node writes the view to disk.
    #[must_use]
    pub fn certificates(&self, node: &Node) -> Arc<SyncSet<FileContent>> {
        self.for_routers.certificates(node)
    }

    /// Returns the networks in which a node has tasks or leased blocks.
    fn local_networks(&self, view: &View, node: NodeId) -> BTreeSet<NetworkId> {
        let addresses = view.tasks_on_node(node).filter(|task| is_attached(task)).flat_map(|task| &task.addresses);
        addresses.map(|has| has.network).chain(self.leased_by(node).map(|network| network.id)).collect()
    }

    fn leased_by(&self, node: NodeId) -> impl Iterator<Item = &NetworkView> {
        self.borrowed.get(&node).into_iter().flat_map(BTreeMap::values)
    }

    fn refresh_network(&mut self, view: &View, id: NetworkId) {
        let Some(network) = view.network(id) else {
            self.networks.remove(&id);
            return;
        };
        let item = ViewItem::Network(base_network_view(network));
        if self.networks.get(&id).is_none_or(|has| **has != item) {
            self.networks.insert(id, Arc::new(item));
        }
    }

    fn refresh_service(&mut self, view: &View, id: ServiceId) {
        let Some(service) = view.service(id) else {
            self.services.remove(&id);
            self.divided.remove(&id);
            self.published.remove(&id);
            return;
        };
        if service.is_exposed() {
            self.published.insert(id);
        } else {
            self.published.remove(&id);
        }
        let prepared = PreparedService::of(view, service);
        if prepared.is_divided() {
            self.divided.insert(id);
        } else {
            self.divided.remove(&id);
        }
        if self.services.get(&id).is_none_or(|has| **has != prepared) {
            self.services.insert(id, Arc::new(prepared));
        }
    }

    /// Updates a node's peer entry, and returns the services whose endpoints change because of the
    /// node.
    fn refresh_node(&mut self, view: &View, node: NodeId, event: &Event) -> BTreeSet<ServiceId> {
        self.peers.refresh_node(view, node);
        let before = event.before.as_ref().is_some_and(is_ready);
        if before == view.node(node).is_some_and(|node| node_is_ready(node)) && before == is_ready(&event.object) {
            return BTreeSet::new();
        }
        view.tasks_on_node(node).filter(|task| takes_traffic(task)).map(|task| task.service).collect()
    }
}

fn own_view(view: &View, node: NodeId) -> Option<LocalNodeView> {
    let (cluster, own) = (view.cluster()?, view.node(node)?);
    let overlay = cluster.overlay.as_ref().map(|overlay| overlay.stage);
    let is_relay = super::peers::tunnel(view, own).is_some_and(|tunnel| tunnel.is_relay);
    Some(LocalNodeView { node, number: own.number?, pool: cluster.network, overlay, is_relay, ipv6: cluster.ipv6 })
}

/// Returns a network as seen by a node that has no leases in it.
fn base_network_view(network: &Network) -> NetworkView {
    let (name, internal) = (network.spec.name.clone(), network.spec.internal);
    NetworkView { id: network.id, name, subnet: network.subnet, internal, leased: Vec::new(), names: network.names.clone() }
}

fn leased_networks(view: &View) -> LeasedNetworks {
    let mut borrowed = LeasedNetworks::new();
    for network in view.networks().filter(|network| network.spec.attachable) {
        for (number, node, lease_id) in network.leases() {
            let seen = borrowed.entry(node).or_default().entry(network.id).or_insert_with(|| base_network_view(network));
            seen.leased.extend(network.block(number).map(|block| (lease_id, block)));
        }
    }
    borrowed
}

pub(super) fn node_is_ready(node: &Node) -> bool {
    node.status.state == NodeState::Ready
}

fn is_ready(object: &Object) -> bool {
    object.node().is_some_and(node_is_ready)
}

/// Returns whether an event changes a property of a task. The task fields that appear in views
/// never change, so only such properties matter.
fn changes(event: &Event, property: fn(&Task) -> bool) -> bool {
    let holds = |object: &Object| object.task().is_some_and(property);
    event.before.as_ref().is_some_and(holds) != event.after().is_some_and(holds)
}
