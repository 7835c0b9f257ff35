//! The rules for the availability and the updates of services, and the attribution of a service's
//! problems to a lost node or to another service.

use std::collections::BTreeMap;

use cluster_state::View;
use cluster_types::alert::Rule;
use cluster_types::backup::SCRATCH_LABEL;
use cluster_types::{ONE_OFF_LABEL, Revision, Service, ServiceId, Timestamp, UpdateState, stack_of};

use super::condition::{Condition, minutes};
use super::readings::Readings;
use super::replicas::{Replicas, dependencies, lost_node};
use super::{exits, nodes, policy, thresholds};
use crate::autoscale::Limit;

/// The authors of the rollbacks that the cluster starts by itself.
const AUTOMATIC_AUTHORS: [&str; 2] = ["rollout", "judge"];

/// The services that are down or have failed, each with the key of the alert that reports it.
type Outages = BTreeMap<ServiceId, String>;

pub(super) fn conditions(view: &View, readings: &Readings, now: Timestamp) -> Vec<Condition> {
    let is_temporary = |service: &Service| [ONE_OFF_LABEL, SCRATCH_LABEL].iter().any(|label| service.spec.labels.contains_key(*label));
    let services = view.services().filter(|service| !is_temporary(service));
    let mut found: Vec<_> = services.map(|service| (service, of_service(view, service, readings, now))).collect();
    let is_outage = |condition: &&Condition| matches!(condition.problem.rule, Rule::ServiceDown | Rule::JobFailed) && !condition.is_muted;
    let outages: Outages =
        found.iter().filter_map(|(service, all)| Some((service.id, all.iter().find(is_outage)?.group().to_owned()))).collect();
    for (service, conditions) in &mut found {
        for condition in conditions.iter_mut().filter(|condition| condition.cause.is_none()) {
            condition.cause = cause(view, service, condition.problem.rule, &outages).filter(|cause| *cause != condition.problem.key);
        }
    }
    found.into_iter().flat_map(|(_, conditions)| conditions).collect()
}

/// Returns the alert of the outage that explains a condition. Failed and slow requests can also come
/// from a service in the same stack that is not declared as a dependency.
fn cause(view: &View, service: &Service, rule: Rule, outages: &Outages) -> Option<String> {
    let failed_dependency = |of: &Service| dependencies(view, of).find(|other| outages.contains_key(&other.id));
    let is_neighbor = |other: &&Service| {
        !other.spec.mode.is_job() && stack_of(&other.spec.labels).is_some_and(|stack| Some(stack) == stack_of(&service.spec.labels))
    };
    let failed = || outages.keys().filter_map(|id| view.service(*id)).map(|other| &**other);
    let own_outage = || failed().find(|other| other.id == service.id);
    let first = match rule {
        Rule::OutOfMemory | Rule::Cpu | Rule::Memory => None,
        Rule::LogPattern => own_outage().or_else(|| failed_dependency(service)),
        Rule::RouteErrors | Rule::Latency | Rule::ScalingStopped => {
            own_outage().or_else(|| failed_dependency(service)).or_else(|| failed().find(is_neighbor))
        }
        _ => failed_dependency(service),
    };
    outages.get(&std::iter::successors(first, |other| failed_dependency(other)).take(outages.len()).last()?.id).cloned()
}

fn of_service(view: &View, service: &Service, readings: &Readings, now: Timestamp) -> Vec<Condition> {
    let policy = policy(&service.spec);
    let mut all = exits::conditions(view, service, now);
    all.extend(failed_update(view, service, now));
    all.extend(availability(view, service, now));
    all.extend(stopped_scaling(service, readings));
    all.extend(thresholds::conditions(view, service, &policy, readings, now));
    let deploy = service.history.iter().rfind(|revision| !is_automatic(revision));
    for condition in &mut all {
        (condition.is_muted, condition.problem.revision) = (policy.off, deploy.map_or(0, |revision| revision.number));
        condition.problem.details.extend(deploy.map(|revision| describe_deploy(view, service, revision)));
    }
    all
}

pub(super) fn about(service: &Service, rule: Rule, summary: String) -> Condition {
    Condition::new(rule, ("service", &service.spec.name), summary).next(format!("cluster why {}", service.spec.name))
}

