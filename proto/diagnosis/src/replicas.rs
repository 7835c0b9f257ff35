//! Diagnoses the tasks of a service, and merges the findings of tasks that have the same problem.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_types::{DesiredState, HealthSpec, HealthState, HealthTest, NodeState, Task, TaskHealth, TaskId, TaskState, bug};

use crate::crashes::{Crashes, MIN_STABLE_TIME};
use crate::phrases::{duration, list};
use crate::ports::ClosedPort;
use crate::snapshot::changed_at;
use crate::{Attention, Finding, FindingKind, Focus, ServiceFacts, Severity, Snapshot, dependencies, exits, outage, pending};

/// How long a new container may take to get ready, and a service to get its first replica, before
/// that is listed as a problem.
pub(crate) const START_GRACE: Duration = Duration::from_secs(30);

/// A task with the context that its diagnosis needs.
pub(crate) struct Replica<'a> {
    pub(crate) snapshot: &'a Snapshot,
    pub(crate) service: &'a ServiceFacts,
    pub(crate) task: &'a Task,
    /// The older tasks of the same slot, oldest first.
    pub(crate) earlier: &'a [&'a Task],
    pub(crate) crashes: Crashes,
    focus: &'a Focus,
}

/// A finding, the first task that it applies to, and the names of the others.
type Group<'a> = (Finding, &'a Replica<'a>, Vec<String>);

/// Which replicas of a service work.
#[derive(Default)]
pub(crate) struct Availability {
    /// The number of replicas that serve or have completed.
    pub(crate) available: u64,
    /// The running tasks that are not counted, because their target ports are closed.
    pub(crate) unreachable: Vec<TaskId>,
}

impl Availability {
    /// Also returns the length of the service's outage, if it has one. A container that has just started counts
    /// before it has opened its ports, unless no other has had them open for too long.
    fn of(snapshot: &Snapshot, service: &ServiceFacts, slots: &[Vec<Replica<'_>>]) -> (Self, Option<Duration>) {
        let all = || slots.iter().flatten();
        let is_closed =
            |replica: &Replica<'_>| replica.closed_port().filter(|port| port.disables(service, replica.task)).map(|port| port.is_early);
        let closed = BTreeMap::from_iter(all().filter_map(|replica| Some((replica.task.id, is_closed(replica)?))));
        let has_outage = !service.spec().mode.is_job() && all().all(|it| !it.is_available() || closed.contains_key(&it.task.id));
        let outage = has_outage.then(|| outage::duration(snapshot, service, !closed.is_empty()));
        let is_unreachable = |id: &TaskId| closed.get(id).is_some_and(|is_early| !is_early || outage >= Some(START_GRACE));
        let available = slots.iter().filter(|slot| slot.iter().any(|it| it.is_available() && !is_unreachable(&it.task.id))).count() as u64;
        (Self { available, unreachable: closed.keys().copied().filter(is_unreachable).collect() }, outage.filter(|_| available == 0))
    }
}

/// Returns the findings about a service's tasks, or none if they are all serving.
pub(crate) fn findings(snapshot: &Snapshot, service: &ServiceFacts, focus: &Focus, dependents: &[&str]) -> (Vec<Finding>, Availability) {
    let (mut all, crashes) = (Vec::from_iter(service.tasks()), Crashes::of(snapshot, service));
    all.sort_by_key(|task| (task.replica(), task.meta.created, task.id));
    let slots = Vec::from_iter(all.chunk_by(|one, other| one.replica() == other.replica()).map(|tasks| {
        Vec::from_iter(tasks.iter().enumerate().map(|(at, task)| Replica {
            snapshot,
            service,
            task,
            earlier: &tasks[..at],
            crashes,
            focus,
        }))
    }));
    let (availability, outage) = Availability::of(snapshot, service, &slots);
    let mut groups: BTreeMap<_, Group<'_>> = BTreeMap::new();
    for slot in &slots {
        let is_live = |task: &Task| task.should_run() && !task.status.state.is_terminal();
        let is_selected = |replica: &&Replica<'_>| match focus {
            Focus::Task(id) => replica.task.id == *id,
            _ => is_live(replica.task) || replica.task.should_run() && !slot.iter().any(|other| is_live(other.task)),
        };
        for (finding, replica) in slot.iter().filter(is_selected).filter_map(|replica| Some((replica.finding()?, replica))) {
            let key = (finding.rank(), finding.attention, replica.is_overdue(), replica.detail());
            match groups.get_mut(&key) {
                Some((_, _, others)) => others.push(replica.name()),
                None => drop(groups.insert(key, (finding, replica, Vec::new()))),
            }
        }
    }
    let finish = |(finding, replica, others): Group<'_>| {
        let finding = replica.limit_wait(dependencies::follow(replica, finding, dependents), outage);
        finding.with_evidence((!others.is_empty()).then(|| format!("This also affects {}.", list(&others))))
    };
    (groups.into_values().map(finish).collect(), availability)
}

