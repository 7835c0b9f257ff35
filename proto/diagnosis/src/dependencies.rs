//! Follows a service's problem to the other service that causes it.

use cluster_types::{Cause, DependencyCondition, Task, UpdateState, stack_of};

use crate::replicas::Replica;
use crate::{Attention, Diagnosis, Finding, FindingKind, Focus, Health, ServiceFacts, Severity, Snapshot, diagnose_within};

/// The number of services in a chain after which it is not followed further.
const MAX_CHAIN: usize = 16;

/// Returns the name of the service that a task is waiting for, and what that service must do.
pub(crate) fn awaited(service: &ServiceFacts, task: &Task) -> Option<(String, &'static str)> {
    match task.status.cause()? {
        Cause::Parent => Some((service.spec().task.parent()?.to_owned(), "start")),
        Cause::Dependency(dependency) => Some(match dependency.condition {
            DependencyCondition::Started => (dependency.service, "start"),
            DependencyCondition::Healthy => (dependency.service, "become healthy"),
            DependencyCondition::Completed => (dependency.service, "finish"),
        }),
        _ => None,
    }
}

/// Completes the finding of a task that waits for a dependency with the chain of services that leads to its root cause.
pub(crate) fn follow(replica: &Replica<'_>, mut finding: Finding, dependents: &[&str]) -> Finding {
    let Replica { snapshot, service, task, .. } = *replica;
    let Some((name, _)) = awaited(service, task).filter(|_| finding.kind == FindingKind::Dependency) else { return finding };
    let name = name.as_str();
    let chain = [dependents, &[service.name()]].concat();
    let root = match snapshot.service(name) {
        None => Finding::new(FindingKind::Missing, Severity::Failing, name, format!("No service is named {name}."))
            .with_guided_step("create it, or remove the dependency from the Compose file, then deploy", "cluster deploy"),
        Some(_) if chain.contains(&name) => {
            let summary = format!("The dependencies form a cycle: {} -> {name}.", chain.join(" -> "));
            Finding::new(FindingKind::Dependency, Severity::Failing, name, summary)
                .with_guided_step("remove one of them from the Compose file, then deploy", "cluster deploy")
        }
        Some(_) if chain.len() >= MAX_CHAIN => return finding,
        Some(dependency) => diagnose_within(snapshot, dependency, &Focus::Service, &chain).findings.swap_remove(0),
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
    // The autoscaler starts a dependency that sleeps, but nothing starts one that a user has stopped.
    let is_asleep = snapshot.service(&root.service).is_some_and(|other| other.spec().starts_on_request());
    if root.kind == FindingKind::ScaledToZero && !is_asleep {
        (finding.severity, finding.attention) = (Severity::Failing, Attention::Alert);
    } else if root.severity == Severity::Failing {
        (finding.severity, finding.attention) = (Severity::Failing, root.attention);
    }
    let is_updated = service.service.update.as_ref().is_some_and(|update| update.state == UpdateState::Updating && update.base.0 > 0);
    let is_down = || root.kind == FindingKind::JobRunning && snapshot.serving(service).next().is_none();
    if is_updated && (root.kind == FindingKind::JobFailed || is_down()) {
        finding = finding.with_step("to serve without the job, return to the previous version", service.rollback_command());
    }
    Finding { root_cause: Some(Box::new(root)), ..finding }
}

/// Gives the failures of a service that has started a root cause, if a service that it needs is down or stopped.
/// Failed and slow requests can also come from an undeclared one: a service in the same stack that has no route,
/// and that has a volume or no published port.
pub(crate) fn attribute(snapshot: &Snapshot, service: &ServiceFacts, diagnosis: &mut Diagnosis, dependents: &[&str]) {
    use FindingKind::{Crashing, Exited, JobFailed, LogPattern, NotReady, RequestsFailing, ScalingStopped, Slow, Unhealthy, UpdatePaused};
    let (chain, stack) = ([dependents, &[service.name()]].concat(), stack_of(&service.spec().labels));
    let outage = |other: &ServiceFacts| {
        let is_candidate = !chain.contains(&other.name()) && chain.len() < MAX_CHAIN;
        // A database without a restart policy stays down after it has exited with 0.
        let has_quit = |it: &Diagnosis| {
            let has_data = other.spec().may_complete() && other.spec().task.container.writable_volumes().next().is_some();
            has_data && it.findings.first().is_some_and(|finding| finding.kind == FindingKind::Completed)
        };
        let is_out =
            |it: &Diagnosis| it.health == Health::Down || (it.health == Health::Stopped || has_quit(it)) && is_missed(service, other);
        let mut theirs = is_candidate.then(|| diagnose_within(snapshot, other, &Focus::Service, &chain)).filter(is_out)?;
        theirs.findings.truncate(1);
        attribute(snapshot, other, &mut theirs, &chain);
        theirs.findings.first().map(|first| Box::new(first.root().clone()))
    };
    let dependency = || service.spec().dependencies().filter_map(|name| snapshot.service(name)).find_map(outage);
    let is_backend = |other: &&ServiceFacts| {
        let spec = other.spec();
        let has_own_clients = !spec.routes.is_empty() || !spec.ports.is_empty() && spec.task.container.volumes().next().is_none();
        stack.is_some() && stack_of(&spec.labels) == stack && !has_own_clients
    };
    let neighbor = || snapshot.services.iter().filter(is_backend).find_map(outage);
    if let Some(healthy) = diagnosis.findings.iter_mut().find(|finding| finding.kind == FindingKind::Healthy) {
        let risk =
            |root: Box<Finding>| format!("Its clients may fail all the same: it needs {}, which {}.", root.service, root.kind.predicate());
        healthy.evidence.extend(dependency().map(risk));
    }
    // A service that is down may still have a task that counts as started, but one that is stopped has none.
    let required = service.spec().depends_on.iter().filter_map(|dependency| {
        let other = snapshot.service(&dependency.service)?;
        (dependency.condition == DependencyCondition::Healthy || other.spec().mode.tasks() == Some(0)).then_some(other)
    });
    if diagnosis.health == Health::Sleeping
        && service.spec().mode.tasks() == Some(0)
        && let Some(root) = required.into_iter().find_map(outage)
    {
        diagnosis.findings.retain(|finding| finding.kind != FindingKind::ScaledToZero);
        diagnosis.findings.insert(0, cannot_wake(service, root));
        diagnosis.health = Health::Degraded;
    }
    for finding in diagnosis.findings.iter_mut().filter(|finding| finding.severity == Severity::Failing) {
        finding.root_cause = match finding.kind {
            Crashing | Exited | JobFailed | LogPattern | NotReady | Unhealthy | UpdatePaused => dependency(),
            RequestsFailing | ScalingStopped | Slow if diagnosis.health != Health::Down => dependency().or_else(neighbor),
            RequestsFailing => None,
            _ => continue,
        };
        // Neither a rollback nor a restart helps against a symptom.
        if finding.kind == RequestsFailing && (finding.root_cause.is_some() || diagnosis.health == Health::Down) {
            finding.next.clear();
        }
        let root = finding.root_cause.iter();
        finding.evidence.extend(root.map(|root| format!("The likely cause is that {} {}.", root.service, root.kind.predicate())));
    }
}

fn cannot_wake(service: &ServiceFacts, root: Box<Finding>) -> Finding {
    let summary = format!("{} is asleep and cannot start: it needs {}, which {}.", service.name(), root.service, root.kind.predicate());
    let finding = Finding::new(FindingKind::Dependency, Severity::Failing, service.name(), summary);
    Finding { root_cause: Some(root), ..finding.with_attention(Attention::Problem) }
}

/// Returns whether a service may miss one that a user has stopped. It has been deployed without a neighbor that
/// was stopped before that.
fn is_missed(service: &ServiceFacts, stopped: &ServiceFacts) -> bool {
    let stopped_at = stopped.service.history.last().map(|last| last.scaled.as_ref().map_or(last.at, |scaling| scaling.at));
    let is_declared = service.spec().dependencies().any(|name| name == stopped.name());
    !stopped.spec().mode.is_job() && (is_declared || stopped_at > service.service.history.last().map(|last| last.at))
}
