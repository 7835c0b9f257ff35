//! The steps of single fields: which are accepted, for they only go forward. What an accepted one does is said beside the steps
//! (`cluster_types::effect`). Called by [`crate::apply`] on a copy of the object; an error is the reason of the rejection.

use cluster_types::{
    BlockOwner, Content, Named, Network, NetworkSpec, NetworkStep, Node, NodeId, NodeStep, Task, TaskState, TaskStep, bug,
};

use crate::table::Stamp;

/// One step of a task. `exists` knows the nodes.
pub(crate) fn step_task(task: &mut Task, step: &TaskStep, stamp: Stamp, exists: impl Fn(NodeId) -> bool) -> Result<(), String> {
    match step {
        TaskStep::Assign(node, ..) => may_assign(task, *node, exists(*node)),
        TaskStep::Explain(_) | TaskStep::Volumes(_) | TaskStep::Beside(_) => is_unplaced(task),
        TaskStep::Desire(desired) if *desired < task.desired => {
            Err(format!("its desired state is {} already and never goes back to {desired}", task.desired))
        }
        TaskStep::Due | TaskStep::Relocate(true) => is_wanted(task),
        TaskStep::Report(node, status) => may_report(task, *node, status.state),
        TaskStep::Orphan => may_be_lost(task),
        TaskStep::Desire(_) | TaskStep::Relocate(false) => Ok(()),
    }?;
    step.take_effect(task, stamp.at, stamp.index);
    Ok(())
}

fn is_wanted(task: &Task) -> Result<(), String> {
    if task.is_wanted() { Ok(()) } else { Err(format!("it is no longer wanted: its desired state is {}", task.desired)) }
}

fn is_unplaced(task: &Task) -> Result<(), String> {
    let state = task.status.state;
    if state < TaskState::Assigned { Ok(()) } else { Err(format!("it has been placed already: its state is {state}")) }
}

/// A task of a global service has its node from the start, and is assigned to that one.
fn may_assign(task: &Task, node: NodeId, exists: bool) -> Result<(), String> {
    is_unplaced(task)?;
    if let Some(own) = task.node.filter(|own| *own != node) {
        return Err(format!("it belongs on node {own}"));
    }
    is_wanted(task)?;
    if exists { Ok(()) } else { Err(format!("node {node} does not exist")) }
}

/// Reports of the state that it has refine it (an address, a PID) while it lives.
fn may_report(task: &Task, node: NodeId, state: TaskState) -> Result<(), String> {
    if task.node != Some(node) {
        return Err(format!("node {node} reports a task that is not its own"));
    }
    let found = task.status.state;
    if state < TaskState::Accepted || state == TaskState::Orphaned {
        return Err(format!("a node cannot report the state {state}"));
    }
    if found != state && (found.is_terminal() || state < found) && !bug!(TaskGoesBack) {
        return Err(format!("its state is {found} and never goes back to {state}"));
    }
    Ok(())
}

fn may_be_lost(task: &Task) -> Result<(), String> {
    if task.node.is_none() {
        return Err("it has no node that could be lost".to_owned());
    }
    let state = task.status.state;
    if state.is_terminal() && state != TaskState::Orphaned {
        return Err(format!("it has ended: its state is {state}"));
    }
    Ok(())
}

/// One step of a node.
pub(crate) fn step_node(node: &mut Node, step: &NodeStep) -> Result<(), String> {
    match (step, node.number) {
        (NodeStep::Number(0), _) => return Err("nodes are numbered from 1".to_owned()),
        (NodeStep::Number(number), Some(has)) if has != *number => return Err(format!("it has the number {has} already")),
        _ => {}
    }
    step.take_effect(node);
    Ok(())
}

/// One step of a network.
pub(crate) fn step_network(network: &mut Network, step: &NetworkStep) -> Result<(), String> {
    match step {
        NetworkStep::Claim(number, owner) => match network.blocks.get(number) {
            Some(has) if has != owner => return Err(format!("block {number} has an owner already")),
            Some(_) | None => {
                network.blocks.insert(*number, *owner);
            }
        },
        NetworkStep::Release(number) => {
            network.blocks.remove(number);
        }
        NetworkStep::TakeBack(node, loan) => network.blocks.retain(|_, owner| *owner != BlockOwner::Lent { node: *node, loan: *loan }),
        NetworkStep::Names(node, names) => {
            let others = network.names.iter().filter(|(address, _)| network.borrower(**address) != Some(*node));
            let own = names.iter().filter(|(address, _)| network.borrower(**address) == Some(*node));
            network.names = others.chain(own).map(|(address, names)| (*address, names.clone())).collect();
        }
    }
    // Names go with their block.
    network.names = std::mem::take(&mut network.names).into_iter().filter(|(address, _)| network.borrower(*address).is_some()).collect();
    Ok(())
}

/// Another spec of a network: only its labels may differ.
pub(crate) fn respec_network(network: &mut Network, spec: &NetworkSpec) -> Result<(), String> {
    if (NetworkSpec { labels: network.spec.labels.clone(), ..spec.clone() }) != network.spec {
        return Err("only the labels of a network can change".to_owned());
    }
    network.spec = spec.clone();
    Ok(())
}

/// Another content of a named object, of the same name and kind.
pub(crate) fn rewrite(named: &mut Named, new: &Named) -> Result<(), String> {
    if (new.content.kind(), &new.name) != (named.content.kind(), &named.name) {
        return Err("its name and kind cannot change".to_owned());
    }
    // Versions are written one by one, and those that are used stay. So does the data of a volume.
    let content = match &named.content {
        Content::Value(_) | Content::Volume(_) => named.content.clone(),
        Content::Token(_)
        | Content::Manifest(_)
        | Content::Tag(_)
        | Content::Login(_)
        | Content::Certificate(_)
        | Content::Issuer(_)
        | Content::Routing(_) => new.content.clone(),
    };
    *named = Named { meta: named.meta, content, ..new.clone() };
    Ok(())
}
