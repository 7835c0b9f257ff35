//! Decides whether a release has caused the errors of a route, and which command undoes that release.

use std::time::Duration;

use cluster_diagnosis::Finding;
use cluster_state::View;
use cluster_types::stack::deploy_number;
use cluster_types::verdict::ComparisonState;
use cluster_types::{Revision, Service, ServiceSpec, Timestamp, stack_of};

use super::condition::minutes;
use super::readings::{DEPLOY_SUSPICION, RouteRecord};
use crate::base::age::age;
use crate::queries::releases::name_of;
use crate::services::counts::running_tasks;

/// For how long a route must have worked after a release for another cause to be more likely.
const PROOF_TIME: Duration = Duration::from_secs(30);

/// A revision that has changed the containers or the routes, and the one before it.
struct Release<'v> {
    revision: &'v Revision,
    spec: &'v ServiceSpec,
    previous: &'v Revision,
    previous_spec: &'v ServiceSpec,
}

impl Release<'_> {
    /// The rollback of a stack restores the number of an earlier deploy.
    fn is_rollback(&self) -> bool {
        self.revision.restores.is_some() || deploy_number(self.spec) < deploy_number(self.previous_spec)
    }
}

fn is_release(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    old.task != new.task || old.routes != new.routes
}

/// Returns the releases of a service, the newest first.
fn releases<'v>(view: &'v View, service: &'v Service) -> impl Iterator<Item = Release<'v>> {
    service.history.iter().rev().zip(service.history.iter().rev().skip(1)).filter_map(|(revision, previous)| {
        let (spec, previous_spec) = (view.spec(service.id, revision.spec_version)?, view.spec(service.id, previous.spec_version)?);
        is_release(previous_spec, spec).then(|| Release { revision, spec, previous, previous_spec })
    })
}

/// Returns the time of the last release, if it has changed only routes, and so took effect at once.
pub(super) fn last_route_change(view: &View, service: &Service) -> Option<Timestamp> {
    releases(view, service).next().filter(|release| release.spec.task == release.previous_spec.task).map(|release| release.revision.at)
}

/// Returns the last release before a time, with the number of later ones. Errors that outlast a rollback to
/// before that release have another cause, so there is none then.
fn release_before<'v>(view: &'v View, service: &'v Service, time: Timestamp) -> Option<(usize, Release<'v>)> {
    let mut all = Vec::from_iter(releases(view, service));
    let index = all.iter().position(|release| release.revision.at <= time)?;
    let (rollbacks, deploys): (Vec<_>, Vec<_>) = all[..=index].iter().partition(|release| release.is_rollback());
    let keeps_fault = |rollback: &&Release<'_>| deploys.iter().any(|it| !is_release(it.spec, rollback.spec));
    (!all[index].is_rollback() && rollbacks.iter().all(keeps_fault)).then(|| (index, all.swap_remove(index)))
}

/// Names the last release before the errors began. Undoing it is the first step, unless the route has worked with it.
pub(super) fn with_suspected_release(mut finding: Finding, view: &View, service: &Service, record: RouteRecord, now: Timestamp) -> Finding {
    let found = release_before(view, service, record.onset);
    let found =
        found.filter(|(_, release)| now.since(release.revision.at) < DEPLOY_SUSPICION && !has_neighbor_returned(view, service, now));
    let own = found.as_ref().map(|(_, release)| release.revision.at);
    if let Some((other, release)) = changed_dependency(view, service, record, now).filter(|(_, it)| Some(it.revision.at) > own) {
        let (name, change) = (&other.spec.name, name_of(view, other, release.revision.number));
        finding.evidence.push(format!("Its dependency {name} got {change} {} ago.", age(release.revision.at, now)));
        // The earlier version of a database may be unable to read its data, so this is never the first advice.
        return finding.with_step(format!("see what has changed in {name}"), format!("cluster service history {name}"));
    }
    let Some((later_releases, release)) = found else { return finding };
    let Revision { number, at, author, .. } = release.revision;
    let update = service.update.as_ref().filter(|update| later_releases == 0 && update.started >= *at);
    // A new leader has no record of the route, but the judge would have undone a release that fails from the start.
    let is_cleared =
        service.current_judgment().is_some_and(|judgment| judgment.verdict.serves()) && service.spec.release_policy().is_some();
    let worked_until = if is_cleared { record.proven.max(record.onset) } else { record.proven };
    let has_worked = update.map_or(Some(*at), |update| update.completed).is_some_and(|since| worked_until > since.plus(PROOF_TIME));
    let message = if author.message.is_empty() { String::new() } else { format!(" ({})", author.message) };
    let proof = if has_worked { ", and worked at first" } else { "" };
    let mut change = name_of(view, service, *number);
    change[..1].make_ascii_uppercase();
    finding.evidence.push(format!("{change}{message} was deployed {} ago by {}{proof}.", age(*at, now), author.by));
    let command = undo_command(view, service, &release);
    let compared = comparison_note(service, now);
    finding.evidence.extend(compared.map(str::to_owned));
    if has_worked || compared.is_some() {
        return finding.with_step("if the logs point to that deploy, undo it", command);
    }
    let mut finding = finding.with_step("undo that deploy", command);
    finding.next.rotate_right(1);
    finding
}

