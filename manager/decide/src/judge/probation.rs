//! Watches a version that serves, and decides whether the signs of a failure are its fault.
//!
//! Where two versions can run at once, a [comparison](super::comparison) decides. Otherwise the version is judged
//! alone, on failures that the judge can produce itself and that did not occur before, so that no client can cause them.

use std::time::Duration;

use cluster_state::View;
use cluster_types::evidence::{Answer, PathReport};
use cluster_types::privileges::DASHBOARD_STACK;
use cluster_types::verdict::{ComparisonState, DEFAULT_PROBATION, Fault, FaultKind, Judgment};
use cluster_types::{Lifecycle, Service, Task, Timestamp, bug, stack_of};

use super::comparison;
use super::signs::{Signs, describe, has_broken_request, is_breakdown, stopped_for_good};
use crate::base::draft::Draft;
use crate::base::evidence::{Observation, Party, Topic};
use crate::queries::{lifecycle, releases};
use crate::services::blame::{self, Blame};
use crate::services::{admission, exits, explain, side_by_side};

/// The pause between two comparisons.
const COMPARISON_PAUSE: Duration = Duration::from_secs(15);

/// Without a comparison, the number of crashes that undo a version, and the number of failed requests in a row.
const MAX_CRASHES: usize = 2;
const MAX_FAILED_PROBES: usize = 3;

/// The time between two of those requests.
const REPLAY_INTERVAL: Duration = Duration::from_secs(1);

/// Returns whether a failure of a change could be undone.
pub(super) fn has_way_back(view: &View, service: &Service, judgment: &Judgment) -> bool {
    let release = stack_of(&service.spec.labels).zip(judgment.release).and_then(|(stack, number)| releases::find(view, stack, number));
    !judgment.fallbacks.is_empty() || release.is_some_and(|(_, release)| release.may_undo)
}

/// Returns how long a change is watched after it has begun to serve.
pub(super) fn length(view: &View, service: &Service, judgment: &Judgment) -> Duration {
    // A publication of the dashboard revokes the credentials in its earlier settings when it succeeds.
    let is_final = stack_of(&service.spec.labels) == Some(DASHBOARD_STACK) || !has_way_back(view, service, judgment);
    match lifecycle::of(view, service) {
        _ if is_final || bug!(ProbationSkipped) => Duration::ZERO,
        Lifecycle::Server | Lifecycle::MayComplete => {
            service.spec.release_policy().map_or(Duration::ZERO, |policy| policy.probation.unwrap_or(DEFAULT_PROBATION))
        }
        Lifecycle::Background if !service.is_restored_job() => DEFAULT_PROBATION,
        Lifecycle::Background | Lifecycle::Once | Lifecycle::Scheduled => Duration::ZERO,
    }
}

/// Returns whether the earlier version is running beside the one that is judged.
pub(super) fn is_comparing(judgment: &Judgment) -> bool {
    exits::is_open(judgment) && judgment.comparison.is_some_and(|comparison| comparison.state == ComparisonState::Running)
}

/// Returns the fault of a version that has traffic, once it is shown to have one.
pub(super) fn watch(draft: &mut Draft<'_>, service: &Service, judgment: &mut Judgment) -> Option<Fault> {
    if is_comparing(judgment) {
        return comparison::evaluate(draft, service, judgment);
    }
    let ended = judgment.comparison.filter(|it| it.state != ComparisonState::Impossible).map(|it| it.until.or_long_ago(draft.now));
    let signs = Signs::collect(draft, service, judgment, ended.unwrap_or(judgment.began).or_long_ago(draft.now), None);
    if signs.are_absent() {
        return None;
    }
    if let Some(task) = stopped_for_good(&signs) {
        return Some(explain::exit_fault(draft, service, task, FaultKind::Probation));
    }
    let is_impossible = judgment.comparison.is_some_and(|it| it.state == ComparisonState::Impossible);
    let Some(earlier) = side_by_side::comparable(draft, service, judgment).filter(|_| !is_impossible) else {
        return judge_alone(draft, service, judgment, &signs);
    };
    // The earlier version could not start during an outage.
    let recovered = blame::latest_outage(draft, service).map(|outage| outage.ended);
    match ended.map(|ended| ended.plus(COMPARISON_PAUSE)).max(recovered).filter(|at| *at > draft.now) {
        Some(at) => draft.judge_at(at, service.id),
        None => comparison::begin(draft, service, judgment, earlier, &signs),
    }
    None
}

