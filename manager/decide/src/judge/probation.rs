//! Watches a version that serves, and decides whether the signs of a failure are its fault.
//!
//! Where two versions can run at once, a [comparison](super::comparison) decides. Otherwise the version is judged
//! [alone](super::alone).

use std::time::Duration;

use cluster_state::View;
use cluster_types::privileges::DASHBOARD_STACK;
use cluster_types::verdict::{ComparisonState, DEFAULT_PROBATION, Fault, FaultKind, Judgment};
use cluster_types::{Lifecycle, Service, Timestamp, bug, stack_of};

use super::signs::{Signs, stopped_for_good};
use super::{alone, comparison};
use crate::base::draft::Draft;
use crate::queries::{lifecycle, releases};
use crate::services::{blame, explain, side_by_side, witness};

/// The pause between two comparisons. It grows while a change stays that fails like the earlier version.
const COMPARISON_PAUSE: Duration = Duration::from_secs(15);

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
    witness::is_open(judgment) && judgment.comparison.is_some_and(|comparison| comparison.state == ComparisonState::Running)
}

/// Returns the fault of a version that has traffic, once it is shown to have one.
pub(super) fn watch(draft: &mut Draft<'_>, service: &Service, judgment: &mut Judgment) -> Option<Fault> {
    if is_comparing(judgment) {
        return comparison::evaluate(draft, service, judgment);
    }
    let is_impossible = judgment.comparison.is_some_and(|it| matches!(it.state, ComparisonState::Impossible | ComparisonState::Restarted));
    let ended = judgment.comparison.filter(|_| !is_impossible).map(|it| it.until.or_long_ago(draft.now));
    let signs = Signs::collect(draft, service, judgment, ended.unwrap_or(judgment.began).or_long_ago(draft.now), None);
    if signs.are_absent() {
        return None;
    }
    if let Some(task) = stopped_for_good(&signs) {
        return Some(explain::exit_fault(draft, service, task, FaultKind::Probation));
    }
    let Some(earlier) = side_by_side::comparable(draft, service, judgment).filter(|_| !is_impossible) else {
        return alone::fault(draft, service, judgment, &signs, length(draft.view, service, judgment));
    };
    // The earlier version could not start during an outage.
    let recovered = blame::latest_outage(draft, service).map(|outage| outage.ended);
    let pause = |ended: Timestamp| match judgment.stays {
        true => (ended.since(judgment.began) / 4).clamp(COMPARISON_PAUSE, DEFAULT_PROBATION),
        false => COMPARISON_PAUSE,
    };
    match ended.map(|ended| ended.plus(pause(ended))).max(recovered).filter(|at| *at > draft.now) {
        Some(at) => draft.judge_at(at, service.id),
        None if signs.awaits_routers => {}
        None => comparison::begin(draft, service, judgment, earlier, &signs),
    }
    None
}