/// Says what the judge's comparison with the previous version has shown about errors that occur now.
fn comparison_note(service: &Service, now: Timestamp) -> Option<&'static str> {
    let comparison = service.current_judgment().filter(|judgment| judgment.verdict.serves())?.comparison?;
    match comparison.state {
        ComparisonState::Running => Some("The leader is comparing it with the previous version, and undoes it if that does better."),
        ComparisonState::NoDifference | ComparisonState::EarlierFailed if now.since(comparison.until) < DEPLOY_SUSPICION => {
            Some("The previous version has done no better in a comparison.")
        }
        _ => None,
    }
}

/// Returns the last release of a dependency before the errors, if the route has not worked since.
fn changed_dependency<'v>(view: &'v View, service: &Service, record: RouteRecord, now: Timestamp) -> Option<(&'v Service, Release<'v>)> {
    let servers = service.spec.dependencies().filter_map(|name| view.service_by_name(name)).filter(|other| !other.spec.mode.is_job());
    let last = servers.filter_map(|other| Some((&**other, releases(view, other).next()?))).max_by_key(|(_, it)| it.revision.at);
    last.filter(|(_, Release { revision, .. })| {
        revision.at <= record.onset && record.proven <= revision.at.plus(PROOF_TIME) && now.since(revision.at) < DEPLOY_SUSPICION
    })
}

/// A rollback of the stack undoes its last release, which may have changed only other services.
fn undo_command(view: &View, service: &Service, release: &Release<'_>) -> String {
    let name = &service.spec.name;
    match crate::queries::releases::stack_to_roll_back(view, service, release.revision.number) {
        Some(stack) => format!("cluster rollback -p {stack}"),
        None if service.history.last() == Some(release.revision) => format!("cluster service rollback {name}"),
        None => format!("cluster service rollback --to {} {name}", release.previous.number),
    }
}

pub(super) fn serving_since(view: &View, service: &Service) -> Option<Timestamp> {
    running_tasks(view, service).filter(|task| task.status.is_serving()).filter_map(|task| task.life.ran).min()
}

/// Returns whether something that a service may need has just come back by itself, which explains recent errors.
fn has_neighbor_returned(view: &View, service: &Service, now: Timestamp) -> bool {
    let stack = stack_of(&service.spec.labels);
    let is_related = |other: &Service| {
        stack.is_some() && stack_of(&other.spec.labels) == stack || service.spec.dependencies().any(|name| name == other.spec.name)
    };
    let mut others = view.services().filter(|other| other.id != service.id && !other.spec.mode.is_job() && is_related(other));
    others.any(|other| {
        let settled = other.history.last().map(|last| last.at.plus(minutes(1)));
        // A container keeps running while its node is cut off.
        let reconnected = running_tasks(view, other).filter_map(|task| Some(view.node(task.node?)?.status.since)).min();
        serving_since(view, other).max(reconnected).is_some_and(|since| now.since(since) < minutes(2) && Some(since) > settled)
    })
}
