//! The peer list of network views: each node's underlay address and address blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::View;
use cluster_types::overlay::PeerTunnel;
use cluster_types::{Node, NodeId, NodeState, PeerView, Subnet, ViewItem, ViewItems, ViewKey};

/// All nodes in the overlay. Nodes without blocks are included, because traffic can enter the
/// cluster at any node.
#[derive(Debug, Clone, Default)]
pub(super) struct Peers {
    nodes: Arc<ViewItems>,
    blocks: BTreeMap<NodeId, BTreeSet<Subnet>>,
}

impl Peers {
    pub(super) fn of(view: &View) -> Self {
        let mut peers = Self { nodes: Arc::default(), blocks: blocks(view) };
        view.nodes().for_each(|node| peers.refresh_node(view, node.id));
        peers
    }

    pub(super) fn items(&self) -> Arc<ViewItems> {
        Arc::clone(&self.nodes)
    }

    /// Updates the entry of a node that was added, removed or changed.
    pub(super) fn refresh_node(&mut self, view: &View, id: NodeId) {
        let (key, item) = (ViewKey::Peer(id), view.node(id).and_then(|node| self.peer(view, node)).map(ViewItem::Peer));
        if self.nodes.get(&key).map(|has| &**has) == item.as_ref() {
            return;
        }
        match item {
            Some(item) => Arc::make_mut(&mut self.nodes).insert(key, Arc::new(item)),
            None => Arc::make_mut(&mut self.nodes).remove(&key),
        };
    }

    /// Updates the entries after blocks were claimed or released, or networks were removed.
    pub(super) fn refresh_blocks(&mut self, view: &View) {
        let before = std::mem::replace(&mut self.blocks, blocks(view));
        let owners: BTreeSet<NodeId> = before.keys().chain(self.blocks.keys()).copied().collect();
        for owner in owners.into_iter().filter(|owner| before.get(owner) != self.blocks.get(owner)).collect::<Vec<_>>() {
            self.refresh_node(view, owner);
        }
    }

    fn peer(&self, view: &View, node: &Node) -> Option<PeerView> {
        let blocks = self.blocks.get(&node.id).into_iter().flatten().copied().collect();
        let (underlay, tunnel) = (node.description.data_address, tunnel(view, node));
        (underlay.is_some() || tunnel.is_some()).then_some(PeerView { node: node.id, number: node.number?, underlay, blocks, tunnel })
    }
}

fn blocks(view: &View) -> BTreeMap<NodeId, BTreeSet<Subnet>> {
    let mut blocks: BTreeMap<NodeId, BTreeSet<Subnet>> = BTreeMap::new();
    for network in view.networks() {
        for (number, owner) in &network.blocks {
            if let (Some(node), Some(block)) = (owner.node(), network.block(*number)) {
                blocks.entry(node).or_default().insert(block);
            }
        }
    }
    blocks
}

/// Returns what other nodes need for their tunnels to a node. A node that has not reported a key yet
/// is included, so that the others know that they have not reached it.
pub(super) fn tunnel(view: &View, node: &Node) -> Option<PeerTunnel> {
    view.cluster()?.overlay.as_ref().and(node.description.registry)?;
    let report = node.network.tunnel.clone().unwrap_or_default();
    Some(PeerTunnel {
        hostname: node.description.hostname.clone(),
        keys: report.keys,
        addresses: report.addresses.into_iter().chain(node.nat_address()).collect(),
        is_relay: node.manager.is_some(),
        is_down: node.status.state == NodeState::Down,
    })
}