fn judge_alone(draft: &mut Draft<'_>, service: &Service, judgment: &mut Judgment, signs: &Signs<'_>) -> Option<Fault> {
    draft.judge_at(draft.now.plus(REPLAY_INTERVAL), service.id);
    // A request that the earlier version never answered may crash that one too.
    let is_provoked = |crash: &Task| has_broken_request(signs, crash, |path| path.before.succeeded == 0);
    if signs.crashes.last().is_some_and(|crash| is_provoked(crash) == Some(true)) {
        // The routers forget that request soon.
        judgment.dismissed = draft.view.index();
    } else if let Some(crash) = signs.crashes.iter().filter(|crash| is_provoked(crash) == Some(false)).nth(MAX_CRASHES - 1) {
        return Some(explain::exit_fault(draft, service, crash, FaultKind::Probation));
    }
    let replica = signs.unhealthy.or(signs.replicas.first().copied())?;
    let failed_probes = failing_probes(draft, service, signs);
    // The replica has answered a probe since any outage, but it may not have renewed the connections that other requests use.
    let may_be_disconnected = failed_probes.is_none() && blame::outage_during(draft, service, replica).is_some();
    let (reason, output) = match failed_probes {
        Some(failure) => failure,
        None if signs.unhealthy.is_some() => {
            let output = replica.status.health.as_ref().map(|health| health.output.clone()).unwrap_or_default();
            (explain::stuck(draft, service, replica, "unhealthy"), output)
        }
        None => failing_path(draft, service, judgment, signs, replica)?,
    };
    let since = first_sign(draft, signs, replica);
    if blame::of_failure(draft, service, replica, since) != Blame::Version {
        return None;
    }
    if may_be_disconnected {
        // Only a new one can show whether the version works.
        draft.stop(replica);
        return None;
    }
    Some(Fault { kind: FaultKind::Probation, reason, output })
}

fn first_sign(draft: &Draft<'_>, signs: &Signs<'_>, replica: &Task) -> Timestamp {
    let unhealthy = signs.unhealthy.map(|_| replica.meta.updated.or_long_ago(draft.now));
    unhealthy.or(signs.failed_probes.last().map(|first| first.received)).unwrap_or(draft.now.minus(REPLAY_INTERVAL * 3))
}

fn failing_probes(draft: &Draft<'_>, service: &Service, signs: &Signs<'_>) -> Option<(String, String)> {
    let is_failure = |answer: &Answer| answer.quality() < admission::required(service) && is_breakdown(*answer, signs, draft.now);
    let failures = signs.failed_probes.iter().map_while(|reply| reply.answer().filter(is_failure));
    // A request that hangs in every version can block a server's only worker.
    let may_be_blocked = signs.paths.iter().any(|path| path.status == 504 && path.before.succeeded == 0 && path.now.succeeded == 0);
    let weight = |answer: Answer| match answer {
        Answer::Silent if may_be_blocked => 0,
        Answer::Silent => 2,
        _ => 1,
    };
    let last = signs.failed_probes.first().filter(|_| failures.map(weight).sum::<usize>() >= MAX_FAILED_PROBES)?;
    let label = format!("GET {}", admission::request(&service.spec)?.path());
    Some((format!("{}, although it had answered before", describe(&label, last.answer()?)), last.output().to_owned()))
}

/// Repeats a request that the earlier version has answered, and that has nothing in it that a client could choose.
fn failing_path(
    draft: &mut Draft<'_>,
    service: &Service,
    judgment: &Judgment,
    signs: &Signs<'_>,
    replica: &Task,
) -> Option<(String, String)> {
    let is_plain = |path: &PathReport| path.example.as_ref().is_some_and(|it| path.label.strip_prefix("GET ") == Some(&it.target));
    let has_worked = |path: &PathReport| path.before.succeeded > path.before.failed || bug!(EarlierFailuresIgnored);
    let path = signs.paths.iter().find(|path| has_worked(path) && is_plain(path))?;
    let own = admission::request(&service.spec);
    let example = path.example.as_ref().filter(|example| own.is_none_or(|own| own.port == example.port))?;
    let topic = Topic::Replay {
        comparison: judgment.comparison.map_or(judgment.target, |it| it.index),
        path: Some(path.key),
        party: Party::Replica,
    };
    let replies = admission::replies(draft, service, topic)?;
    let has_failed = |reply: &&Observation| reply.answer().is_some_and(|answer| is_breakdown(answer, signs, draft.now));
    let since = draft.now.minus(4 * cluster_types::evidence::PROBE_TIMEOUT).max(replica.life.ran?.or_long_ago(draft.now));
    let is_recent = |reply: &&Observation| reply.asked >= since;
    if let Some(last) =
        replies.last().filter(|_| replies.iter().rev().take_while(has_failed).filter(is_recent).count() >= MAX_FAILED_PROBES)
    {
        return Some((format!("{}, which the previous version answered", describe(&path.label, last.answer()?)), last.output().to_owned()));
    }
    if replies.last().is_none_or(|last| draft.now.since(last.received) >= REPLAY_INTERVAL) {
        admission::probe(draft, service, topic, replica, example);
    }
    None
}
