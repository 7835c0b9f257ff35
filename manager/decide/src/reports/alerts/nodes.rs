//! The rules for nodes: liveness, clock, network, disk and memory.

use std::collections::BTreeSet;

use cluster_state::View;
use cluster_types::alert::Rule;
use cluster_types::bytes::format_bytes;
use cluster_types::{Availability, Node, NodeState, Task, TaskState, Timestamp};

use super::condition::{Condition, minutes};
use super::readings::{NodeReading, Readings};
use crate::base::age::age;
use crate::base::measurements::DiskPressure;

pub(super) fn conditions(view: &View, readings: &Readings, now: Timestamp) -> Vec<Condition> {
    let mut all = Vec::new();
    for node in view.nodes() {
        all.extend(clock(node, readings));
        if node.status.state == NodeState::Down {
            all.extend(down(view, node));
            continue;
        }
        all.extend(network(node));
        if let Some(reading) = readings.node(node.id) {
            all.extend(disk(node, reading).into_iter().chain(filling(node, readings, now)).chain(memory(view, node, reading, readings)));
        }
    }
    all
}

/// Returns the key of the alert for a node that is down.
pub(super) fn down_key(node: &Node) -> String {
    format!("node/{}", node.description.hostname)
}

/// Returns whether a task on a node that is down was still there when the node was lost.
fn was_interrupted(task: &Task) -> bool {
    task.holds_resources() || task.status.state == TaskState::Orphaned
}

fn about(node: &Node, rule: Rule, summary: String) -> Condition {
    Condition::new(rule, ("node", &node.description.hostname), summary)
}

/// A drained worker is expected to be turned off, but a manager still counts for the quorum.
fn down(view: &View, node: &Node) -> Option<Condition> {
    if node.spec.availability == Availability::Drain && !node.is_manager() {
        return None;
    }
    let name = &node.description.hostname;
    let interrupted = view.tasks_on_node(node.id).filter(|task| was_interrupted(task));
    let services: BTreeSet<&str> =
        interrupted.filter_map(|task| Some(view.service(task.service).filter(|it| !it.spec.is_internal())?.spec.name.as_str())).collect();
    let services = (!services.is_empty()).then(|| format!("it was running {}", Vec::from_iter(services).join(", ")));
    let managers = || view.nodes().filter(|node| node.is_manager());
    let quorum = node.is_manager().then(|| {
        let (up, total) = (managers().filter(|node| node.status.state != NodeState::Down).count(), managers().count());
        format!("{up} of {total} managers are up, and {} are needed", total / 2 + 1)
    });
    let reason = Some(node.status.message.clone()).filter(|message| !message.is_empty());
    let drain = if node.spec.availability == Availability::Drain { "; it is drained, but it is still a manager" } else { "" };
    let condition =
        about(node, Rule::NodeDown, format!("node {name} is down{drain}")).details([reason, quorum, services].into_iter().flatten());
    Some(Condition { since: Some(node.status.since), ..condition.after(minutes(2)).next(format!("cluster node inspect --pretty {name}")) })
}

fn network(node: &Node) -> Option<Condition> {
    let (name, last_error) = (&node.description.hostname, node.network.last_error.as_ref()?);
    let part = if node.network_fault().is_some() { "network" } else { "router" };
    let condition = about(node, Rule::NodeNetwork, format!("the {part} of node {name} is failing")).details([last_error.clone()]);
    Some(condition.topic("network").after(minutes(2)).next(format!("cluster node inspect --pretty {name}")))
}

fn clock(node: &Node, readings: &Readings) -> Option<Condition> {
    let (name, offset) = (&node.description.hostname, readings.clocks.get(&node.id).filter(|offset| offset.is_significant())?);
    let condition = about(node, Rule::NodeClock, format!("the clock of node {name} is {offset} the cluster's time"));
    let advice = format!("Check `timedatectl` on {name} and on the managers, and synchronize a wrong clock: timedatectl set-ntp true");
    let is_alone = node.is_manager() && readings.clocks.values().all(|offset| offset.is_significant());
    let outlook = is_alone.then(|| "No clock agrees with the cluster's time, so it follows a manager's within 5 minutes.".to_owned());
    Some(condition.topic("clock").details([advice].into_iter().chain(outlook)).next(format!("cluster doctor {name}")))
}

/// Returns the used share in percent, rounded up as by `df`.
fn percent((used, total): (u64, u64)) -> u128 {
    if total == 0 { 0 } else { (u128::from(used) * 100).div_ceil(total.into()) }
}

/// Returns the nodes whose disks the diagnosis calls critical.
#[must_use]
pub fn disk_pressures(view: &View, readings: &Readings) -> std::collections::BTreeMap<cluster_types::NodeId, DiskPressure> {
    const EXHAUSTED_BYTES: u64 = 64 << 20;
    let pressure = |NodeReading { disk, inodes, .. }: NodeReading| {
        let is_exhausted = disk.1.saturating_sub(disk.0) < EXHAUSTED_BYTES || percent(inodes) >= 100;
        let pressure = if is_exhausted { DiskPressure::Exhausted } else { DiskPressure::Critical };
        (percent(disk).max(percent(inodes)) > CRITICAL_DISK_PERCENT).then_some(pressure)
    };
    view.nodes().filter_map(|node| Some((node.id, pressure(readings.node(node.id)?)?))).collect()
}

const CRITICAL_DISK_PERCENT: u128 = 95;

fn disk(node: &Node, NodeReading { disk, inodes, .. }: NodeReading) -> Vec<Condition> {
    let (name, fullest) = (&node.description.hostname, percent(disk).max(percent(inodes)));
    if fullest <= 85 {
        return Vec::new();
    }
    let summary = match percent(disk) == fullest {
        true => format!("the disk of node {name} is {fullest}% full"),
        false => format!("the disk of node {name} has used {fullest}% of its inodes"),
    };
    let free = format!("{} of {} are free", format_bytes(disk.1.saturating_sub(disk.0)), format_bytes(disk.1));
    let warning = about_disk(node, Rule::DiskFull, summary).details([free]).after(minutes(10));
    (fullest > CRITICAL_DISK_PERCENT).then(|| warning.clone().critical().after(minutes(5))).into_iter().chain([warning]).collect()
}

fn filling(node: &Node, readings: &Readings, now: Timestamp) -> Option<Condition> {
    let remaining = readings.time_until_full(node.id).filter(|remaining| *remaining < minutes(240))?;
    let summary = format!("the disk of node {} will be full in about {}", node.description.hostname, age(now, now.plus(remaining)));
    Some(about_disk(node, Rule::DiskFilling, summary).critical().after(minutes(5)))
}

fn about_disk(node: &Node, rule: Rule, summary: String) -> Condition {
    about(node, rule, summary).topic("disk").next(format!("cluster system df {}", node.description.hostname))
}

fn memory(view: &View, node: &Node, reading: NodeReading, readings: &Readings) -> Option<Condition> {
    let used = Some(percent(reading.memory)).filter(|used| *used > 90)?;
    let names =
        view.tasks_on_node(node.id).filter(|task| task.holds_resources()).filter_map(|task| Some(task.name(&view.spec_of(task)?.name)));
    let largest = names.filter_map(|name| Some((readings.replica(&name)?.memory, name))).max();
    let largest = largest.map(|(memory, name)| format!("its largest container is {name}, with {}", format_bytes(memory)));
    let name = &node.description.hostname;
    let condition = about(node, Rule::NodeMemory, format!("node {name} uses {used}% of its memory")).details(largest);
    Some(condition.topic("memory").after(minutes(10)).next(format!("cluster top tasks --sort memory --filter node={name}")))
}
