//! Validates steps, which are updates of individual fields that may only move forward. The effect
//! of an accepted step is defined next to the step types (`cluster_types::effect`).
//! [`crate::apply`] calls these functions on a copy of the object; an error is the reason for the
//! rejection.

use cluster_types::{
    BlockOwner, Named, NamedContent, Network, NetworkSpec, NetworkStep, Node, NodeId, NodeStep, Task, TaskState, TaskStep, bug,
};

use crate::table::Stamp;

/// Applies one step to a task. `exists` returns whether a node exists.
pub(crate) fn step_task(task: &mut Task, step: &TaskStep, stamp: Stamp, exists: impl Fn(NodeId) -> bool) -> Result<(), String> {
    match step {
        TaskStep::Assign(node, ..) => check_assign(task, *node, exists(*node)),
        TaskStep::Explain(_) | TaskStep::Volumes(_) | TaskStep::NetworkParent(_) => check_unassigned(task),
        TaskStep::Desire(desired) if *desired < task.desired => {
            Err(format!("its desired state is already {} and cannot go back to {desired}", task.desired))
        }
        TaskStep::Due | TaskStep::Relocate(true) => check_wanted(task),
        TaskStep::Report(node, status) => check_report(task, *node, status.state),
        TaskStep::Orphan => check_orphan(task),
        TaskStep::Desire(_) | TaskStep::Relocate(false) => Ok(()),
    }?;
    step.apply_to(task, stamp.at, stamp.index);
    Ok(())
}

fn check_wanted(task: &Task) -> Result<(), String> {
    if task.should_run() { Ok(()) } else { Err(format!("it is no longer meant to run: its desired state is {}", task.desired)) }
}

fn check_unassigned(task: &Task) -> Result<(), String> {
    let state = task.status.state;
    if state < TaskState::Assigned { Ok(()) } else { Err(format!("it is already assigned to a node: its state is {state}")) }
}

/// Checks that a task can be assigned to a node. A task of a global service is bound to a node at
/// creation and can only be assigned there.
fn check_assign(task: &Task, node: NodeId, exists: bool) -> Result<(), String> {
    check_unassigned(task)?;
    if let Some(own) = task.node.filter(|own| *own != node) {
        return Err(format!("it is bound to node {own}"));
    }
    check_wanted(task)?;
    if exists { Ok(()) } else { Err(format!("node {node} does not exist")) }
}

/// Checks a status report. A report may repeat the current state to add details such as an address
/// or a PID.
fn check_report(task: &Task, node: NodeId, state: TaskState) -> Result<(), String> {
    if task.node != Some(node) {
        return Err(format!("node {node} reported a task that is not assigned to it"));
    }
    let found = task.status.state;
    if state < TaskState::Accepted || state == TaskState::Orphaned {
        return Err(format!("a node cannot report the state {state}"));
    }
    if found != state && (found.is_terminal() || state < found) && !bug!(TaskGoesBack) {
        return Err(format!("its state is {found} and cannot go back to {state}"));
    }
    Ok(())
}

fn check_orphan(task: &Task) -> Result<(), String> {
    if task.node.is_none() {
        return Err("it cannot be orphaned because it has no node".to_owned());
    }
    let state = task.status.state;
    if state.is_terminal() && state != TaskState::Orphaned {
        return Err(format!("it has already terminated: its state is {state}"));
    }
    Ok(())
}

/// Applies one step to a node.
pub(crate) fn step_node(node: &mut Node, step: &NodeStep) -> Result<(), String> {
    match (step, node.number) {
        (NodeStep::Number(0), _) => return Err("node numbers start at 1".to_owned()),
        (NodeStep::Number(number), Some(has)) if has != *number => return Err(format!("it already has node number {has}")),
        _ => {}
    }
    step.apply_to(node);
    Ok(())
}

/// Applies one step to a network.
pub(crate) fn step_network(network: &mut Network, step: &NetworkStep) -> Result<(), String> {
    match step {
        NetworkStep::Claim(number, owner) => match network.blocks.get(number) {
            Some(has) if has != owner => return Err(format!("address block {number} is already allocated")),
            Some(_) | None => {
                network.blocks.insert(*number, *owner);
            }
        },
        NetworkStep::Release(number) => {
            network.blocks.remove(number);
        }
        NetworkStep::TakeBack(node, lease_id) => {
            let lease = BlockOwner::Leased { node: *node, lease_id: *lease_id };
            network.blocks = std::mem::take(&mut network.blocks).into_iter().filter(|(_, owner)| *owner != lease).collect();
        }
        NetworkStep::Names(node, names) => {
            let others = network.names.iter().filter(|(address, _)| network.lease_holder(**address) != Some(*node));
            let own = names.iter().filter(|(address, _)| network.lease_holder(**address) == Some(*node));
            network.names = others.chain(own).map(|(address, names)| (*address, names.clone())).collect();
        }
    }
    // Remove the DNS names in blocks that are no longer leased.
    network.names =
        std::mem::take(&mut network.names).into_iter().filter(|(address, _)| network.lease_holder(*address).is_some()).collect();
    Ok(())
}

/// Replaces the spec of a network. Only the labels may differ.
pub(crate) fn update_network_spec(network: &mut Network, spec: &NetworkSpec) -> Result<(), String> {
    if (NetworkSpec { labels: network.spec.labels.clone(), ..spec.clone() }) != network.spec {
        return Err("only the labels of a network can be changed".to_owned());
    }
    network.spec = spec.clone();
    Ok(())
}

/// Replaces a named object. Its name and kind must stay the same.
pub(crate) fn update_named(named: &mut Named, new: &Named) -> Result<(), String> {
    if (new.content.kind(), &new.name) != (named.content.kind(), &named.name) {
        return Err("its name and kind cannot be changed".to_owned());
    }
    // An update never replaces the content of a secret, config, volume or release. Secret and config
    // versions are written by separate steps and must be kept while they are in use.
    let content = match &named.content {
        NamedContent::Value(_) | NamedContent::Volume(_) | NamedContent::Release(_) => named.content.clone(),
        NamedContent::Token(_)
        | NamedContent::Manifest(_)
        | NamedContent::Tag(_)
        | NamedContent::Login(_)
        | NamedContent::Certificate(_)
        | NamedContent::Issuer(_)
        | NamedContent::Routing(_)
        | NamedContent::Channel(_)
        | NamedContent::Alert(_)
        | NamedContent::Silence(_)
        | NamedContent::Preview(_)
        | NamedContent::Adoption(_)
        | NamedContent::Standby(_)
        | NamedContent::HostTie(_)
        | NamedContent::BackupTarget(_)
        | NamedContent::BackupRepository(_) => new.content.clone(),
    };
    *named = Named { meta: named.meta, content, ..new.clone() };
    Ok(())
}
