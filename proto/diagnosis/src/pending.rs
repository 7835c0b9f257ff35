//! Diagnoses tasks that are waiting for another service, a volume or a node.

use cluster_types::host_use::{tying_path, untying_command};
use cluster_types::{Cause, NodeLossPolicy, NodeState, Task, TaskState};

use crate::dependencies::awaited;
use crate::replicas::Replica;
use crate::{Finding, FindingKind, NextStep, Origin, Severity, VolumeFacts};

/// Describes a task without a node, if the scheduler has given a reason. A dependency finding must
/// be completed with [`crate::dependencies::follow`].
pub(crate) fn unassigned(replica: &Replica<'_>) -> Option<Finding> {
    let Replica { snapshot, service, task, earlier, .. } = *replica;
    let (reason, cause, name) = (task.unschedulable_reason()?, task.status.cause()?, replica.name());
    if let Some((dependency, goal)) = awaited(service, task) {
        let summary = format!("{name} has not started: it is waiting for {dependency} to {goal}");
        return Some(replica.report(FindingKind::Dependency, Severity::Waiting, summary));
    }
    let is_awaited = |it: &&VolumeFacts| {
        matches!(&cause, Cause::Volume(name) if *name == it.named.name) && task.node.is_none_or(|node| it.volume.node == Some(node))
    };
    if let Some(finding) = snapshot.volumes.iter().filter(is_awaited).find_map(|volume| unavailable_volume(replica, volume)) {
        return Some(finding);
    }
    let (reason, starting) = (snapshot.quote(reason), |summary| replica.report(FindingKind::Starting, Severity::Waiting, summary));
    let is_stopping = |old: &&Task| !old.should_run() && old.holds_resources() && snapshot.is_up(old.node);
    let summary = match &cause {
        _ if cause.is_wait() => return Some(starting(format!("{name} has not started: {reason}.")).with_tasks_step()),
        _ if earlier.iter().any(is_stopping) => {
            return Some(starting(format!("{name} has no node until the task that it replaces has stopped.")).with_tasks_step());
        }
        Cause::NoNode { nodes, .. } => format!("{name} cannot be scheduled, because no node is suitable: {}.", snapshot.quote(nodes)),
        _ => format!("{name} cannot be scheduled: {reason}."),
    };
    let interrupted = earlier.iter().filter(|old| old.holds_resources() || old.status.state == TaskState::Orphaned);
    let lost = interrupted.filter_map(|old| snapshot.node(old.node)).find(|node| node.status.state == NodeState::Down);
    let origin = lost.map(|node| Origin::NodeDown(node.description.hostname.clone()));
    Some(Finding { origin, ..replica.report(FindingKind::Unschedulable, Severity::Failing, summary) })
}

/// Describes a task that is assigned to a node that is disconnected, down or removed.
pub(crate) fn on_unavailable_node(replica: &Replica<'_>) -> Finding {
    let Replica { snapshot, service, task, .. } = *replica;
    let (name, host) = (replica.name(), replica.hostname());
    let Some(node) = snapshot.node(task.node) else {
        return replica.report(FindingKind::NodeUnavailable, Severity::Waiting, format!("{name} was on {host}, and is being replaced."));
    };
    let since = snapshot.since(node.status.since);
    if node.status.state != NodeState::Down {
        let why = if node.status.restarting { "is restarting its daemon" } else { "is disconnected from the managers" };
        return replica
            .report(FindingKind::NodeUnavailable, Severity::Waiting, format!("{name} is on {host}, which {why}."))
            .with_evidence([format!("The node last reported the task as {}, and has been silent for {since}.", task.status.state)])
            .with_step("check the nodes", "cluster node ls");
    }
    let is_mounted = |volume: &&VolumeFacts| task.volumes.contains(&volume.named.id) && volume.volume.node == task.node;
    if let Some(finding) = snapshot.volumes.iter().filter(is_mounted).find_map(|volume| unavailable_volume(replica, volume)) {
        return finding;
    }
    if let Some(path) = tying_path(service.spec()).filter(|_| task.life.ran.is_some()) {
        let summary = format!("{name} is waiting for {host}, which is down and has its data in {path}.");
        let finding = replica.report(FindingKind::NodeUnavailable, Severity::Failing, summary);
        let alternative = format!("if {host} is permanently lost, put a copy of {path} on another host, and name that host");
        return Finding { origin: Some(Origin::NodeDown(host.to_owned())), ..finding }
            .with_evidence([format!("{host} has been down for {since}.")])
            .with_guided_step(format!("start {host}, or run this on it if it is up"), "cluster status")
            .with_guided_step(alternative, untying_command(&service.spec().name));
    }
    let (policy, due) = (service.spec().task.on_node_lost, |policy: NodeLossPolicy| Some(node.status.since.plus(policy.delay()?)));
    let may_be_migration = service.spec().mode.is_job() && service.spec().schedule.is_none() && policy == NodeLossPolicy::default();
    let outlook = match due(policy) {
        None => "The task is not replaced, because its node loss policy is `keep`.".to_owned(),
        Some(due) if due > snapshot.now => format!("Its replacement is due {}.", snapshot.due(due)),
        Some(_) if let Some(due) = due(NodeLossPolicy::FOR_MIGRATIONS).filter(|due| may_be_migration && *due > snapshot.now) => {
            format!("It may still be running, so if a service waits for it, its replacement is due {}.", snapshot.due(due))
        }
        Some(_) => "The task is replaced as soon as another node can run it.".to_owned(),
    };
    let finding = replica.report(FindingKind::NodeUnavailable, Severity::Failing, format!("{name} is on {host}, which is down."));
    Finding { origin: Some(Origin::NodeDown(host.to_owned())), ..finding }
        .with_evidence([format!("{host} has been down for {since}."), outlook])
        .with_guided_step(format!("start {host}, or run this on it if it is up"), "cluster status")
        .with_guided_step(format!("if {host} is permanently lost, remove it"), format!("cluster node rm --force {host}"))
}

