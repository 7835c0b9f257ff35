//! What the views of all nodes share, and the view of one node made of it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{
    Event, Items, Network, NetworkId, NetworkView, Node, NodeId, NodeState, NodeValue, Object, OwnView, ServiceId, ViewItem, ViewItems,
    ViewKey,
};

use super::peers::Peers;
use super::prepared::Prepared;
use super::routing::{self, ForRouters};
use super::{is_attached, takes_traffic};

type Borrowed = BTreeMap<NodeId, BTreeMap<NetworkId, NetworkView>>;

/// What the views of all nodes share. Cheap to read from many sessions at once; one writer lets it follow the events.
#[derive(Debug, Clone, Default)]
pub struct Fabric {
    peers: Peers,
    networks: BTreeMap<NetworkId, Arc<ViewItem>>,
    /// The same as those nodes see them that have borrowed blocks.
    borrowed: Borrowed,
    services: BTreeMap<ServiceId, Arc<Prepared>>,
    /// Those that the world reaches on every node.
    published: BTreeSet<ServiceId>,
    for_routers: ForRouters,
}

impl Fabric {
    /// All of a state. Walks over all tasks.
    #[must_use]
    pub fn of(view: &View) -> Self {
        let mut fabric = Self { peers: Peers::of(view), borrowed: borrowed(view), for_routers: ForRouters::of(view), ..Self::default() };
        view.networks().for_each(|network| fabric.look_at_network(view, network.id));
        view.services().for_each(|service| fabric.look_at_service(view, service.id));
        fabric
    }

    /// What one node needs of it.
    pub(super) fn for_node(view: &View, node: NodeId) -> Self {
        let mut fabric = Self { peers: Peers::of(view), borrowed: borrowed(view), for_routers: ForRouters::of(view), ..Self::default() };
        view.services().filter(|service| service.faces_world()).for_each(|it| fabric.look_at_service(view, it.id));
        for network in fabric.local_networks(view, node) {
            fabric.look_at_network(view, network);
            view.services_in_network(network).for_each(|service| fabric.look_at_service(view, service.id));
        }
        fabric
    }

    /// Takes in what happened since it was made, or since it last followed. `view` shows at least these events; if it shows more, their
    /// events must come next time. What did not change stays the same object.
    pub fn follow(&mut self, view: &View, events: &[Event]) {
        let mut services = BTreeSet::new();
        let mut blocks_moved = false;
        for event in events {
            match &event.object {
                Object::Cluster(_) | Object::Named(_) => {}
                Object::Node(node) => {
                    services.extend(self.follow_node(view, node.id, event));
                }
                Object::Network(network) => {
                    self.look_at_network(view, network.id);
                    blocks_moved = true;
                }
                Object::Service(service) => {
                    services.insert(service.id);
                }
                Object::Task(task) => {
                    if traffic_moves(event) {
                        services.insert(task.service);
                    }
                }
            }
        }
        if events.iter().any(routing::is_changed_by) {
            self.for_routers = ForRouters::of(view);
        }
        if blocks_moved {
            self.peers.follow_blocks(view);
            self.borrowed = borrowed(view);
        }
        services.into_iter().for_each(|service| self.look_at_service(view, service));
    }

    /// The view of a node. `view` is the one that the fabric last followed. Empty for a node that has no number yet.
    #[must_use]
    pub fn wanted(&self, view: &View, node: NodeId) -> ViewItems {
        let (mut items, peers) = self.parts(view, node);
        items.extend(peers.iter().filter(|(key, _)| **key != ViewKey::Peer(node)).map(|(key, peer)| (*key, Arc::clone(peer))));
        items
    }

