//! Suggests how to make an unschedulable task fit, with the smallest change to a single node.
//!
//! Only the nodes that fail the fewest filters are considered. If a node fails several filters, its
//! suggestion combines all the fixes.

use std::collections::{BTreeMap, BTreeSet};

use cluster_types::constraint::ConstraintKey;
use cluster_types::host_use::untying_command;
use cluster_types::{Constraint, Placement, Platform, Protocol};

use super::filters::{Bytes, Cpus, FilterFailure, TaskRequirements};
use super::node_set::NodeCapacity;
use super::volumes::{Storage, VolumeAffinity};

/// The maximum number of nodes that one suggestion names.
const MAX_LISTED_NODES: usize = 5;
/// The maximum number of suggestions for nodes that fail several filters.
const MAX_COMBINED_SUGGESTIONS: usize = 3;

/// One change to a node. Identical changes are suggested once for all their nodes, and only the
/// smallest amount of each resource is shown.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Fix {
    Active,
    Reconnect,
    Label { equal: bool, label: String, value: String },
    Free { kind: ResourceKind, missing: u64, needs: u64 },
    Port(u16, Protocol),
    Limit(u64),
    Larger { kind: ResourceKind, needs: u64 },
    Other(String),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum ResourceKind {
    Cpus,
    Memory,
    Generic(String),
}

/// Returns the suggestions, given the rejected nodes and all their filter failures.
pub(super) fn suggest(demand: &TaskRequirements, is_empty: bool, refused: &[(&NodeCapacity, Vec<FilterFailure>)]) -> Vec<String> {
    if is_empty {
        return vec!["add a node to the cluster".to_owned()];
    }
    // Skip nodes that lack one of the task's volumes, because no change to the node would bring the
    // data there.
    let torn = |refusals: &[FilterFailure]| {
        refusals.iter().any(|refusal| matches!(refusal, FilterFailure::Volume { .. } | FilterFailure::HostPath { .. }))
    };
    let refused: Vec<_> = refused.iter().filter(|(_, refusals)| !torn(refusals)).collect();
    if let Some(tie) = demand.ties.iter().find(|tie| tie.nodes.is_empty()) {
        return vec![format!("wait for volume {} to finish moving", tie.volume)];
    }
    if let Some(tie) = demand.ties.iter().find(|tie| tie.storage == Storage::Standalone && refused.is_empty()) {
        return vec![format!("start with an empty volume on another node: `cluster volume create --node NODE {}`", tie.volume)];
    }
    if let Some(VolumeAffinity { volume, storage: Storage::HostPath(service), .. }) = demand.ties.last().filter(|_| refused.is_empty()) {
        return vec![format!("scale it to 0, copy {volume} to another host, run `{}`, and scale it up", untying_command(service))];
    }
    let are_apart = demand.ties.iter().any(|one| demand.ties.iter().any(|other| one.nodes.iter().all(|node| !other.nodes.contains(node))));
    if refused.is_empty() && are_apart {
        return vec!["bring its volumes to one node with `cluster volume move`".to_owned()];
    }
    if let (true, Some(tie)) = (refused.is_empty(), demand.ties.first()) {
        return vec![format!("restore the data from a backup with `cluster volume restore {}`", tie.volume)];
    }
    let fewest = refused.iter().map(|(_, refusals)| refusals.len()).min().unwrap_or(0);
    let near = refused.iter().filter(|(_, refusals)| refusals.len() == fewest);
    if fewest > 1 {
        return near.take(MAX_COMBINED_SUGGESTIONS).map(|(room, refusals)| combined_suggestion(demand, room, refusals)).collect();
    }
    let mut fixes: BTreeMap<Fix, Vec<String>> = BTreeMap::new();
    for (room, refusals) in near {
        for refusal in refusals {
            fixes.entry(fix(demand, room, refusal)).or_default().push(room.name());
        }
    }
    let mut amounts = BTreeSet::new();
    // The fixes are sorted by amount, so the first of each kind is the smallest.
    fixes.retain(|fix, _| match fix {
        Fix::Free { kind, .. } => amounts.insert(kind.clone()),
        Fix::Active | Fix::Reconnect | Fix::Label { .. } | Fix::Port(..) | Fix::Limit(_) | Fix::Larger { .. } | Fix::Other(_) => true,
    });
    fixes.iter().map(|(fix, nodes)| fix.describe(&one_of(nodes))).collect()
}

fn combined_suggestion(demand: &TaskRequirements, room: &NodeCapacity, refusals: &[FilterFailure]) -> String {
    let name = room.name();
    let fixes: Vec<String> = refusals.iter().map(|refusal| fix(demand, room, refusal).describe(&name)).collect();
    fixes.join(", and ")
}

