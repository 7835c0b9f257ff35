//! Tests of network views: examples of single rules, and a watcher that checks all views throughout
//! random cluster histories. The watcher acts as the dispatcher: it updates one fabric and sends
//! differences only to affected nodes.

use std::collections::BTreeMap;

use cluster_state::View;
use cluster_types::*;

use super::*;
use crate::testbed::{Testbed, attachment, ingress_port, node_id, service_id, spec};

/// The nodes and the views sent to them.
pub(crate) struct Watcher {
    fabric: Fabric,
    views: BTreeMap<NodeId, ViewItems>,
    seen: usize,
}

impl Watcher {
    pub(crate) fn new(bed: &Testbed) -> Self {
        let view = bed.view();
        let views = view.nodes().map(|node| (node.id, build(&view, node.id))).collect();
        Self { fabric: Fabric::of(&view), views, seen: bed.events.len() }
    }

    /// Applies the events since the last call and checks every view.
    pub(crate) fn poll(&mut self, bed: &Testbed) {
        self.follow(bed);
        let view = bed.view();
        view.nodes().for_each(|node| check(&view, node, &self.views[&node.id]));
    }

    /// Applies the events since the last call, and checks only that each node has been sent its current view.
    pub(crate) fn follow(&mut self, bed: &Testbed) {
        let view = bed.view();
        let events = &bed.events[self.seen..];
        self.seen = bed.events.len();
        self.fabric.apply_events(&view, events);
        let concerned = affected_nodes(events, &view);
        self.views.retain(|node, _| view.node(*node).is_some());
        for node in view.nodes() {
            let new = build(&view, node.id);
            assert_eq!(self.fabric.node_view(&view, node.id), new, "the fabric is out of date after {events:?}");
            let sent = self.views.entry(node.id).or_default();
            if concerned.includes(node.id) {
                SyncUpdate::between(sent, &new).apply(sent);
            }
            assert_eq!(*sent, new, "node {} is affected by one of {events:?}", node.id);
        }
    }
}

/// Checks a view against a naive implementation of the rules.
fn check(view: &View, node: &Node, items: &ViewItems) {
    if node.number.is_none() {
        return assert!(items.is_empty());
    }
    let local = |network: NetworkId| {
        view.tasks_on_node(node.id).any(|task| task.holds_resources() && task.addresses.iter().any(|has| has.network == network))
    };
    let keys = |pick: fn(&ViewKey) -> bool| items.keys().copied().filter(pick).collect::<Vec<_>>();
    let networks = view.networks().map(|network| network.id).filter(|network| local(*network)).map(ViewKey::Network);
    assert_eq!(keys(|key| matches!(key, ViewKey::Network(_))), networks.collect::<Vec<_>>());
    let peers = view.nodes().filter(|peer| peer.id != node.id && peer.number.is_some()).map(|peer| ViewKey::Peer(peer.id));
    assert_eq!(keys(|key| matches!(key, ViewKey::Peer(_))), peers.collect::<Vec<_>>());
    for service in view.services() {
        let ids: Vec<NetworkId> = service.spec.task.network_ids().collect();
        let shown: Vec<NetworkId> =
            ids.iter().copied().filter(|id| local(*id) || (!service.endpoint.ports.is_empty() && ids[0] == *id)).collect();
        let found: Vec<&ServiceNetworkView> = match items.get(&ViewKey::Service(service.id)).map(|item| &**item) {
            Some(ViewItem::Service(found)) => found.networks.iter().collect(),
            _ => Vec::new(),
        };
        assert_eq!(found.iter().map(|it| it.network).collect::<Vec<_>>(), shown);
        for network in found {
            let is_alive = |task: &std::sync::Arc<Task>| task.should_run() && !task.status.state.is_terminal();
            let has_vip = service.spec.compose().is_none() || view.tasks_of_service(service.id).any(is_alive);
            assert_eq!(network.vip, service.endpoint.vips.get(&network.network).copied().filter(|_| has_vip));
            assert_eq!(addresses(network), expected_endpoints(view, node.id, service.id, network.network));
        }
    }
    let services = items.values().filter(|item| matches!(&***item, ViewItem::Service(it) if it.networks.is_empty()));
    assert_eq!(services.count(), 0);
}

fn addresses(network: &ServiceNetworkView) -> Vec<std::net::Ipv4Addr> {
    network.endpoints.iter().map(|endpoint| endpoint.address).collect()
}

