//! Finds what is wrong with the cluster, and decides whom to notify and when.
//!
//! The rules turn the state and recent [`Readings`] into *conditions*, which hold at one moment. Those of
//! a service come from its diagnosis, which `cluster why` and the lists of services show too. The
//! conditions that share a cause are merged into one problem. [`overview`] lists those problems at once,
//! whereas an [`Alerter`] opens an alert only for one that lasts. Alerts and their deliveries are in the
//! replicated state, so a new leader continues where the previous one stopped.

mod alerter;
mod audience;
mod backups;
mod condition;
mod nodes;
mod outbox;
mod readings;
mod routing;
mod services;
mod snapshot;
mod suspects;
mod thresholds;
mod watchdog;

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_diagnosis::FindingKind;
use cluster_state::View;
use cluster_types::adoption::Step;
use cluster_types::alert::{Alert, Channel, Problem, Rule};
use cluster_types::{Change, Named, NamedContent, NamedKind, Object, Timestamp, stack_of};

use self::condition::Condition;

pub use self::alerter::Alerter;
pub use self::nodes::disk_pressures;
pub use self::outbox::{Delivery, Outbox, record_channel_status};
pub use self::readings::{LOG_MATCH_LIFETIME, NodeReading, Readings, ReplicaReading, StalledCommand};
pub use self::snapshot::{inspected_tasks, snapshot};
pub use self::watchdog::{Outage, Watchdog};

/// Returns the current problems, the most urgent first, each with the services that it affects and their
/// causes. It includes those that open no alert.
#[must_use]
pub fn overview(view: &View, readings: &Readings, now: Timestamp) -> Vec<(Problem, BTreeMap<String, FindingKind>)> {
    let mut all = conditions(view, readings, now);
    all.extend(channels(view).filter_map(|(named, channel)| {
        let summary = format!("notifications to {} cannot be delivered: {}", named.name, channel.failure.as_ref()?.reason);
        Some(Condition::new(Rule::ChannelFailing, ("channel", &named.name), summary).next(format!("cluster notify test {}", named.name)))
    }));
    all.extend(readings.history_failure.as_ref().map(|reason| {
        Condition::new(Rule::HistoryStopped, ("cluster", "history"), format!("the leader cannot record the history: {reason}"))
            .next("cluster top")
    }));
    all.extend(readings.stalled_commands().map(|stall| backups::stalled(stall, now)));
    let mut problems =
        Vec::from_iter(condition::by_cause(&all).values().map(|group| (condition::merge(group), condition::affected(group))));
    problems.sort_by_key(|(problem, _)| (std::cmp::Reverse(problem.severity), problem.rule));
    problems
}

/// Returns the problem of an open alert with its current cause and advice. `current` is the [`overview`].
#[must_use]
pub fn as_of_now(announced: &Problem, current: &[(Problem, BTreeMap<String, FindingKind>)]) -> Problem {
    if let Some((problem, _)) = current.iter().find(|(problem, _)| problem.key == announced.key) {
        return Problem { severity: announced.severity, ..problem.clone() };
    }
    let is_part_of_another = current.iter().any(|(_, affected)| affected.contains_key(&announced.name));
    let recovery = "This problem is no longer detected. The alert is resolved unless it returns soon.".to_owned();
    Problem {
        details: (!is_part_of_another).then_some(recovery).into_iter().chain(announced.details.clone()).collect(),
        ..announced.clone()
    }
}

/// Evaluates the rules that can open alerts.
fn conditions(view: &View, readings: &Readings, now: Timestamp) -> Vec<Condition> {
    let mut all = nodes::conditions(view, readings, now);
    all.extend(services::conditions(view, readings, now));
    all.extend(backups::conditions(view, readings, now));
    all.extend(routing::certificate_conditions(view, now));
    all.extend(failing_adoptions(view, now));
    all
}

/// How long a step may keep the services of an adoption down before that is a problem.
const SLOW_ADOPTION_STEP: std::time::Duration = std::time::Duration::from_secs(60);

/// Describes the adoptions whose services may run on neither side, or have run on both.
fn failing_adoptions(view: &View, now: Timestamp) -> impl Iterator<Item = Condition> {
    let is_slow = move |named: &Named, step: Step| step.holds_ports() && now.since(named.meta.updated) >= SLOW_ADOPTION_STEP;
    let open = crate::queries::adoptions::open(view);
    open.filter(move |(named, adoption)| !adoption.error.is_empty() || is_slow(named, adoption.step)).map(|(named, adoption)| {
        let name = &named.name;
        let condition = |summary: String| Condition::new(Rule::Adoption, ("adoption", name), summary);
        if adoption.step == Step::Switched {
            let advice = "Turn off what deploys to Docker, and check the data in bind mounts. The command below ends this alert.";
            let condition = condition(format!("{name} has run in Docker beside the cluster"));
            return condition.details([adoption.error.clone(), advice.to_owned()]).next(format!("cluster adopt {name}"));
        }
        let condition = condition(format!("the adoption of {name} cannot complete its step {}", adoption.step.word()));
        let cause = if adoption.error.is_empty() { "It has taken over a minute, and connections may be waiting." } else { &adoption.error };
        let condition = condition.details([cause.to_owned()]).next("cluster adopt");
        if adoption.step.holds_ports() { condition.critical() } else { condition }
    })
}

/// Returns the notification channels, by name.
pub fn channels(view: &View) -> impl Iterator<Item = (&Arc<Named>, &Channel)> {
    view.named_of(NamedKind::Channel, "").filter_map(|named| Some((named, named.content.channel()?)))
}

/// Returns the open and recently resolved alerts.
pub fn all(view: &View) -> impl Iterator<Item = (&Arc<Named>, &Alert)> {
    view.named_of(NamedKind::Alert, "").filter_map(|named| Some((named, named.content.alert()?)))
}

/// Returns whether a silence suppresses the notifications of a problem.
#[must_use]
pub fn is_silenced(view: &View, problem: &Problem, now: Timestamp) -> bool {
    let stack =
        view.service_by_name(&problem.name).filter(|_| problem.kind == "service").and_then(|service| stack_of(&service.spec.labels));
    view.named_of(NamedKind::Silence, "").filter_map(|named| named.content.silence()).any(|silence| {
        now < silence.until
            && silence.rule.is_none_or(|rule| rule == problem.rule)
            && silence.target.as_deref().is_none_or(|target| target == problem.name || Some(target) == stack)
    })
}

/// Returns the change that gives an object new content, unless it already has that content.
fn replace(named: &Named, content: NamedContent) -> Option<Change> {
    (content != named.content)
        .then(|| Change::Update { object: Object::Named(Arc::new(Named { content, ..named.clone() })), expect: named.meta.version })
}

#[cfg(test)]
mod tests;
