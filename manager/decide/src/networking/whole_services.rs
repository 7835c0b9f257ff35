//! Decides which nodes get all endpoints of a divided service.
//!
//! Groups share the traffic evenly only if their nodes send equally much. That is not so if, for example, a load
//! balancer sends everything to three nodes. The nodes therefore report their demand, and those that would overload
//! their group get the whole service. This state is only in the leader's memory.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::time::Duration;

use cluster_state::View;
use cluster_types::{Demand, Demands, EndpointGroups, NodeId, NodeState, Service, ServiceId, Timestamp};

use super::endpoint_groups::{self, group_of_node};

/// How long a node keeps a whole service after it last needed it. Sending it again is expensive.
const RETENTION: Duration = Duration::from_secs(600);
/// The highest tolerated ratio between the loads of two replicas.
const MAX_IMBALANCE: f64 = 1.1;

/// The nodes' demand, and the services that each of them gets whole.
#[derive(Debug, Default)]
pub struct WholeServices(BTreeMap<NodeId, BTreeMap<ServiceId, Usage>>);

#[derive(Debug, Clone, Copy, Default)]
struct Usage {
    demand: Demand,
    /// The end of the retention, if the node has the whole service.
    whole_until: Option<Timestamp>,
}

/// A node that sends traffic to a service.
#[derive(Debug, Clone, Copy)]
struct Sender {
    node: NodeId,
    group: u16,
    rate: u32,
    /// Whether the node gets the whole service regardless of the balance.
    is_whole: bool,
}

impl WholeServices {
    /// Returns whether no node uses a divided service.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the services of which a node gets all endpoints.
    #[must_use]
    pub fn of_node(&self, node: NodeId) -> BTreeSet<ServiceId> {
        self.0.get(&node).into_iter().flatten().filter(|(_, usage)| usage.whole_until.is_some()).map(|(service, _)| *service).collect()
    }

    /// Replaces a node's demand. With the first report of a session, the node keeps the services that it has whole.
    pub fn report(&mut self, view: &View, node: NodeId, demands: &Demands, is_first: bool, now: Timestamp) {
        let usages = self.0.entry(node).or_default();
        usages.values_mut().for_each(|usage| usage.demand = Demand::default());
        for (service, demand) in demands.iter().filter(|(service, _)| view.service(**service).is_some()) {
            let usage = usages.entry(*service).or_default();
            usage.demand = *demand;
            if demand.needs_all || is_first && demand.has_all {
                usage.whole_until = Some(now.plus(RETENTION));
            }
        }
        if usages.is_empty() {
            self.0.remove(&node);
        }
    }

    /// Lets a node keep a service that has just been divided, until its demand has been measured.
    pub fn keep(&mut self, node: NodeId, service: ServiceId, now: Timestamp) {
        self.0.entry(node).or_default().entry(service).or_default().whole_until = Some(now.plus(RETENTION));
    }

    /// Ends the retentions that have expired, and restores the balance. Returns the nodes that gain a whole service.
    pub fn rebalance(&mut self, view: &View, now: Timestamp) -> BTreeSet<NodeId> {
        self.0.retain(|node, _| view.node(*node).is_some_and(|node| node.status.state != NodeState::Down));
        let services: BTreeSet<ServiceId> = self.0.values().flat_map(BTreeMap::keys).copied().collect();
        let mut gaining = BTreeSet::new();
        for id in services {
            let needed = view.service(id).and_then(|service| self.overloading_nodes(view, service, now)).unwrap_or_default();
            for (node, usage) in self.0.iter_mut().filter_map(|(node, usages)| Some((*node, usages.get_mut(&id)?))) {
                if usage.demand.needs_all || needed.contains(&node) {
                    gaining.extend(usage.whole_until.replace(now.plus(RETENTION)).is_none().then_some(node));
                }
                usage.whole_until.take_if(|until| *until <= now);
            }
        }
        for usages in self.0.values_mut() {
            usages.retain(|id, usage| view.service(*id).is_some() && (usage.whole_until.is_some() || usage.demand.rate > 0));
        }
        self.0.retain(|_, usages| !usages.is_empty());
        gaining
    }

    fn overloading_nodes(&self, view: &View, service: &Service, now: Timestamp) -> Option<BTreeSet<NodeId>> {
        let count = endpoint_groups::count(view, service)?;
        let sender = |(node, usages): (&NodeId, &BTreeMap<ServiceId, Usage>)| {
            let (usage, group) = (usages.get(&service.id)?, group_of_node(count, view.node(*node)?.number?));
            Some(Sender { node: *node, group, rate: usage.demand.rate, is_whole: usage.whole_until.is_some_and(|until| until > now) })
        };
        Some(balance(self.0.iter().filter_map(sender).collect(), &group_sizes(view, service, count)))
    }
}

fn group_sizes(view: &View, service: &Service, count: NonZeroU16) -> Vec<u32> {
    let mut sizes = vec![0; count.get().into()];
    let serving = view.tasks_of_service(service.id).filter(|task| task.should_run() && task.status.is_serving());
    for has in serving.filter_map(|task| task.addresses.first()) {
        sizes[usize::from(EndpointGroups::group_of(count, has.address))] += 1;
    }
    sizes
}

/// Takes the busiest node out of the busiest group until all replicas have about the same load, and returns those nodes.
fn balance(mut senders: Vec<Sender>, sizes: &[u32]) -> BTreeSet<NodeId> {
    let replicas = f64::from(sizes.iter().sum::<u32>().max(1));
    senders.sort_by_key(|sender| (sender.rate, sender.node));
    let (mut members, mut loads, mut shared) = (vec![Vec::new(); sizes.len()], vec![0.0; sizes.len()], 0.0);
    for sender in senders.into_iter().filter(|sender| sender.rate > 0) {
        if sender.is_whole {
            shared += f64::from(sender.rate);
        } else {
            loads[usize::from(sender.group)] += f64::from(sender.rate);
            members[usize::from(sender.group)].push(sender);
        }
    }
    let mut taken = BTreeSet::new();
    loop {
        // The nodes of an empty group send to their spares, which is never even.
        let load = |group: usize| loads[group] / f64::from(sizes[group]) + shared / replicas;
        let lowest = (0..sizes.len()).filter(|group| sizes[*group] > 0).map(load).fold(f64::MAX / 2.0, f64::min);
        let busiest = (0..sizes.len()).filter(|group| !members[*group].is_empty()).max_by(|a, b| load(*a).total_cmp(&load(*b)));
        let Some(group) = busiest.filter(|group| load(*group) > lowest * MAX_IMBALANCE) else { return taken };
        let Some(sender) = members[group].pop() else { return taken };
        loads[group] -= f64::from(sender.rate);
        shared += f64::from(sender.rate);
        taken.insert(sender.node);
    }
}
