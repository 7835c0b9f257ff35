//! Determines whose network views an event can change. Most events change none. The result may
//! include unaffected nodes, but never omits an affected node.

use std::collections::BTreeSet;

use cluster_state::View;
use cluster_types::{Event, Network, NetworkId, Node, NodeId, Object, Service, Task, bug};

use super::fabric::node_is_ready;
use super::{is_alive, is_attached, is_member, is_starting, lists_members, may_be_divided, routing, takes_traffic};
use crate::networking::endpoint_groups::wanted_count;

/// The nodes whose view may have changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AffectedNodes {
    /// The listed nodes, which may be none.
    Nodes(BTreeSet<NodeId>),
    /// All nodes.
    All,
}

impl AffectedNodes {
    /// Returns the empty set.
    #[must_use]
    pub fn none() -> Self {
        Self::Nodes(BTreeSet::new())
    }

    /// Returns whether the set includes a node.
    #[must_use]
    pub fn includes(&self, node: NodeId) -> bool {
        match self {
            Self::All => true,
            Self::Nodes(nodes) => nodes.contains(&node),
        }
    }
}

/// The nodes affected by one event. A network's members are represented by the network's ID, so
/// that they are looked up only once even if thousands of its tasks change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Audience {
    All,
    Node(NodeId),
    Members(NetworkId),
}

/// Returns the nodes whose views the events can change. `view` must include the events, and may
/// include later ones.
#[must_use]
pub fn affected_nodes(events: &[Event], view: &View) -> AffectedNodes {
    let (mut nodes, mut seen) = (BTreeSet::new(), BTreeSet::new());
    for who in events.iter().flat_map(|event| of_event(event, view)).filter(|who| seen.insert(*who)) {
        match who {
            Audience::All => return AffectedNodes::All,
            Audience::Node(node) => nodes.extend([node]),
            Audience::Members(network) => nodes.extend(members(view, network)),
        }
    }
    AffectedNodes::Nodes(nodes)
}

fn of_event(event: &Event, view: &View) -> Vec<Audience> {
    let after = event.after();
    let before = event.before.as_ref();
    match &event.object {
        Object::Named(_) if routing::is_changed_by(event) => vec![Audience::All],
        Object::Cluster(_) => vec![Audience::All],
        Object::Named(_) => Vec::new(),
        Object::Node(_) => of_node(view, before.and_then(Object::node), after.and_then(Object::node)),
        Object::Network(_) => of_network(before.and_then(Object::network), after.and_then(Object::network)),
        Object::Service(_) => of_service(before.and_then(Object::service), after.and_then(Object::service)),
        Object::Task(_) if bug!(ViewForgotten) => Vec::new(),
        Object::Task(_) => of_task(view, before.and_then(Object::task), after.and_then(Object::task)),
    }
}

/// Returns the nodes that a node change affects. A change to the peer entry affects all nodes,
/// because every view lists all peers. A change in readiness affects only the nodes that send
/// traffic to the node's tasks.
fn of_node(view: &View, before: Option<&Node>, after: Option<&Node>) -> Vec<Audience> {
    let peer = |node: &Node| (node.number, node.description.data_address, routing::is_off(node), super::peers::tunnel(view, node));
    if before.map(peer) != after.map(peer) {
        return vec![Audience::All];
    }
    let Some(id) = after.map(|node| node.id).filter(|_| before.is_some_and(node_is_ready) != after.is_some_and(node_is_ready)) else {
        return Vec::new();
    };
    view.tasks_on_node(id).filter(|task| takes_traffic(task)).flat_map(|task| senders(view, task)).collect()
}