/// Returns the addresses that a node may send traffic to.
fn expected_endpoints(view: &View, own: NodeId, service: ServiceId, network: NetworkId) -> Vec<std::net::Ipv4Addr> {
    let ready = |task: &Task| task.status.health.as_ref().is_none_or(|health| health.ready);
    let runs = |task: &Task| task.status.state == TaskState::Running && task.desired <= DesiredState::Running && ready(task);
    let tasks = view.tasks_of_service(service).filter(|task| runs(task));
    let all: Vec<_> = tasks.flat_map(|task| task.addresses.iter().map(|has| (task.node.unwrap(), *has))).collect();
    let all: Vec<_> = all.into_iter().filter(|(_, has)| has.network == network).collect();
    let is_ready = |node: NodeId| view.node(node).is_some_and(|node| node.status.state == NodeState::Ready);
    let any_ready = all.iter().any(|(node, _)| is_ready(*node));
    let mut shown: Vec<_> =
        all.into_iter().filter(|(node, _)| is_ready(*node) || !any_ready || *node == own).map(|(_, has)| has.address).collect();
    shown.sort_unstable();
    shown
}

fn service_on(bed: &Testbed, node: u128, service: u128) -> Option<ServiceView> {
    match &**build(&bed.view(), node_id(node)).get(&ViewKey::Service(service_id(service)))? {
        ViewItem::Service(service) => Some(service.clone()),
        other => panic!("{other:?}"),
    }
}

fn endpoints(bed: &Testbed, node: u128, service: u128) -> Vec<String> {
    let service = service_on(bed, node, service).unwrap();
    let mut names: Vec<_> = service.networks[0].endpoints.iter().map(|endpoint| endpoint.hostname.to_string()).collect();
    names.sort();
    names
}

#[test]
fn a_node_view_contains_the_node_its_peers_and_its_local_networks() {
    let mut bed = Testbed::new(3);
    let net = bed.create_network(1, "10.1.0.0/24");
    let mut web = spec("web", 1);
    web.task.networks = vec![NetworkAttachment { network: net, aliases: vec!["www".to_owned()], address: None }];
    web.task.container.hostname = Some("frontend".to_owned());
    bed.create(1, web);
    bed.settle();
    let view = bed.view();
    let items = build(&view, node_id(1));
    let own = LocalNodeView { node: node_id(1), number: 1, pool: NetworkPool::large(), ipv6: false, is_relay: false, overlay: None };
    assert_eq!(*items[&ViewKey::Own], ViewItem::Own(own));
    let ViewItem::Peer(peer) = &*items[&ViewKey::Peer(node_id(2))] else { panic!("{items:?}") };
    assert_eq!((peer.number, peer.underlay.unwrap().to_string().as_str(), peer.blocks.len()), (2, "192.168.0.2", 0));
    assert!(items.contains_key(&ViewKey::Network(net)) && !items.contains_key(&ViewKey::Network(DEFAULT_NETWORK)));
    let service = service_on(&bed, 1, 1).unwrap();
    assert_eq!((service.networks[0].aliases.as_slice(), service.networks[0].vip.is_some()), (&["www".to_owned()][..], true));
    assert_eq!(endpoints(&bed, 1, 1), ["frontend"]);
    assert_eq!(service_on(&bed, 2, 1), None, "node 2 has no task in the network");
    let ViewItem::Peer(peer) = &*build(&view, node_id(2))[&ViewKey::Peer(node_id(1))] else { panic!() };
    assert_eq!(peer.blocks.len(), 1);
}

#[test]
fn a_service_with_a_published_port_is_visible_to_all_nodes_on_its_first_network() {
    let mut bed = Testbed::new(2);
    let (first, second) = (bed.create_network(1, "10.1.0.0/24"), bed.create_network(2, "10.2.0.0/24"));
    let mut web = spec("web", 1);
    web.task.networks = vec![attachment(first), attachment(second)];
    web.ports = vec![ingress_port(80)];
    bed.create(1, web);
    bed.settle();
    let (here, there) = (service_on(&bed, 1, 1).unwrap(), service_on(&bed, 2, 1).unwrap());
    assert_eq!((here.networks.len(), here.ports.len()), (2, 1));
    assert_eq!((there.networks.as_slice(), there.ports), (&here.networks[..1], here.ports));
    assert!(!build(&bed.view(), node_id(2)).contains_key(&ViewKey::Network(first)));
}

