//! Detects specs that can never be fully scheduled: no node could run a task even when empty, or
//! all nodes together could not run the requested replicas. Unavailable nodes are included, because
//! they may return. Called by the control API.

use cluster_state::View;
use cluster_types::{Node, Reservation, ServiceMode, ServiceSpec};

use super::explain;
use super::filters::TaskRequirements;
use super::node_set::{NodeCapacity, NodeSet};

/// Returns why some or all tasks of a spec could not run even in an empty cluster. Returns `None`
/// if they could, or if a node has not reported its resources yet.
#[must_use]
pub fn never_fits(view: &View, spec: &ServiceSpec) -> Option<String> {
    let fleet = NodeSet::empty(view.nodes().cloned());
    if fleet.rooms.is_empty() || fleet.rooms.iter().any(|room| is_unknown(&room.node)) {
        return None;
    }
    let demand = TaskRequirements::of(spec);
    let able: Vec<&NodeCapacity> = fleet.rooms.iter().filter(|room| demand.permanent_failure(room).is_none()).collect();
    if able.is_empty() {
        let mut text = String::from("no node could run a task even if the cluster were empty: ");
        explain::list(&mut text, fleet.rooms.iter().filter_map(|room| Some((room, demand.permanent_failure(room)?))));
        return Some(text);
    }
    match spec.mode {
        ServiceMode::Replicated { replicas } => too_many(&demand, &able, replicas),
        ServiceMode::Global | ServiceMode::GlobalJob | ServiceMode::ReplicatedJob { .. } => None,
    }
}

fn is_unknown(node: &Node) -> bool {
    node.description.hostname.is_empty() && node.description.capacity == Reservation::default()
}

fn too_many(demand: &TaskRequirements, able: &[&NodeCapacity], replicas: u64) -> Option<String> {
    let most = able.iter().fold(0_u64, |sum, room| sum.saturating_add(demand.max_tasks(room)));
    if most >= replicas {
        return None;
    }
    let limit = demand.placement.max_per_node;
    let reasons = [
        (!demand.ports.is_empty()).then(|| "only one task per node can use a host port".to_owned()),
        (limit > 0).then(|| format!("the max replicas per node is {limit}")),
        reserves(demand).then(|| "the reserved resources limit the tasks per node".to_owned()),
    ];
    let reasons: Vec<String> = reasons.into_iter().flatten().collect();
    let nodes = if able.len() == 1 { "1 node is eligible".to_owned() } else { format!("{} nodes are eligible", able.len()) };
    Some(format!("only {most} of {replicas} replicas could run even if the cluster were empty: {nodes}; {}", reasons.join(", ")))
}

fn reserves(demand: &TaskRequirements) -> bool {
    demand.reservation != Reservation::default() || !demand.generic.is_empty()
}

#[cfg(test)]
mod tests {
    use cluster_types::{NodeState, ServiceMode};

    use super::*;
    use crate::testbed::{Testbed, host_port, spec};

    fn never(nodes: u128, replicas: u64, edit: impl FnOnce(&mut ServiceSpec)) -> Option<String> {
        let mut spec = spec("web", replicas);
        edit(&mut spec);
        never_fits(&Testbed::new(nodes).view(), &spec)
    }

    #[test]
    fn a_spec_that_fits_an_empty_cluster_is_not_rejected() {
        assert_eq!(never(2, 8, |spec| spec.task.reservation.nano_cpus = 1_000_000_000), None);
        assert_eq!(never(2, 2, |spec| spec.ports.push(host_port(80))), None);
        assert_eq!(never(2, 4, |spec| spec.task.placement.max_per_node = 2), None);
        let mut bed = Testbed::new(1);
        bed.set_node(1, NodeState::Down);
        assert_eq!(never_fits(&bed.view(), &spec("web", 1)), None, "it may come back");
    }

    #[test]
    fn requirements_that_no_node_meets_are_reported_with_amounts() {
        let text = never(2, 1, |spec| spec.task.reservation.nano_cpus = 9_000_000_000).unwrap();
        assert_eq!(
            text,
            "no node could run a task even if the cluster were empty: node-1 has insufficient CPU (9 \
         requested, 4 free); node-2 has insufficient CPU (9 requested, 4 free)"
        );
        let text = never(1, 1, |spec| spec.task.generic.extend([("gpu".to_owned(), 1)])).unwrap();
        assert_eq!(text, "no node could run a task even if the cluster were empty: node-1 has insufficient gpu (1 requested, 0 free)");
        let zone = |spec: &mut ServiceSpec| spec.task.placement.constraints.push("node.labels.zone==a".parse().unwrap());
        assert!(never(1, 1, zone).unwrap().ends_with("node-1 does not satisfy the constraint node.labels.zone == a"));
        let global = |spec: &mut ServiceSpec| {
            spec.mode = ServiceMode::Global;
            zone(spec);
        };
        assert!(never(1, 1, global).is_some());
    }

    #[test]
    fn too_many_replicas_are_reported_with_the_number_that_fit() {
        assert_eq!(
            never(2, 3, |spec| spec.ports.push(host_port(80))).unwrap(),
            "only 2 of 3 replicas could run even if the cluster were empty: 2 nodes \
             are eligible; only one task per node can use a host port"
        );
        assert_eq!(
            never(1, 3, |spec| spec.task.placement.max_per_node = 2).unwrap(),
            "only 2 of 3 replicas could run even if the cluster were empty: 1 node is eligible; the max replicas per node is 2"
        );
        let text = never(2, 9, |spec| spec.task.reservation.nano_cpus = 1_000_000_000).unwrap();
        assert!(text.starts_with("only 8 of 9 replicas"), "{text}");
    }
}
