//! Diagnoses the tasks of a service, and merges the findings of tasks that have the same problem.

use std::collections::BTreeMap;

use cluster_types::{DesiredState, HealthSpec, HealthState, HealthTest, NodeId, NodeState, Task, TaskHealth, TaskState};

use super::phrases::list;
use super::{Finding, FindingKind, Focus, Severity, Snapshot, exits, lifecycle, pending};
use crate::ServiceView;

/// A task with the context that its diagnosis needs.
pub(super) struct Replica<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) service: &'a ServiceView,
    pub(super) task: &'a Task,
    /// The older tasks of the same slot, oldest first.
    pub(super) earlier: &'a [&'a Task],
}

/// A finding, the first task that it applies to, and the names of the others.
type Group<'a> = (Finding, Replica<'a>, Vec<String>);

/// Returns the findings about a service's tasks, or none if they are all serving. `dependents` are
/// the services through which a dependency chain has reached this one.
pub(super) fn findings(snapshot: &Snapshot, service: &ServiceView, focus: &Focus, dependents: &[&str]) -> Vec<Finding> {
    let slots = slots(snapshot, service);
    let replicas = slots.values().flat_map(|tasks| {
        let is_live = |task: &Task| task.should_run() && !task.status.state.is_terminal();
        let has_live_task = tasks.iter().any(|task| is_live(task));
        let is_selected = move |replica: &Replica<'_>| match focus {
            Focus::Task(id) => replica.task.id == *id,
            _ => is_live(replica.task) || replica.task.should_run() && !has_live_task,
        };
        tasks.iter().enumerate().map(move |(index, task)| Replica { snapshot, service, task, earlier: &tasks[..index] }).filter(is_selected)
    });
    let mut groups: BTreeMap<_, Group<'_>> = BTreeMap::new();
    for replica in replicas {
        let Some(finding) = replica.finding() else { continue };
        let key = (finding.severity, finding.kind, replica.detail());
        match groups.get_mut(&key) {
            Some((_, _, others)) => others.push(replica.name()),
            None => drop(groups.insert(key, (finding, replica, Vec::new()))),
        }
    }
    let finish = |(finding, replica, others): Group<'_>| {
        let finding =
            if finding.kind == FindingKind::Dependency { pending::follow_dependency(&replica, finding, dependents) } else { finding };
        finding.with_evidence((!others.is_empty()).then(|| format!("This also affects {}.", list(&others))))
    };
    let findings = groups.into_values().map(finish).collect();
    if matches!(focus, Focus::Task(_)) { findings } else { lifecycle::of_service(snapshot, service, findings) }
}

/// Returns the tasks of each slot, oldest first. A global service has a slot for each node.
fn slots<'a>(snapshot: &'a Snapshot, service: &'a ServiceView) -> BTreeMap<(u64, Option<NodeId>), Vec<&'a Task>> {
    let mut slots: BTreeMap<_, Vec<&Task>> = BTreeMap::new();
    for task in snapshot.tasks_of(service) {
        slots.entry((task.slot, task.node.filter(|_| task.slot == 0))).or_default().push(task);
    }
    slots.values_mut().for_each(|tasks| tasks.sort_by_key(|task| (task.meta.created, task.id)));
    slots
}

