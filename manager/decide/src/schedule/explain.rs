//! Builds the one-line message that explains why a task is unschedulable. It lists the first few
//! nodes with their reasons and amounts, and counts the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use cluster_types::compose::upload::COPY_SUFFIX;
use cluster_types::host_use::untying_command;
use cluster_types::{Cause, limits};

use super::address::AddressErrors;
use super::filters::{FilterFailure, TaskRequirements};
use super::node_set::{NodeCapacity, NodeSet};
use super::service_stats::ServiceStats;
use super::volumes::Storage;
use cluster_types::Obstacle;

/// The number of nodes that are listed by name.
const MAX_LISTED_NODES: usize = 10;

/// The start of the message for such tasks, which counts toward its maximum length.
const NO_NODE: &str = "no suitable node: ";

/// Returns the message for tasks that no node can run.
pub(super) fn unschedulable_reason(fleet: &NodeSet, demand: &TaskRequirements, stats: &ServiceStats, lacks: &AddressErrors) -> Obstacle {
    if fleet.rooms.is_empty() {
        return no_node(BTreeMap::new(), "the cluster has no nodes".to_owned());
    }
    let lacks = |room: &NodeCapacity| lacks.get(&room.node.id).map(|lack| FilterFailure::Address(lack.to_string()));
    let refusal = |room: &NodeCapacity, count: u32| demand.first_failure(room, count).or_else(|| lacks(room));
    if let Some(obstacle) = volume_reason(fleet, demand, |place| refusal(&fleet.rooms[place], stats.tasks[place])) {
        return obstacle;
    }
    let refused = fleet.rooms.iter().zip(&stats.tasks).filter_map(|(room, count)| Some((room, refusal(room, *count)?)));
    let mut text = String::from(NO_NODE);
    let mut counts = BTreeMap::new();
    list(
        &mut text,
        refused.inspect(|(_, refusal)| refusal.filter().into_iter().for_each(|filter| *counts.entry(filter).or_default() += 1)),
    );
    no_node(counts, text.split_off(NO_NODE.len()))
}

fn no_node(counts: BTreeMap<cluster_types::NodeFilter, u64>, nodes: String) -> Obstacle {
    Obstacle { text: format!("{NO_NODE}{nodes}"), cause: Cause::NoNode { counts, nodes } }
}

/// Returns the message for a task whose volume binds it to one node, so that the other nodes are
/// irrelevant.
fn volume_reason(fleet: &NodeSet, demand: &TaskRequirements, refusal: impl Fn(usize) -> Option<FilterFailure>) -> Option<Obstacle> {
    // A host path keeps the task on its node even if the volumes could move.
    let tie = demand.ties.iter().min_by_key(|tie| (tie.nodes.len(), !matches!(tie.storage, Storage::HostPath(_))))?;
    let (volume, place) = (&tie.volume, &tie.place);
    if let Storage::HostPath(service) = &tie.storage {
        let location = match fleet.find(*tie.nodes.first()?) {
            Some(node) => format!("{place}, which {}", refusal(node)?),
            None => "a node that was removed".to_owned(),
        };
        let advice =
            format!("to run it on another host, scale it to 0, copy that path there, run `{}`, and scale it up", untying_command(service));
        return Some(Obstacle::new(Cause::Other, format!("its data in {volume} is on {location}; {advice}")));
    }
    let obstacle = |text: String| Some(Obstacle::new(Cause::Volume(volume.clone()), text));
    let node = match tie.nodes.as_slice() {
        [] => return obstacle(format!("volume {volume} is on {place}")),
        [node] => node,
        _ => return None,
    };
    obstacle(match fleet.find(*node).map(refusal) {
        Some(refusal) if tie.storage == Storage::Standalone => format!(
            "volume {volume} was created for standalone containers on {place}, which {}; to start with an empty volume on \
             another node, run `cluster volume create --node NODE {volume}`",
            refusal?
        ),
        Some(Some(refusal @ FilterFailure::NotReady(_))) => format!("volume {volume} is on {place}, which {refusal}"),
        Some(refusal) if volume.ends_with(COPY_SUFFIX) => format!(
            "volume {volume} is on {place}, which {}; to move it, stop the service, back the volume up, and run \
             `cluster volume restore --node NODE {volume}`",
            refusal?
        ),
        Some(refusal) => {
            // The volumes of a task can only move together.
            let together = demand.ties.iter().filter(|other| other.nodes == tie.nodes && !other.volume.ends_with(COPY_SUFFIX));
            let all = Vec::from_iter(BTreeSet::from_iter(together.map(|other| other.volume.as_str()))).join(" ");
            format!("volume {volume} is on {place}, which {}; to move it, run `cluster volume move {all} --to NODE`", refusal?)
        }
        None => {
            format!("volume {volume} is on a node that was removed; to bring it back from a backup, run `cluster volume restore {volume}`")
        }
    })
}