/// Describes a task whose volume is being moved, or is on a node that is down or was removed.
fn unavailable_volume(replica: &Replica<'_>, view: &VolumeFacts) -> Option<Finding> {
    let (snapshot, name, volume) = (replica.snapshot, replica.name(), &view.named.name);
    let host = snapshot.hostname(view.volume.node);
    if let Some(moving) = view.volume.moving.as_ref().filter(|_| replica.task.status.state < TaskState::Assigned) {
        let summary = format!(
            "{name} is waiting for its volume {volume}, which is being moved from {host} to {}.",
            snapshot.hostname(Some(moving.to))
        );
        let finding = replica.report(FindingKind::VolumeMoving, Severity::Waiting, summary);
        return Some(finding.with_step("check the volume", format!("cluster volume inspect {volume}")));
    }
    let report = |summary| replica.report(FindingKind::VolumeUnavailable, Severity::Failing, summary);
    let (finding, condition) = match snapshot.node(Some(view.volume.node?)) {
        Some(node) if node.status.state != NodeState::Down && !view.volume.is_missing => return None,
        Some(node) if node.status.state != NodeState::Down => {
            let finding = report(format!("{name} cannot start: the data of its volume {volume} is missing on {host}."))
                .with_guided_step(format!("if a disk of {host} is not mounted, mount it, then check again"), "cluster status");
            (Finding { origin: Some(Origin::VolumeData(view.named.key())), ..finding }, "if the data is lost, ".to_owned())
        }
        Some(node) => {
            let finding = report(format!("{name} is waiting for {host}, which is down and has its volume {volume}."))
                .with_evidence([format!("{host} has been down for {}.", snapshot.since(node.status.since))])
                .with_guided_step(format!("start {host}, or run this on it if it is up"), "cluster status");
            (Finding { origin: Some(Origin::NodeDown(host.to_owned())), ..finding }, format!("if {host} is permanently lost, "))
        }
        None => (report(format!("{name} cannot start: its volume {volume} is on {host}.")), String::new()),
    };
    let mut finding = finding.with_detail(match view.last_backup {
        Some(at) => format!("The newest backup of volume {volume} is {} old, and a restore loses the later writes.", snapshot.since(at)),
        None => format!("Volume {volume} has no backup."),
    });
    if matches!(finding.origin, Some(Origin::NodeDown(_))) {
        finding = finding.with_detail(format!(
            "If only the daemon or the network of {host} has failed, {name} is still running, so check {host} first."
        ));
    }
    if let Some(remedy) = &view.remedy {
        finding.next.push(NextStep { description: format!("{condition}{}", remedy.description), ..remedy.clone() });
        return Some(finding);
    }
    // Scaling down comes first, because the service would otherwise start on an empty volume.
    let Some(replicas) = replica.service.spec().mode.tasks() else { return Some(finding) };
    let scale = |replicas| format!("cluster service scale --detach {}={replicas}", replica.service.name());
    let spec = replica.service.spec();
    let (stop, start) = match spec.autoscale() {
        Some(policy) => (format!("{} --detach", spec.stop_command()), format!("cluster service update --autoscale {policy} {}", spec.name)),
        None => (scale(0), scale(replicas)),
    };
    let removal = snapshot
        .node(view.volume.node)
        .filter(|node| node.status.state == NodeState::Down)
        .map(|_| format!("cluster node rm --force {host}"));
    let finding = finding.with_guided_step(format!("{condition}import an exported copy, but stop the service first"), stop);
    let finding = removal.into_iter().fold(finding, |finding, command| finding.with_guided_step("then remove the node", command));
    Some(
        finding
            .with_guided_step("then remove the volume", format!("cluster volume rm --force {volume}"))
            .with_guided_step("then import the copy", format!("cluster volume import --node NODE {volume} FILE"))
            .with_guided_step("then start the service", start),
    )
}