fn is_automatic(revision: &Revision) -> bool {
    AUTOMATIC_AUTHORS.contains(&revision.author.by.as_str())
}

fn describe_deploy(view: &View, service: &Service, revision: &Revision) -> String {
    let image = &view.spec(service.id, revision.spec_version).unwrap_or(&service.spec).task.container.image;
    let (image, author) = (image.split('@').next().unwrap_or_default(), &revision.author);
    let message = if author.message.is_empty() { String::new() } else { format!(": {}", author.message) };
    let time = jiff::Timestamp::from_millisecond(revision.at.0.cast_signed()).unwrap_or_default().strftime("%F %R UTC");
    format!("revision {} ({image}) was deployed at {time} by {}{message}", revision.number, author.by)
}

/// An update that a user paused or rolled back is not a problem.
fn failed_update(view: &View, service: &Service, now: Timestamp) -> Option<Condition> {
    let (update, last) = (service.update.as_ref()?, service.history.last()?);
    let is_paused = matches!(update.state, UpdateState::Paused | UpdateState::RollbackPaused) && update.detail() != "by a user";
    let (outcome, reason) = match update.state {
        _ if is_paused && service.spec.mode.tasks() != Some(0) => ("is paused", update.detail()),
        UpdateState::RollbackStarted if is_automatic(last) => ("is being rolled back", last.author.message.as_str()),
        UpdateState::RollbackCompleted if is_automatic(last) && now.since(last.at) < minutes(10) => {
            ("was rolled back", last.author.message.as_str())
        }
        _ => return None,
    };
    let condition = about(service, Rule::UpdateFailed, format!("the update of service {} failed and {outcome}", service.spec.name));
    let is_resumable = is_paused && is_safe_to_resume(view, service, now);
    let condition = if is_resumable { condition.next(format!("cluster rollout resume {}", service.spec.name)) } else { condition };
    let output = exits::last_failure(view, service).and_then(|task| task.status.output.as_deref()).unwrap_or_default();
    Some(condition.details([exits::without_output(reason).to_owned()]).output(output))
}

/// Returns whether all replicas serve, and one has the current revision. A revision that has crashed lately
/// may only be between two crashes, so it must not spread to other replicas.
fn is_safe_to_resume(view: &View, service: &Service, now: Timestamp) -> bool {
    let replicas = Replicas::of(view, service, now);
    let serving = view.tasks_of_service(service.id).filter(|task| task.should_run() && task.status.is_serving());
    let (new, old): (Vec<_>, Vec<_>) = serving.partition(|task| task.spec_version == service.spec_version);
    replicas.serving == replicas.desired && !new.is_empty() && (old.is_empty() || exits::recent_crashes(view, service, now).is_empty())
}

fn availability(view: &View, service: &Service, now: Timestamp) -> Option<Condition> {
    if service.spec.mode.is_job() {
        return None;
    }
    let (Replicas { desired, serving, missing }, name) = (Replicas::of(view, service, now), &service.spec.name);
    let task = *missing.iter().find(|task| lost_node(view, task).is_none()).or(missing.first()).filter(|_| serving < desired)?;
    let condition = match serving {
        0 => about(service, Rule::ServiceDown, format!("service {name} is down")).critical().after(minutes(1)),
        _ => about(service, Rule::ServiceDegraded, format!("service {name} has only {serving} of {desired} replicas")).after(minutes(5)),
    };
    // A task that waits for its restart says less than the failure before it.
    let previous = exits::last_failure(view, service).filter(|_| task.failures > 0 && task.node.is_some() && !task.status.is_unhealthy());
    Some(Condition { cause: lost_node(view, task).map(nodes::down_key), ..exits::with_task(condition, view, previous.unwrap_or(task)) })
}

fn stopped_scaling(service: &Service, readings: &Readings) -> Option<Condition> {
    let decision = readings.scaling.get(&service.id)?;
    let limit = decision.limit.filter(|limit| matches!(limit, Limit::NoEffect | Limit::NoRoom))?;
    let summary = format!("autoscaling of service {} has stopped: {}", service.spec.name, limit.describe());
    Some(about(service, Rule::ScalingStopped, summary).details(service.unplaced.iter().map(|unplaced| unplaced.reason.clone())))
}