#[test]
fn draining_tasks_get_no_traffic_and_tasks_on_disconnected_nodes_are_a_last_resort() {
    let mut bed = Testbed::new(3);
    let web = bed.create(1, spec("web", 3));
    bed.settle();
    assert_eq!(endpoints(&bed, 1, 1), ["web.1", "web.2", "web.3"]);
    let draining = bed.wanted(web).iter().find(|task| task.node == Some(node_id(1))).unwrap().clone();
    bed.apply(vec![Change::Task(draining.id, TaskStep::Desire(DesiredState::Shutdown))]);
    assert_eq!(endpoints(&bed, 1, 1).len(), 2);
    bed.set_node(2, NodeState::Disconnected);
    assert_eq!((endpoints(&bed, 1, 1).len(), endpoints(&bed, 3, 1).len()), (1, 1));
    assert_eq!(endpoints(&bed, 2, 1).len(), 2, "the node can reach its own task");
    bed.set_node(3, NodeState::Disconnected);
    assert_eq!(endpoints(&bed, 1, 1).len(), 2, "a possibly unreachable endpoint is better than none");
}

#[test]
fn a_change_that_does_not_alter_routing_affects_no_nodes() {
    let mut bed = Testbed::new(3);
    let net = bed.create_network(1, "10.1.0.0/24");
    let mut local = spec("local", 2);
    local.task.networks = vec![attachment(net)];
    bed.create(1, local);
    bed.pass();
    let concerned = |bed: &Testbed, from: usize| affected_nodes(&bed.events[from..], &bed.view());
    let (before, both) = (bed.events.len(), AffectedNodes::Nodes([node_id(1), node_id(2)].into()));
    bed.agents();
    bed.agents();
    assert_eq!(concerned(&bed, before), AffectedNodes::none(), "preparing and ready");
    let before = bed.events.len();
    bed.agents();
    assert_eq!(concerned(&bed, before), both, "running");
    let before = bed.events.len();
    bed.update(service_id(1), |spec| spec.mode = ServiceMode::Replicated { replicas: 3 });
    bed.update_node(3, |node| drop(node.labels.insert("a".to_owned(), "b".to_owned())));
    assert_eq!(concerned(&bed, before), AffectedNodes::none(), "specs");
    let before = bed.events.len();
    bed.update(service_id(1), |spec| spec.ports.push(ingress_port(80)));
    bed.pass();
    assert_eq!(concerned(&bed, before), AffectedNodes::All, "a port on every host");
}

fn compose_service(network: NetworkId) -> ServiceSpec {
    let mut service = spec("shop-seed", 1);
    service.task.networks = vec![attachment(network)];
    service.task.restart.condition = RestartCondition::None;
    service.task.container.compose = Some(Box::new(ComposeOptions { container_prefix: "shop-seed".to_owned(), ..Default::default() }));
    service
}

#[test]
fn a_compose_service_has_a_virtual_ip_only_while_a_task_runs_or_is_going_to() {
    let mut bed = Testbed::new(1);
    let network = bed.create_network(1, "10.1.0.0/24");
    let mut neighbor = spec("neighbor", 1);
    neighbor.task.networks = vec![attachment(network)];
    bed.create(2, neighbor);
    let seed = bed.create(1, compose_service(network));
    let mut watcher = Watcher::new(&bed);
    let mut settled = |bed: &mut Testbed| {
        bed.settle_checked(|bed| watcher.poll(bed));
        let part = service_on(bed, 1, 1).unwrap().networks.remove(0);
        (part.vip.is_some(), part.members().len())
    };
    assert_eq!(settled(&mut bed), (true, 1));
    bed.end(bed.wanted(seed)[0].id, TaskState::Complete);
    assert_eq!(settled(&mut bed), (false, 0), "completed");
    bed.update(seed, |spec| spec.mode = ServiceMode::Replicated { replicas: 0 });
    assert_eq!(settled(&mut bed), (false, 0), "stopped");
    bed.update(seed, |spec| (spec.mode, spec.task.reservation.memory) = (ServiceMode::Replicated { replicas: 1 }, 1 << 60));
    assert_eq!(settled(&mut bed), (true, 0), "pending");
}

#[test]
fn containers_and_networks_are_spelled_as_in_the_compose_file() {
    let mut bed = Testbed::new(1);
    let mut service = compose_service(bed.create_network(1, "10.1.0.0/24"));
    let options = service.task.container.compose.as_mut().unwrap();
    (options.fixed_name, options.network_names) = ("My_Seed".to_owned(), ["net.1".to_owned()].into());
    bed.create(1, ServiceSpec { name: "one-off".to_owned(), ..service.clone() });
    service.task.networks[0].aliases = vec!["my_seed".to_owned()];
    bed.create(2, service);
    bed.settle();
    let [one_off, named] = [1, 2].map(|service| service_on(&bed, 1, service).unwrap().networks.remove(0));
    assert_eq!([&one_off.members()[0].names[0], &named.members()[0].names[0]], ["shop-seed-1.net.1", "My_Seed.net.1"]);
    assert_eq!(named.aliases, ["my_seed", "my_seed.net.1"]);
}