fn one_of(nodes: &[String]) -> String {
    match nodes {
        [node] => node.clone(),
        nodes if nodes.len() <= MAX_LISTED_NODES => format!("one of: {}", nodes.join(", ")),
        nodes => format!("one of: {} and {} more", nodes[..MAX_LISTED_NODES].join(", "), nodes.len() - MAX_LISTED_NODES),
    }
}

fn fix(demand: &TaskRequirements, room: &NodeCapacity, refusal: &FilterFailure) -> Fix {
    let has = room.node.description.capacity;
    match refusal {
        FilterFailure::NotReady(_) => Fix::Reconnect,
        FilterFailure::Unavailable(_) => Fix::Active,
        FilterFailure::Cpus { needs, free, .. } => amount(ResourceKind::Cpus, *needs, *free, has.nano_cpus),
        FilterFailure::Memory { needs, free, .. } => amount(ResourceKind::Memory, *needs, *free, has.memory),
        FilterFailure::Generic { kind, needs, free } => {
            let has = NodeCapacity::empty(room.node.clone()).free_generic(kind);
            amount(ResourceKind::Generic(kind.clone()), *needs, *free, has)
        }
        FilterFailure::Constraint(Constraint { key: ConstraintKey::Label(label), equal, value }) => {
            Fix::Label { equal: *equal, label: label.clone(), value: value.clone() }
        }
        FilterFailure::Constraint(constraint) => Fix::Other(format!("add a node that satisfies {constraint}")),
        FilterFailure::Platform(_) => Fix::Other(format!("add a node with the platform {}", platforms(&demand.placement))),
        FilterFailure::Port(port, protocol) => Fix::Port(*port, *protocol),
        FilterFailure::StandalonePort(_, _, container) => Fix::Other(format!("run `docker stop {container}` on {}", room.name())),
        FilterFailure::MaxReplicas(most) => Fix::Limit(*most),
        FilterFailure::HostPath { path, place } => Fix::Other(format!("copy {path} from {place}")),
        FilterFailure::Volume { volume, place } => Fix::Other(format!("move volume {volume}, which is on {place}")),
        FilterFailure::Address(reason) => Fix::Other(format!("free an address: {reason}")),
    }
}

/// Returns the fix for a resource shortage: a larger node if the request exceeds the node's
/// capacity, or else freeing the difference.
fn amount(kind: ResourceKind, needs: u64, free: u64, has: u64) -> Fix {
    if needs > has { Fix::Larger { kind, needs } } else { Fix::Free { kind, missing: needs - free, needs } }
}

fn platforms(placement: &Placement) -> String {
    let names = |platforms: &[Platform]| {
        let names: Vec<String> = platforms.iter().map(|platform| format!("{}/{}", platform.os, platform.arch)).collect();
        names.join(" or ")
    };
    match (names(&placement.platforms), names(&placement.image_platforms)) {
        (allowed, image) if image.is_empty() => allowed,
        (allowed, image) if allowed.is_empty() => format!("{image}, for which the image is built"),
        (allowed, image) => format!("{allowed}; the image is built for {image}"),
    }
}

impl Fix {
    fn describe(&self, on: &str) -> String {
        match self {
            Self::Active => format!("set availability to active on {on}"),
            Self::Reconnect => format!("reconnect {on}"),
            Self::Label { equal: true, label, value } => format!("add the label {label}={value} to {on}"),
            Self::Label { equal: false, label, value } => format!("remove or change the label {label}={value} on {on}"),
            Self::Free { kind, missing, needs } => {
                format!("the task needs {}: free up {} more on {on}", kind.amount(*needs), kind.number(*missing))
            }
            Self::Port(port, protocol) => format!("free port {port}/{} on {on}", protocol.as_str()),
            Self::Limit(most) => {
                format!("raise the max replicas per node above {most}, or add a node")
            }
            Self::Larger { kind, needs } => format!("add a node with {}", kind.amount(*needs)),
            Self::Other(text) => text.clone(),
        }
    }
}

impl ResourceKind {
    fn number(&self, amount: u64) -> String {
        match self {
            Self::Cpus => Cpus(amount).to_string(),
            Self::Memory => Bytes(amount).to_string(),
            Self::Generic(_) => amount.to_string(),
        }
    }

    fn amount(&self, amount: u64) -> String {
        let noun = match self {
            Self::Cpus => "CPUs",
            Self::Memory => "of memory",
            Self::Generic(kind) => kind,
        };
        format!("{} {noun}", self.number(amount))
    }
}