/// Returns the nodes that a network change affects. A change to the nodes' blocks affects all
/// nodes, because every view lists the peers' blocks. A change to DNS names affects only the
/// network's members. A network's name and subnet never change.
fn of_network(before: Option<&Network>, after: Option<&Network>) -> Vec<Audience> {
    let of_nodes = |network: &Network| {
        let blocks = network.blocks.iter().filter(|(_, owner)| owner.node().is_some());
        blocks.map(|(number, owner)| (*number, *owner)).collect::<Vec<_>>()
    };
    if before.map(of_nodes).unwrap_or_default() != after.map(of_nodes).unwrap_or_default() {
        return vec![Audience::All];
    }
    let renamed = before.zip(after).filter(|(before, after)| before.names != after.names);
    renamed.into_iter().map(|(_, network)| Audience::Members(network.id)).collect()
}

fn of_service(before: Option<&Service>, after: Option<&Service>) -> Vec<Audience> {
    let is_same = before.zip(after).is_some_and(|(before, after)| has_same_view(before, after));
    if is_same {
        return Vec::new();
    }
    before.into_iter().chain(after).flat_map(viewers).collect()
}

/// Returns the nodes whose views contain a service.
fn viewers(service: &Service) -> Vec<Audience> {
    if service.is_exposed() { vec![Audience::All] } else { service.spec.task.network_ids().map(Audience::Members).collect() }
}

/// Returns whether two versions of a service appear the same in views.
fn has_same_view(before: &Service, after: &Service) -> bool {
    before.spec.endpoint == after.spec.endpoint
        && before.spec.task.network_ids().eq(after.spec.task.network_ids())
        && before.spec.task.networks == after.spec.task.networks
        && before.endpoint.vips == after.endpoint.vips
        && before.endpoint.ports == after.endpoint.ports
        && before.spec.ports == after.spec.ports
        && before.spec.routes == after.spec.routes
        && hold(before) == hold(after)
        && before.spec.release_policy().is_some() == after.spec.release_policy().is_some()
        && wanted_count(&before.spec) == wanted_count(&after.spec)
        && before.spec.compose() == after.spec.compose()
        && (after.spec.compose().is_none() || before.spec.mode == after.spec.mode)
        && (after.spec.routes.is_empty() || rollout_stage(before) == rollout_stage(after))
}

/// Returns the fields that determine which tasks an unproven update keeps from traffic.
fn hold(service: &Service) -> impl PartialEq + use<> {
    crate::queries::unproven::update(service)
        .map(|update| (update.base, update.target, service.spec_version, update.state, update.has_answered))
}

/// Returns the fields that determine the revision and canary data sent to routers.
fn rollout_stage(service: &Service) -> impl PartialEq + use<> {
    (service.spec_version, service.update.as_ref().map(|update| (update.state, update.promoted)))
}

/// Returns the nodes that a task change affects: the task's own node when the task attaches to or
/// detaches from its networks, and the nodes that send to it when it starts or stops receiving
/// traffic.
fn of_task(view: &View, before: Option<&Task>, after: Option<&Task>) -> Vec<Audience> {
    let changing = |is: fn(&Task) -> bool| before.into_iter().chain(after).filter(move |_| before.is_some_and(is) != after.is_some_and(is));
    let own = changing(is_attached).filter_map(|task| task.node).map(Audience::Node);
    let listed = changing(is_member).filter(|task| lists_members(view, task));
    let named = changing(is_alive).filter(|task| lists_members(view, task)).filter_map(|task| view.service(task.service));
    let spares = changing(is_starting).filter(|task| may_be_divided(view, task));
    let senders = changing(takes_traffic).chain(listed).chain(spares).flat_map(|task| senders(view, task));
    own.chain(senders).chain(named.flat_map(|service| viewers(service))).collect()
}

/// Returns the nodes that may send traffic to a task.
fn senders(view: &View, task: &Task) -> Vec<Audience> {
    match view.service(task.service) {
        None => Vec::new(),
        Some(service) if service.is_exposed() => vec![Audience::All],
        Some(_) => task.addresses.iter().map(|has| Audience::Members(has.network)).collect(),
    }
}

/// Returns the nodes that own blocks of a network, and so may have containers in it.
fn members(view: &View, network: NetworkId) -> Vec<NodeId> {
    view.network(network).map(|network| network.blocks.values().filter_map(|owner| owner.node()).collect()).unwrap_or_default()
}
