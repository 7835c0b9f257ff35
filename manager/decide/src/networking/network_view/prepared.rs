//! A service's entry in network views. It is built once, and each node gets the part that it needs.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::num::NonZeroU16;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{
    EndpointGroups, EndpointView, NetworkAttachment, NetworkId, NodeId, ReplicaInfo, Route, RoutesView, Service, ServiceNetworkView,
    ServiceView, Task, ViewItem,
};

use super::fabric::node_is_ready;
use super::members::{Members, hold_unproven, hostname, network_name};
use super::{is_alive, is_starting, takes_traffic, targets};
use crate::networking::canary_share;
use crate::networking::endpoint_groups::{self, group_of_node};
use crate::queries::targets::Targets;

/// A service with its endpoints in all of its networks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PreparedService {
    /// The service with all of its endpoints.
    whole: SharedItems,
    /// The division of a large service.
    divided: Option<Divided>,
    /// Endpoints on nodes that are not ready, by node. They are hidden from other nodes as long as
    /// the service has an endpoint on a ready node.
    hidden: BTreeMap<NodeId, Vec<(NetworkId, EndpointView)>>,
}

/// The forms of an entry that many nodes share.
#[derive(Debug, Clone, PartialEq, Eq)]
struct SharedItems {
    /// The service with all of its networks, as most nodes get it.
    all: Arc<ViewItem>,
    /// The service with only its first network, for nodes that only forward ingress traffic.
    first: Arc<ViewItem>,
}

/// The entries for the nodes that support groups of endpoints.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Divided {
    count: NonZeroU16,
    whole: SharedItems,
    groups: Vec<SharedItems>,
}

/// The endpoints of a divided service that a node gets.
#[derive(Debug, Clone, Copy)]
pub(super) enum Portion {
    Whole,
    /// The group of the node with this number.
    Group(u16),
}

/// A task that receives traffic, and whether other nodes may send to it.
struct Candidate {
    node: NodeId,
    is_open: bool,
    endpoint: EndpointView,
}

impl PreparedService {
    pub(super) fn of(view: &View, service: &Service) -> Self {
        let members = Members::of(view, service);
        let is_stopped = service.spec.compose().is_some() && !view.tasks_of_service(service.id).any(|task| is_alive(task));
        let tasks = view.tasks_of_service(service.id).map(Arc::as_ref);
        let mut tasks = Vec::from_iter(tasks.filter(|task| takes_traffic(task) && !members.is_on_probation(view, task)));
        hold_unproven(view, service, &mut tasks);
        let Targets { ports, routes: list } = targets::select(view, service, &mut tasks);
        let mut candidates = candidates(view, service, &tasks);
        let (mut networks, mut hidden): (Vec<_>, BTreeMap<NodeId, Vec<_>>) = (Vec::new(), BTreeMap::new());
        let (count, mut spares) = (endpoint_groups::count(view, service), Vec::new());
        for network in service.spec.task.network_ids() {
            let all = candidates.remove(&network).unwrap_or_default();
            let has_open = all.iter().any(|candidate| candidate.is_open);
            let (shown, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|candidate| candidate.is_open || !has_open);
            others.into_iter().for_each(|other| hidden.entry(other.node).or_default().push((network, other.endpoint)));
            spares.extend(count.map(|count| {
                endpoint_groups::spares(
                    count,
                    endpoint_groups::MIN_SPARES,
                    shown.iter().map(|it| (it.node, it.endpoint.address)),
                    starting(view, service, network),
                )
            }));
            let part = in_network(view, service, network, shown.into_iter().map(|candidate| candidate.endpoint).collect());
            let (vip, containers) = (part.vip.filter(|_| !is_stopped), members.in_network(view, service, network));
            networks.push(ServiceNetworkView { vip, containers, ..part });
        }
        let (id, name) = (service.id, service.spec.name.clone());
        let (mode, affinity, routes) = (service.spec.endpoint.mode, service.spec.endpoint.affinity, routes(view, service, list));
        let service = ServiceView { id, name, mode, affinity, networks, ports, routes, groups: None };
        Self { divided: count.map(|count| Divided::of(&service, count, &spares)), whole: SharedItems::of(service), hidden }
    }

    pub(super) fn is_divided(&self) -> bool {
        self.divided.is_some()
    }

