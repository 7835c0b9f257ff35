//! Tells a user what a change of `x-standby` needs and costs.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::View;
use cluster_types::bytes::format_bytes;
use cluster_types::{NodeId, NodeState, ServiceSpec};

use crate::base::constraint::is_eligible;
use crate::queries::file_copies;
use crate::queries::standbys::set_of;
use crate::queries::volumes::{hostname, node_of};

/// Returns the volumes for which a service asks for a standby for the first time.
fn new_volumes<'s>(view: &View, spec: &'s ServiceSpec) -> Vec<&'s String> {
    let known = view.service_by_name(&spec.name).map(|service| &service.spec.settings.standbys);
    let has_set = |name: &str| view.volumes_named(name).any(|named| set_of(view, named.id).is_some());
    spec.settings.standbys.keys().filter(|name| known.is_none_or(|known| !known.contains_key(*name)) && !has_set(name)).collect()
}

fn home(view: &View, name: &str) -> Option<NodeId> {
    view.volumes_named(name).find_map(|named| node_of(named))
}

fn candidates<'v>(view: &'v View, spec: &'v ServiceSpec) -> impl Iterator<Item = NodeId> + 'v {
    let ready = view.nodes().filter(|node| node.status.state == NodeState::Ready && node.is_schedulable());
    ready.filter(|node| is_eligible(node, &spec.task.placement)).map(|node| node.id)
}

/// Returns the nodes that may have to store a new standby volume of these services, each with the volumes that it has.
#[must_use]
pub fn hosts_to_check(view: &View, specs: &[&ServiceSpec]) -> BTreeMap<NodeId, Vec<String>> {
    let mut hosts = BTreeMap::<_, Vec<_>>::new();
    for (spec, name) in specs.iter().flat_map(|spec| new_volumes(view, spec).into_iter().map(move |name| (spec, name))) {
        candidates(view, spec).for_each(|node| _ = hosts.entry(node).or_default());
        home(view, name).into_iter().for_each(|node| hosts.entry(node).or_default().push(name.clone()));
    }
    hosts
}

/// Returns the warnings of a plan. `unfit` has the reasons why nodes cannot store such volumes.
///
/// # Errors
/// Describes a volume that cannot have a standby.
pub fn describe_plan(
    view: &View,
    specs: &[&ServiceSpec],
    unfit: &BTreeMap<NodeId, String>,
    sizes: &BTreeMap<String, u64>,
) -> Result<Vec<String>, String> {
    let (mut warnings, mut seen) = (Vec::new(), BTreeSet::new());
    for spec in specs {
        for name in new_volumes(view, spec).into_iter().filter(|name| seen.insert(*name)) {
            check_hosts(view, spec, name, unfit).map_err(|why| format!("volume {name} cannot have a standby: {why}"))?;
            warnings.push(describe_cost(name, home(view, name).is_some(), sizes.get(name).copied()));
            warnings.extend(describe_risks(view, spec, name));
        }
        let known = view.service_by_name(&spec.name).into_iter().flat_map(|service| service.spec.settings.standbys.keys());
        let is_dropped =
            |name: &&String| spec.task.container.volumes().any(|it| it.name == **name) && !spec.settings.standbys.contains_key(*name);
        for name in known.filter(is_dropped).filter(|name| seen.insert(*name)) {
            warnings.push(format!("volume {name} loses its standby, and is converted back with one stop of its tasks"));
        }
    }
    Ok(warnings)
}

fn check_hosts(view: &View, spec: &ServiceSpec, name: &str, unfit: &BTreeMap<NodeId, String>) -> Result<(), String> {
    if view.volumes_named(name).filter_map(|named| named.content.volume()).any(|volume| volume.each_node || !volume.options.is_empty()) {
        return Err("it has driver options, or a separate copy on each node".to_owned());
    }
    let reason = |node: NodeId| Some(format!("{}: {}", hostname(view, node), unfit.get(&node)?));
    let (own, mut others) = (home(view, name), Vec::from_iter(candidates(view, spec)));
    others.retain(|node| Some(*node) != own);
    let found = match own {
        Some(own) => reason(own).or_else(|| others.iter().map(|node| reason(*node)).collect::<Option<Vec<_>>>()?.pop()),
        None => others.iter().find_map(|node| reason(*node)).map(|why| format!("{why}; or exclude that host with a placement constraint")),
    };
    found.map_or(Ok(()), Err)
}

fn describe_cost(name: &str, exists: bool, size: Option<u64>) -> String {
    let size = size.map_or_else(|| "the size of the data".to_owned(), format_bytes);
    let conversion = if exists { " It is converted with one stop of its tasks, and needs that space twice until then." } else { "" };
    format!(
        "volume {name} gets a standby. It needs {size} and about 3 GiB more on each of two hosts, and a database that waits for its \
         commits can be half as fast on it.{conversion}"
    )
}

fn describe_risks(view: &View, spec: &ServiceSpec, name: &str) -> Vec<String> {
    let alone =
        (candidates(view, spec).count() < 2).then(|| format!("volume {name} has no standby until a second node can run {}", spec.name));
    let managers = view.nodes().filter(|node| node.is_manager()).count();
    let may_use_manager = candidates(view, spec).any(|node| view.node(node).is_some_and(|node| node.is_manager()));
    let leaderless = (managers < 3 && may_use_manager).then(|| format!("the standby of volume {name} cannot take over from a host that is a manager, because a takeover needs a leader; use three managers"));
    let file = file_copies::writable(spec).next().map(|_| {
        format!(
            "the standby of volume {name} cannot take over once {} changes a single file that it mounts; mount such files \
             read-only, or put them in a volume",
            spec.name
        )
    });
    alone.or(leaderless).into_iter().chain(file).collect()
}