/// Appends the first nodes with their reasons, counts the rest, and truncates the text if it is too
/// long.
pub(super) fn list<'a>(text: &mut String, refused: impl Iterator<Item = (&'a NodeCapacity, FilterFailure)>) {
    let mut rest = BTreeMap::new();
    for (number, (room, refusal)) in refused.enumerate() {
        if number < MAX_LISTED_NODES {
            let comma = if number == 0 { "" } else { "; " };
            // Writing to a string cannot fail.
            let _ = write!(text, "{comma}{} {refusal}", room.name());
        } else {
            *rest.entry(refusal.kind()).or_insert(0_usize) += 1;
        }
    }
    count_rest(text, &rest);
    text.truncate(text.floor_char_boundary(limits::MAX_ERROR_BYTES));
}

fn count_rest(text: &mut String, rest: &BTreeMap<&'static str, usize>) {
    let total: usize = rest.values().sum();
    if total > 0 {
        let kinds: Vec<String> = rest.iter().map(|(kind, count)| format!("{kind}: {count}")).collect();
        let _ = write!(text, "; and {total} more ({})", kinds.join(", "));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testbed;
    use cluster_types::{NodeState, Reservation};
    use std::sync::Arc;

    fn fleet(count: u128) -> NodeSet {
        NodeSet::empty((1..=count).map(|number| Arc::new(testbed::node(number))))
    }

    #[test]
    fn each_node_is_named_with_its_reason() {
        let mut fleet = fleet(3);
        Arc::make_mut(&mut fleet.rooms[1].node).status.state = NodeState::Down;
        let demand = TaskRequirements { reservation: Reservation { nano_cpus: 9_000_000_000, memory: 0 }, ..TaskRequirements::default() };
        let text = unschedulable_reason(&fleet, &demand, &ServiceStats::none(&fleet), &AddressErrors::new()).text;
        assert_eq!(
            text,
            "no suitable node: node-1 has insufficient CPU (9 requested, 4 free); node-2 \
         is down; node-3 has insufficient CPU (9 requested, 4 free)"
        );
    }

    #[test]
    fn nodes_beyond_the_first_ten_are_summarized_as_a_count() {
        let demand = TaskRequirements { reservation: Reservation { nano_cpus: 0, memory: 1 << 60 }, ..TaskRequirements::default() };
        let fleet = fleet(1_000);
        let text = unschedulable_reason(&fleet, &demand, &ServiceStats::none(&fleet), &AddressErrors::new()).text;
        assert!(text.ends_with("; and 990 more (insufficient memory: 990)"), "{text}");
        assert!(text.len() < limits::MAX_ERROR_BYTES, "{text}");
    }

    #[test]
    fn a_long_reason_is_truncated() {
        let mut fleet = fleet(10);
        let mut placement = cluster_types::Placement::default();
        placement.constraints.push(format!("node.labels.zone=={}", "z".repeat(500)).parse().unwrap());
        Arc::make_mut(&mut fleet.rooms[0].node).description.hostname = "ü".repeat(64);
        let text = unschedulable_reason(
            &fleet,
            &TaskRequirements { placement, ..TaskRequirements::default() },
            &ServiceStats::none(&fleet),
            &AddressErrors::new(),
        )
        .text;
        assert!(text.len() > limits::MAX_ERROR_BYTES - 4 && text.len() <= limits::MAX_ERROR_BYTES, "{}", text.len());
    }

    #[test]
    fn an_empty_cluster_is_reported_as_having_no_nodes() {
        let fleet = fleet(0);
        assert_eq!(
            unschedulable_reason(&fleet, &TaskRequirements::default(), &ServiceStats::none(&fleet), &AddressErrors::new()).text,
            "no suitable node: the cluster has no nodes"
        );
    }
}
