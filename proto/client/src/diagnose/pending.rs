//! Diagnoses tasks that are waiting for another service, a volume or a node.
//!
//! The scheduler stores its reason for not assigning a task. That text is used here to find the
//! dependency or volume in question, so the diagnosis cannot disagree with the scheduler.

use cluster_types::{NodeState, Task, TaskState};

use super::replicas::{self, Replica};
use super::{Finding, FindingKind, Focus, Severity, lifecycle};
use crate::{ServiceView, VolumeView};

/// Returns the name of the service that a task is waiting for, and what that service must do.
pub(super) fn awaited<'a>(service: &'a ServiceView, task: &'a Task) -> Option<(&'a str, &'static str)> {
    let reason = task.unschedulable_reason()?;
    if reason.starts_with("waiting for") && reason.contains(", to share its ") {
        return Some((service.spec().task.parent()?, "start"));
    }
    let rest = reason.strip_prefix("waits for service ").or_else(|| reason.strip_prefix("waits for a task of service "))?;
    let goals = [("to complete", "finish"), ("to be healthy", "become healthy")];
    let goal = goals.into_iter().find(|(suffix, _)| rest.ends_with(suffix)).map_or("start", |(_, goal)| goal);
    Some((rest.split([' ', ',']).next()?, goal))
}

/// Describes a task without a node, if the scheduler has given a reason. A dependency finding must
/// be completed with [`follow_dependency`].
pub(super) fn unassigned(replica: &Replica<'_>) -> Option<Finding> {
    let (name, reason) = (replica.name(), replica.task.unschedulable_reason()?);
    if let Some((dependency, goal)) = awaited(replica.service, replica.task) {
        let summary = format!("{name} has not started: it is waiting for {dependency} to {goal}");
        return Some(replica.report(FindingKind::Dependency, Severity::Waiting, summary));
    }
    let is_named = |volume: &&VolumeView| reason.contains(&format!("volume {} ", volume.named.name)) && !volume.volume.each_node;
    if let Some(finding) = replica.snapshot.volumes.iter().filter(is_named).find_map(|volume| unavailable_volume(replica, volume)) {
        return Some(finding);
    }
    let reason = replica.snapshot.quote(reason);
    if reason.starts_with("waiting for") {
        let summary = format!("{name} has not started: it is {reason}.");
        return Some(replica.report(FindingKind::Starting, Severity::Waiting, summary).with_tasks_step());
    }
    let summary = match reason.strip_prefix("no suitable node: ") {
        Some(nodes) => format!("{name} cannot be scheduled, because no node is suitable: {nodes}."),
        None => format!("{name} cannot be scheduled: {reason}."),
    };
    Some(replica.report(FindingKind::Unschedulable, Severity::Failing, summary))
}

/// Completes a dependency finding with the chain of services that leads to its root cause.
pub(super) fn follow_dependency(replica: &Replica<'_>, mut finding: Finding, dependents: &[&str]) -> Finding {
    let Replica { snapshot, service, task, .. } = *replica;
    let Some((name, _)) = awaited(service, task) else { return finding };
    let chain = [dependents, &[service.name()]].concat();
    let root = match snapshot.service(name) {
        None => Finding::new(FindingKind::Missing, Severity::Failing, name, format!("No service is named {name}."))
            .with_step("create it, or remove the dependency from the Compose file, then deploy", "cluster deploy"),
        Some(_) if chain.contains(&name) => {
            let summary = format!("The dependencies form a cycle: {} -> {name}.", chain.join(" -> "));
            Finding::new(FindingKind::Dependency, Severity::Failing, name, summary)
                .with_step("remove one of them from the Compose file, then deploy", "cluster deploy")
        }
        Some(dependency) => {
            let findings = replicas::findings(snapshot, dependency, &Focus::Service, &chain);
            findings.into_iter().min_by_key(Finding::rank).unwrap_or_else(|| lifecycle::healthy(snapshot, dependency, &Focus::Service))
        }
    };
    let root = match root.root_cause {
        Some(deeper) => {
            finding.evidence.push(root.summary);
            finding.evidence.extend(root.evidence);
            *deeper
        }
        None => root,
    };
    let predicate = root.kind.predicate();
    finding.summary = match root.service == name {
        true => format!("{}, but {name} {predicate}.", finding.summary),
        false => format!("{}, which in turn needs {1}, but {1} {predicate}.", finding.summary, root.service),
    };
    if root.severity == Severity::Failing || root.kind == FindingKind::ScaledToZero {
        finding.severity = Severity::Failing;
    }
    Finding { root_cause: Some(Box::new(root)), ..finding }
}

/// Describes a task that is assigned to a node that is disconnected, down or removed.
pub(super) fn on_unavailable_node(replica: &Replica<'_>) -> Finding {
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
    let is_mounted = |volume: &&VolumeView| task.volumes.contains(&volume.named.id) && volume.volume.node == task.node;
    if let Some(finding) = snapshot.volumes.iter().filter(is_mounted).find_map(|volume| unavailable_volume(replica, volume)) {
        return finding;
    }
    let outlook = match service.spec().task.on_node_lost.delay().map(|after| node.status.since.plus(after)) {
        None => "The task is not replaced, because its node loss policy is `keep`.".to_owned(),
        Some(due) if due > snapshot.now => format!("Its replacement is due {}.", snapshot.due(due)),
        Some(_) => "The task is replaced as soon as another node can run it.".to_owned(),
    };
    replica
        .report(FindingKind::NodeUnavailable, Severity::Failing, format!("{name} is on {host}, which is down."))
        .with_evidence([format!("{host} has been down for {since}."), outlook])
        .with_step(format!("start {host}, or run this on it if it is up"), "cluster status")
        .with_step(format!("if {host} is permanently lost, remove it"), format!("cluster node rm --force {host}"))
}

/// Describes a task whose volume is being moved, or is on a node that is down or was removed.
fn unavailable_volume(replica: &Replica<'_>, view: &VolumeView) -> Option<Finding> {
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
        Some(node) if node.status.state != NodeState::Down => return None,
        Some(node) => {
            let finding = report(format!("{name} is waiting for {host}, which is down and has its volume {volume}."))
                .with_evidence([format!("{host} has been down for {}.", snapshot.since(node.status.since))])
                .with_step(format!("start {host}, or run this on it if it is up"), "cluster status");
            (finding, format!("if {host} is permanently lost, "))
        }
        None => (report(format!("{name} cannot start: its volume {volume} is on {host}.")), String::new()),
    };
    if view.last_backup.is_some() && !view.volume.each_node {
        return Some(finding.with_step(format!("{condition}restore the newest backup"), format!("cluster volume restore {volume}")));
    }
    // Scaling down comes first, because the service would otherwise start on an empty volume.
    let Some(replicas) = replica.service.spec().mode.tasks() else { return Some(finding) };
    let scale = |replicas| format!("cluster service scale --detach {}={replicas}", replica.service.name());
    let removal = snapshot.node(view.volume.node).map(|_| format!("cluster node rm --force {host}"));
    let finding = finding.with_step(format!("{condition}restore a backup, but stop the service first"), scale(0));
    let finding = removal.into_iter().fold(finding, |finding, command| finding.with_step("then remove the node", command));
    Some(
        finding
            .with_step("then remove the volume", format!("cluster volume rm --force {volume}"))
            .with_step("then import the backup", format!("cluster volume import --node NODE {volume} FILE"))
            .with_step("then start the service", scale(replicas)),
    )
}