impl Replica<'_> {
    pub(crate) fn name(&self) -> String {
        self.snapshot.task_name(self.service, self.task)
    }

    pub(crate) fn hostname(&self) -> &str {
        self.snapshot.hostname(self.task.node)
    }

    pub(crate) fn report(&self, kind: FindingKind, severity: Severity, summary: String) -> Finding {
        Finding::new(kind, severity, self.service.name(), summary)
    }

    /// A container in a fast crash loop runs for a moment each time, which does not count.
    fn is_available(&self) -> bool {
        let task = self.task;
        let is_fleeting = self.crashes.is_loop && task.failures > 1 && self.snapshot.now.since(changed_at(task)) < MIN_STABLE_TIME;
        let has_completed = task.should_run() && task.status.state == TaskState::Complete && self.service.may_complete();
        has_completed || self.snapshot.serves(task) && !is_fleeting
    }

    fn closed_port(&self) -> Option<ClosedPort<'_>> {
        ClosedPort::of(self.snapshot, self.service, self.task, self.focus)
    }

    /// Returns how long the task has been meant to start. A restart delay does not count while it lasts.
    fn age(&self) -> Duration {
        self.snapshot.now.since(self.task.meta.created.max(self.task.not_before.unwrap_or_default()))
    }

    fn is_overdue(&self) -> bool {
        self.age() >= self.service.spec().update.progress_deadline.max(START_GRACE)
    }

    /// Makes a problem of a wait that lasts too long, whatever it is for. A silent node is marked as down
    /// in time, a closed port has its own deadline, and a user has started the move of a volume. A replica that has
    /// run before is down while it waits for a dependency.
    fn limit_wait(&self, finding: Finding, outage: Option<Duration>) -> Finding {
        match finding.kind {
            FindingKind::NotReady if finding.severity == Severity::Failing && outage.is_some() => finding.with_attention(Attention::Alert),
            _ if finding.severity != Severity::Waiting || bug!(WaitUnlimited) => finding,
            FindingKind::NodeUnavailable => finding,
            kind if self.is_overdue() && ![FindingKind::PortClosed, FindingKind::VolumeMoving].contains(&kind) => {
                let waited = format!("It has not started in {}, which is more than its progress deadline.", duration(self.age()));
                Finding { severity: Severity::Failing, attention: Attention::Alert, ..finding }.with_detail(waited)
            }
            FindingKind::Dependency if outage >= Some(START_GRACE) && self.earlier.iter().any(|task| task.life.ran.is_some()) => {
                Finding { severity: Severity::Failing, attention: Attention::Alert, ..finding }
            }
            _ if outage.is_some_and(|length| length.max(self.age()) >= START_GRACE) => finding.with_attention(Attention::Problem),
            _ => finding,
        }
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
        if !matches!(node_state, Some(NodeState::Ready | NodeState::Unknown)) && !bug!(LostNodeIgnored) {
            return Some(pending::on_unavailable_node(self));
        }
        match &task.status.health {
            Some(health) if health.state == HealthState::Unhealthy => Some(self.failing_check(health)),
            _ if task.status.is_serving() => exits::unstable(self).or_else(|| Some(self.closed_port()?.describe(self))),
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
            let finding = match self.snapshot.now.since(changed_at(self.task)) < START_GRACE {
                true => self.report(FindingKind::NotReady, Severity::Waiting, summary),
                false if self.is_overdue() || self.task.failures > 0 => self.report(FindingKind::NotReady, Severity::Failing, summary),
                false => self.report(FindingKind::NotReady, Severity::Failing, summary).with_attention(Attention::Problem),
            };
            finding.with_evidence(container.readiness.as_ref().and_then(check_command))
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
                let is_current = !self.service.outdated.contains(&task.spec_version);
                let image = container.image.split('@').next().filter(|_| is_current).unwrap_or("of an earlier version");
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
        let has_hook =
            task.status.state == TaskState::Starting && self.service.spec().compose().is_some_and(|it| !it.post_start.is_empty());
        let finding = finding.with_evidence(has_hook.then(|| "It is not ready before its post_start hooks have ended.".to_owned()));
        finding.with_evidence([format!("It has been in this state for {}.", self.snapshot.since(since))]).with_tasks_step()
    }
}

/// Names a check's command, unless it comes from the image.
pub(crate) fn check_command(check: &HealthSpec) -> Option<String> {
    match &check.test {
        HealthTest::Cmd(words) => Some(format!("The check is `{}`.", words.join(" "))),
        HealthTest::CmdShell(line) => Some(format!("The check is `{}`.", line.trim())),
        HealthTest::Inherit | HealthTest::None => None,
    }
}