    /// The same in two parts: all but the peers, and all nodes as peers, this one too. Those stay one object for all nodes until one changes, so
    /// that most looks need not walk over them.
    #[must_use]
    pub fn parts(&self, view: &View, node: NodeId) -> (ViewItems, Arc<ViewItems>) {
        let Some(own) = own(view, node) else { return Default::default() };
        let local = self.local_networks(view, node);
        let mut items = ViewItems::from([(ViewKey::Own, Arc::new(ViewItem::Own(own)))]);
        items.extend(local.iter().filter_map(|id| Some((ViewKey::Network(*id), Arc::clone(self.networks.get(id)?)))));
        items.extend(self.borrowed_by(node).map(|network| (ViewKey::Network(network.id), Arc::new(ViewItem::Network(network.clone())))));
        items.extend(view.node(node).and_then(|node| self.for_routers.item(node)).map(|item| (ViewKey::Routing, item)));
        let in_local = local.iter().flat_map(|network| view.services_in_network(*network)).map(|service| service.id);
        for id in in_local.chain(self.published.iter().copied()) {
            if let Some(item) = self.services.get(&id).and_then(|service| service.on(node, &local)) {
                items.insert(ViewKey::Service(id), item);
            }
        }
        (items, self.peers.items())
    }

    /// The certificates that a node serves, with their keys. They are no part of its view, which it writes to its disk.
    #[must_use]
    pub fn certificates(&self, node: &Node) -> Arc<Items<NodeValue>> {
        self.for_routers.certificates(node)
    }

    /// The networks of the tasks on a node, and those of which it has borrowed blocks.
    fn local_networks(&self, view: &View, node: NodeId) -> BTreeSet<NetworkId> {
        let addresses = view.tasks_on_node(node).filter(|task| is_attached(task)).flat_map(|task| &task.addresses);
        addresses.map(|has| has.network).chain(self.borrowed_by(node).map(|network| network.id)).collect()
    }

    fn borrowed_by(&self, node: NodeId) -> impl Iterator<Item = &NetworkView> {
        self.borrowed.get(&node).into_iter().flat_map(BTreeMap::values)
    }

    fn look_at_network(&mut self, view: &View, id: NetworkId) {
        let Some(network) = view.network(id) else {
            self.networks.remove(&id);
            return;
        };
        let item = ViewItem::Network(seen(network));
        if self.networks.get(&id).is_none_or(|has| **has != item) {
            self.networks.insert(id, Arc::new(item));
        }
    }

    fn look_at_service(&mut self, view: &View, id: ServiceId) {
        let Some(service) = view.service(id) else {
            self.services.remove(&id);
            self.published.remove(&id);
            return;
        };
        if service.faces_world() {
            self.published.insert(id);
        } else {
            self.published.remove(&id);
        }
        let prepared = Prepared::of(view, service);
        if self.services.get(&id).is_none_or(|has| **has != prepared) {
            self.services.insert(id, Arc::new(prepared));
        }
    }

    /// The services whose traffic goes elsewhere because of a node.
    fn follow_node(&mut self, view: &View, node: NodeId, event: &Event) -> BTreeSet<ServiceId> {
        self.peers.follow_node(view, node);
        let before = event.before.as_ref().is_some_and(is_ready);
        if before == view.node(node).is_some_and(|node| node_is_ready(node)) && before == is_ready(&event.object) {
            return BTreeSet::new();
        }
        view.tasks_on_node(node).filter(|task| takes_traffic(task)).map(|task| task.service).collect()
    }
}

fn own(view: &View, node: NodeId) -> Option<OwnView> {
    let pool = view.cluster()?.network;
    Some(OwnView { node, number: view.node(node)?.number?, pool })
}

/// A network as a node sees it that has borrowed nothing.
fn seen(network: &Network) -> NetworkView {
    let (name, internal) = (network.spec.name.clone(), network.spec.internal);
    NetworkView { id: network.id, name, subnet: network.subnet, internal, lent: Vec::new(), names: network.names.clone() }
}

fn borrowed(view: &View) -> Borrowed {
    let mut borrowed = Borrowed::new();
    for network in view.networks().filter(|network| network.spec.attachable) {
        for (number, node, loan) in network.loans() {
            let seen = borrowed.entry(node).or_default().entry(network.id).or_insert_with(|| seen(network));
            seen.lent.extend(network.block(number).map(|block| (loan, block)));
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

/// Whether an event of a task changes that it takes traffic. Everything else that a view says of it never changes.
fn traffic_moves(event: &Event) -> bool {
    let takes = |object: &Object| object.task().is_some_and(takes_traffic);
    event.before.as_ref().is_some_and(takes) != event.after().is_some_and(takes)
}