    /// Returns the part needed by a node that has tasks in the networks `local`, or `None` if the
    /// node does not need the service.
    pub(super) fn for_node(&self, node: NodeId, local: &BTreeSet<NetworkId>, portion: Portion) -> Option<Arc<ViewItem>> {
        let shared = match (&self.divided, portion) {
            (None, _) => &self.whole,
            (Some(divided), Portion::Whole) => &divided.whole,
            (Some(divided), Portion::Group(number)) => divided.groups.get(usize::from(group_of_node(divided.count, number)))?,
        };
        let ViewItem::Service(service) = &*shared.all else { return None };
        let is_published = !service.ports.is_empty() || service.routes.is_some();
        let needs = |place: usize, network: NetworkId| local.contains(&network) || (is_published && place == 0);
        let all = service.networks.iter().enumerate();
        let needed: Vec<&ServiceNetworkView> = all.filter(|(place, it)| needs(*place, it.network)).map(|(_, it)| it).collect();
        if needed.is_empty() {
            return None;
        }
        let own = self.hidden.get(&node);
        if own.is_none() && needed.len() == service.networks.len() {
            return Some(Arc::clone(&shared.all));
        }
        if own.is_none() && needed.len() == 1 && needed[0].network == service.networks[0].network {
            return Some(Arc::clone(&shared.first));
        }
        let mut networks: Vec<ServiceNetworkView> = needed.into_iter().cloned().collect();
        for network in &mut networks {
            let own = own.into_iter().flatten().filter(|(id, _)| *id == network.network);
            let sorted: BTreeSet<_> = own.map(|(_, endpoint)| endpoint).collect();
            network.endpoints.merge(sorted.into_iter().cloned().collect());
        }
        Some(Arc::new(ViewItem::Service(ServiceView { networks, ..service.clone() })))
    }
}

impl SharedItems {
    fn of(service: ServiceView) -> Self {
        let first = (service.networks.len() > 1).then(|| ServiceView { networks: vec![service.networks[0].clone()], ..service.clone() });
        let all = Arc::new(ViewItem::Service(service));
        Self { first: first.map_or_else(|| Arc::clone(&all), |first| Arc::new(ViewItem::Service(first))), all }
    }
}

impl Divided {
    /// `spares` has the spares of each group in each of the service's networks.
    fn of(service: &ServiceView, count: NonZeroU16, spares: &[Vec<BTreeSet<Ipv4Addr>>]) -> Self {
        let group = |own: u16| {
            let groups = EndpointGroups { count, own: Some(own) };
            let mut part = ServiceView { groups: Some(groups), ..service.clone() };
            for (network, spares) in part.networks.iter_mut().zip(spares) {
                network.endpoints.retain(|address| !groups.is_spare(address) || spares[usize::from(own)].contains(&address));
            }
            SharedItems::of(part)
        };
        let whole = SharedItems::of(ServiceView { groups: Some(EndpointGroups { count, own: None }), ..service.clone() });
        Self { count, whole, groups: (0..count.get()).map(group).collect() }
    }
}

fn starting(view: &View, service: &Service, network: NetworkId) -> impl Iterator<Item = (NodeId, Ipv4Addr)> {
    let tasks = view.tasks_of_service(service.id).filter(|task| is_starting(task));
    tasks.filter_map(move |task| Some((task.node?, task.addresses.iter().find(|has| has.network == network)?.address)))
}

fn routes(view: &View, service: &Service, list: Vec<Route>) -> Option<RoutesView> {
    let is_stopped = service.spec.mode.tasks() == Some(0) && !service.spec.starts_on_request();
    let may_sleep = service.spec.starts_on_request() || service.spec.task.container.sleep_after().is_some();
    let is_updating = crate::queries::replacements::is_updating(service);
    (!list.is_empty()).then(|| RoutesView { list, is_stopped, is_updating, may_sleep, canary: canary_share::share(view, service) })
}

/// Groups the tasks that receive traffic by network.
fn candidates(view: &View, service: &Service, tasks: &[&Task]) -> BTreeMap<NetworkId, Vec<Candidate>> {
    let mut candidates: BTreeMap<NetworkId, Vec<Candidate>> = BTreeMap::new();
    for task in tasks {
        let Some(node) = task.node else { continue };
        let hostname = hostname(view, service, task);
        let is_open = view.node(node).is_some_and(|node| node_is_ready(node));
        let replica = (!service.spec.routes.is_empty()).then(|| ReplicaInfo { node, revision: service.revision_of(task.spec_version) });
        for has in &task.addresses {
            let endpoint = EndpointView { address: has.address, hostname: hostname.clone().into(), replica: replica.map(Box::new) };
            candidates.entry(has.network).or_default().push(Candidate { node, is_open, endpoint });
        }
    }
    candidates
}

fn in_network(view: &View, service: &Service, network: NetworkId, mut endpoints: Vec<EndpointView>) -> ServiceNetworkView {
    endpoints.sort();
    let attachment = service.spec.task.networks.iter().find(|attachment| attachment.network == network);
    let mut aliases = attachment.map(|attachment: &NetworkAttachment| attachment.aliases.clone()).unwrap_or_default();
    aliases.extend(service.spec.swarm_name().filter(|name| !aliases.contains(name)));
    // A node cannot tell which hyphens in the name of a network stand for dots.
    let suffix = network_name(view, service, network);
    if suffix.contains('.') {
        aliases.extend(aliases.clone().into_iter().map(|alias| format!("{alias}.{suffix}")));
    }
    ServiceNetworkView {
        network,
        vip: service.endpoint.vips.get(&network).copied(),
        aliases,
        endpoints: endpoints.into(),
        containers: None,
    }
}
