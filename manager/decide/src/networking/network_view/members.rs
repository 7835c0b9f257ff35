//! The containers of a service from a Compose file, which have names from their start, and the rule
//! that picks one of two tasks while they share a slot.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::compose::dns_label;
use cluster_types::{ContainerNames, EndpointMode, MemberView, NetworkId, Service, Task, TaskId, Timestamp, Version};

use super::fabric::node_is_ready;
use super::{is_member, takes_traffic};
use crate::base::slots::SlotKey;
use crate::base::template::TemplateContext;
use crate::queries::unproven;

/// The maximum number of members that a view lists. The tasks of a larger service have names only
/// while they serve traffic.
const MAX_MEMBERS: usize = 64;

/// The tasks of a service that can be found by name. Empty for services that behave as in Swarm.
pub(super) struct Members<'v> {
    tasks: Vec<&'v Arc<Task>>,
    current: BTreeMap<SlotKey, TaskId>,
}

impl<'v> Members<'v> {
    pub(super) fn of(view: &'v View, service: &Service) -> Self {
        let mut tasks: Vec<&Arc<Task>> = match service.spec.compose().is_some() || service.spec.release_policy().is_some() {
            true => view.tasks_of_service(service.id).filter(|task| is_member(task)).collect(),
            false => Vec::new(),
        };
        // The last task of a slot becomes its current one. That is the oldest task that serves
        // traffic, or else the newest task. A task on a node that is not ready loses to any other.
        tasks.sort_by_key(|task| {
            let is_reachable = task.node.and_then(|node| view.node(node)).is_some_and(|node| node_is_ready(node));
            (is_reachable || !takes_traffic(task), takes_traffic(task).then_some(Reverse(seniority(task))), seniority(task))
        });
        let current = tasks.iter().map(|task| (SlotKey::of(task), task.id)).collect();
        Self { tasks, current }
    }

    /// Returns whether the old task of a task's slot keeps all traffic until it is told to stop, as in a probation or
    /// a move to another node.
    pub(super) fn is_on_probation(&self, view: &View, task: &Task) -> bool {
        let current = self.current.get(&SlotKey::of(task)).and_then(|id| view.task(*id));
        current.is_some_and(|current| seniority(current) < seniority(task) && takes_traffic(current))
            && view.spec_of(task).is_some_and(|spec| spec.release_policy().is_some())
    }

    /// Returns the members in one network.
    pub(super) fn in_network(&self, view: &View, service: &Service, network: NetworkId) -> Option<ContainerNames> {
        let options = service.spec.compose()?;
        let network_name = network_name(view, service, network);
        // A one-off container has the options of its service, but none of its aliases.
        let mut aliases = service.spec.task.networks.iter().flat_map(|attachment| &attachment.aliases);
        let fixed_name = aliases.any(|alias| alias.eq_ignore_ascii_case(&options.fixed_name)).then_some(&options.fixed_name);
        let member = |task: &&Arc<Task>| {
            let address = task.addresses.iter().find(|has| has.network == network)?.address;
            let container = (task.slot > 0).then(|| options.container_name(task.slot));
            let mut names: Vec<String> = container.into_iter().chain([hostname(view, service, task)]).collect();
            names.dedup();
            names.insert(0, format!("{}.{network_name}", fixed_name.unwrap_or(&names[0])));
            Some(MemberView { address, names, is_current: self.current.get(&SlotKey::of(task)) == Some(&task.id) })
        };
        let mut members: Vec<MemberView> = self.tasks.iter().filter(|_| self.tasks.len() <= MAX_MEMBERS).filter_map(member).collect();
        members.sort();
        let is_fixed = service.spec.task.networks.iter().any(|attachment| attachment.network == network && attachment.address.is_some());
        let is_direct = service.spec.mode.tasks() == Some(1) && (!is_fixed || service.spec.endpoint.mode == EndpointMode::Dnsrr);
        Some(ContainerNames { is_direct, members })
    }
}

/// Orders the tasks of a slot from old to new.
fn seniority(task: &Task) -> (Version, Timestamp, TaskId) {
    (task.spec_version, task.meta.created, task.id)
}

/// Removes the new tasks of an unproven update from those that take traffic, as long as an old one can take it. This
/// covers the tasks without a predecessor, such as the replicas that a deploy adds.
pub(super) fn hold_unproven(view: &View, service: &Service, tasks: &mut Vec<&Task>) {
    if unproven::holds_requests(service) || tasks.iter().any(|task| unproven::is_stand_in(view, service, task)) {
        tasks.retain(|task| !unproven::includes(view, service, task));
    }
}

/// Returns the name of a network as a service's Compose file spells it.
pub(super) fn network_name<'v>(view: &'v View, service: &'v Service, network: NetworkId) -> &'v str {
    let name = view.network(network).map_or("", |network| network.spec.name.as_str());
    let mut spellings = service.spec.compose().into_iter().flat_map(|options| &options.network_names);
    spellings.find(|spelling| dns_label(spelling) == name).map_or(name, String::as_str)
}

/// Returns the host name of a task's container.
pub(super) fn hostname(view: &View, service: &Service, task: &Task) -> String {
    let given = view.spec_of(task).and_then(|spec| {
        let node = task.node.and_then(|node| view.node(node)).map(|node| &**node);
        Some(TemplateContext { service: service.id, spec, task, node }.fill(spec.task.container.hostname.as_deref()?).into_owned())
    });
    given.unwrap_or_else(|| task.name(&service.spec.name))
}