impl Replica<'_> {
    pub(super) fn name(&self) -> String {
        self.snapshot.task_name(self.service, self.task)
    }

    pub(super) fn hostname(&self) -> &str {
        self.snapshot.hostname(self.task.node)
    }

    pub(super) fn report(&self, kind: FindingKind, severity: Severity, summary: String) -> Finding {
        Finding::new(kind, severity, self.service.name(), summary)
    }

    /// Returns the text that distinguishes two findings of the same kind.
    fn detail(&self) -> String {
        let previous = || exits::previous_failure(self)?.status.error.clone();
        self.task.status.error.clone().or_else(previous).unwrap_or_default()
    }

    fn finding(&self) -> Option<Finding> {
        let (task, state) = (self.task, self.task.status.state);
        if state.is_terminal() || !task.should_run() {
            return exits::ended(self);
        }
        if state < TaskState::Assigned {
            return Some(pending::unassigned(self).or_else(|| exits::restarting(self)).unwrap_or_else(|| self.starting()));
        }
        let node_state = self.snapshot.node(task.node).map(|node| node.status.state);
        if !matches!(node_state, Some(NodeState::Ready | NodeState::Unknown)) {
            return Some(pending::on_unavailable_node(self));
        }
        match &task.status.health {
            Some(health) if health.state == HealthState::Unhealthy => Some(self.failing_check(health)),
            _ if task.status.is_serving() => exits::unstable(self),
            Some(health) if health.state == HealthState::Healthy && state == TaskState::Running => Some(self.failing_check(health)),
            _ => Some(exits::restarting(self).unwrap_or_else(|| self.starting())),
        }
    }

    /// Describes a running container that is unhealthy or not ready.
    fn failing_check(&self, health: &TaskHealth) -> Finding {
        let (name, host, container) = (self.name(), self.hostname(), &self.service.spec().task.container);
        let finding = if health.state == HealthState::Unhealthy {
            let summary = format!("{name} is running on {host}, but it is unhealthy: its health check fails.");
            self.report(FindingKind::Unhealthy, Severity::Failing, summary).with_evidence(check_command(&container.health))
        } else {
            let summary = format!("{name} is running on {host}, but it receives no traffic: its readiness check is not passing.");
            self.report(FindingKind::NotReady, Severity::Failing, summary)
                .with_evidence(container.readiness.as_ref().and_then(check_command))
        };
        let finding = Finding { check_output: health.output.clone(), log_task: Some(self.task.id), ..finding };
        finding.with_logs_step().with_step("open a shell to try the check", format!("cluster exec -it {name} sh"))
    }

    /// Describes a task that is on its way to serving.
    fn starting(&self) -> Finding {
        let (name, host, task) = (self.name(), self.hostname(), self.task);
        let container = &self.service.spec().task.container;
        let report = |summary| self.report(FindingKind::Starting, Severity::Waiting, summary);
        let finding = match (task.status.state, task.not_before) {
            (TaskState::New | TaskState::Pending, _) => report(format!("{name} has not started: it is about to be scheduled.")),
            (TaskState::Assigned | TaskState::Accepted | TaskState::Preparing, _) => {
                let mut tasks = self.snapshot.tasks.get(&task.service).into_iter().flatten();
                let image = tasks.find(|view| view.task.id == task.id).map_or(&container.image, |view| &view.image);
                let image = image.split('@').next().unwrap_or_default();
                report(format!("{name} has not started: {host} is still pulling the image {image} or preparing the container."))
            }
            (TaskState::Ready, Some(at)) => {
                report(format!("{name} is waiting to restart on {host}, which is due {}.", self.snapshot.due(at)))
            }
            (TaskState::Ready, None) if task.desired == DesiredState::Ready => {
                report(format!("{name} is prepared on {host}, and starts when the task that it replaces has stopped."))
            }
            _ if task.status.health.is_some() => {
                let summary = format!("{name} has started on {host}, but it has not passed its health check yet.");
                Finding { log_task: Some(task.id), ..report(summary) }.with_evidence(check_command(&container.health)).with_logs_step()
            }
            _ => report(format!("{name} is starting on {host}.")),
        };
        let since = task.status.at.max(task.meta.created);
        finding.with_evidence([format!("It has been in this state for {}.", self.snapshot.since(since))]).with_tasks_step()
    }
}

/// Names a check's command, unless it comes from the image.
pub(super) fn check_command(check: &HealthSpec) -> Option<String> {
    match &check.test {
        HealthTest::Cmd(words) => Some(format!("The check is `{}`.", words.join(" "))),
        HealthTest::CmdShell(line) => Some(format!("The check is `{}`.", line.trim())),
        HealthTest::Inherit | HealthTest::None => None,
    }
}
