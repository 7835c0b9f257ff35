//! Runs the earlier version beside one that is suspected, and blames that one only for what the earlier one does better
//! at the same time. Neither an outage that the cluster cannot see nor a client can then undo a good release.
//!
//! Two fresh containers start on the node of a replica, one of each version. Both get the failed `GET` requests again,
//! and the routers send them live requests for the failing paths, of any method. A replica is asked too, because
//! it may have broken only with time. A [`Trial`] weighs the results.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::evidence::{Diversion, PathReport, Quality};
use cluster_types::verdict::{Comparison, ComparisonState, DEFAULT_PROBATION, Fallback, Fault, FaultKind, Judgment};
use cluster_types::{Service, ServiceSpec, Task, TaskState, Timestamp};

use super::copies::{self, Role};
use super::signs::{Signs, stopped_for_good};
use super::trial::{Containers, Trial, request_of};
use crate::base::draft::Draft;
use crate::base::evidence::{Party, Topic};
use crate::services::admission::Admission;
use crate::services::exits::life_of;
use crate::services::rollout::probation::lost_port;
use crate::services::{admission, blame, explain, side_by_side};

/// The shortest comparison. It also lasts for as long as the replicas took to fail, and half as long again.
const MIN_LENGTH: Duration = Duration::from_secs(30);

/// How long a node may take to start the earlier version, which it may have to download.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The number of failures with which the earlier version shows that it is no better at a path.
const ACQUITTING_FAILURES: u64 = 3;

/// The longest time between two looks at a comparison.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Starts a comparison, unless the copies of the last one still exist.
pub(super) fn begin(draft: &mut Draft<'_>, service: &Service, judgment: &mut Judgment, earlier: &Arc<ServiceSpec>, signs: &Signs<'_>) {
    let view = draft.view;
    draft.judge_again(service.id);
    if [Role::Current, Role::Earlier].into_iter().any(|role| copies::find(view, service.id, role).is_some()) {
        return;
    }
    let suspects = signs.unhealthy.iter().chain(&signs.slow).chain(signs.crashes.iter().rev()).chain(&signs.replicas).copied();
    let mut nodes = suspects.chain(view.tasks_of_service(service.id).filter(|task| task.should_run())).filter_map(|task| task.node);
    // Without a host that works, nothing can be learned about the version.
    let Some(node) = nodes.find(|node| !draft.is_unfit(*node) && draft.node(*node).is_some_and(|node| node.is_schedulable())) else {
        return draft.judge_at(draft.now.plus(CHECK_INTERVAL), service.id);
    };
    let running = view.tasks_of_service(service.id).filter(|task| task.should_run() && task.spec_version >= judgment.target);
    let age = signs.replicas.iter().copied().chain(running).filter_map(|task| task.life.ran).min().map(|ran| draft.now.since(ran));
    let time_to_fail = signs.crashes.last().map(|task| life_of(task)).or(age).unwrap_or_default();
    let time_to_start = signs.slow.map(|task| admission::time_limit(draft, service, task)).unwrap_or_default();
    let until = draft.now.plus((MIN_LENGTH + time_to_fail.mul_f32(1.5)).min(DEFAULT_PROBATION).max(MIN_LENGTH + time_to_start));
    let has_started = copies::start(draft, service, &[(Role::Current, &service.spec), (Role::Earlier, earlier)], Some(node));
    let state = if has_started { ComparisonState::Running } else { ComparisonState::Impossible };
    judgment.comparison = Some(Comparison { since: draft.now, index: view.index(), until, state, is_of_start: signs.fails_to_start });
}

/// Returns the fault that a running comparison has shown. If it can show none, it is ended.
pub(super) fn evaluate(draft: &mut Draft<'_>, service: &Service, judgment: &mut Judgment) -> Option<Fault> {
    let comparison = judgment.comparison?;
    draft.judge_again(service.id);
    draft.judge_at(draft.now.plus(CHECK_INTERVAL), service.id);
    let state = match Containers::of(draft, service, judgment, comparison) {
        Err(state) => state,
        Ok(containers) => {
            let diversion = containers.as_ref().and_then(|it| it.diversion(draft, service, judgment));
            let signs = Signs::collect(draft, service, judgment, judgment.began.or_long_ago(draft.now), diversion);
            let stopped = stopped_for_good(&signs).map(|task| explain::exit_fault(draft, service, task, FaultKind::Probation));
            if stopped.is_none() && signs.fails_to_start && !comparison.is_of_start {
                // The next one follows at once.
                judgment.comparison = None;
                return None;
            }
            let Some(containers) = containers else { return stopped };
            if let Some(slow) = signs.slow.filter(|_| containers.fresh.is_some()) {
                replace_if_stuck(draft, service, comparison, slow);
            }
            let until = containers.end(draft, service, comparison, &signs);
            let fault = stopped.or_else(|| Trial { service, judgment, comparison, signs: &signs, containers }.fault(draft));
            if fault.is_some() || draft.now <= until && !comparison.since.is_ahead_of(draft.now) {
                return fault;
            }
            if !signs.are_absent() {
                distrust_fallback(judgment);
            }
            ComparisonState::NoDifference
        }
    };
    if state == ComparisonState::EarlierFailed {
        distrust_fallback(judgment);
    }
    if state != ComparisonState::Impossible {
        judgment.dismissed = draft.view.index();
    }
    judgment.comparison = Some(Comparison { until: draft.now, state, ..comparison });
    None
}

/// Stops a replica that still does not answer, although a later container of its version does. It has met an outage.
fn replace_if_stuck(draft: &mut Draft<'_>, service: &Service, comparison: Comparison, replica: &Task) {
    if replica.life.ran < Some(comparison.since) && admission::is_refused(draft, service, replica) {
        draft.stop(replica);
    }
}

/// Gives up a fallback that has not finished its own probation, and that fails like its successor. It may have brought
/// the fault, so the next comparison is with the version before it, and a return undoes both.
fn distrust_fallback(judgment: &mut Judgment) {
    if let [_, .., Fallback { release, .. }] = judgment.fallbacks[..]
        && side_by_side::left_rival(judgment).is_none()
    {
        judgment.release = release.or(judgment.release);
        judgment.fallbacks.pop();
    }
}

/// Returns whether the live requests for a path speak against the new version so far. On a quiet site, they need
/// longer than the rest of a comparison to become conclusive.
fn is_one_sided(path: &PathReport) -> bool {
    path.current.failed >= path.current.succeeded.max(1) && path.earlier.failed == 0 && needs_live_requests(path)
}

/// Returns whether live requests for a path can still show a difference. The earlier version must not answer any others.
fn needs_live_requests(path: &PathReport) -> bool {
    let PathReport { now, before, current, earlier, .. } = path;
    let is_unknown_to_earlier = before.succeeded + earlier.succeeded == 0 && before.rejected + earlier.rejected > 0;
    let fails_alike = earlier.failed >= ACQUITTING_FAILURES && current.failure_share() <= 2.0 * earlier.failure_share();
    let has_recovered = current.failed == 0 && current.total() as f64 * now.failure_share() >= ACQUITTING_FAILURES as f64 * 2.0;
    !is_unknown_to_earlier && !fails_alike && !has_recovered
}

impl<'v> Containers<'v> {
    /// Returns `None` while the earlier version is starting, or how the comparison ends.
    fn of(draft: &mut Draft<'v>, service: &Service, judgment: &Judgment, comparison: Comparison) -> Result<Option<Self>, ComparisonState> {
        let (view, since) = (draft.view, comparison.since.or_long_ago(draft.now));
        let is_late = draft.now.since(since) >= START_TIMEOUT;
        let waiting = || if is_late { Err(ComparisonState::Impossible) } else { Ok(None) };
        let [copy, control] = [Role::Current, Role::Earlier].map(|role| copies::find(view, service.id, role));
        let Some((copy, earlier)) = copy.zip(control.and_then(|control| copies::task(view, control))) else { return waiting() };
        let earlier_spec = side_by_side::rival(view, service, judgment).ok_or(ComparisonState::Impossible)?;
        // Both containers may have lost their connections, in different ways.
        let is_disturbed = blame::latest_outage(draft, service).is_some_and(|outage| outage.restarted.is_none_or(|at| at > since));
        let has_lost_host = earlier.node.is_some_and(|node| draft.is_unfit(node) || draft.node(node).is_none_or(|it| !it.is_schedulable()));
        if is_disturbed || has_lost_host || earlier.status.cause().is_some_and(|cause| cause.is_host_fault()) {
            return Err(ComparisonState::NoDifference);
        }
        match earlier.status.state {
            TaskState::Running => {}
            state if state.is_terminal() && earlier.has_started() => return Err(ComparisonState::EarlierFailed),
            state if state.is_terminal() => return Err(ComparisonState::Impossible),
            // A health check may take long to pass.
            TaskState::Starting if draft.now.since(since) < service.spec.update.progress_deadline => return Ok(None),
            TaskState::Starting => return Err(ComparisonState::EarlierFailed),
            _ => return waiting(),
        }
        let request = request_of(service, earlier_spec);
        let answer = earlier.status.is_serving().then(|| admission::of(draft, service, earlier, request.as_ref(), since));
        if admission::overdue(draft, service, earlier, answer.as_ref()).is_some() {
            return Err(ComparisonState::EarlierFailed);
        }
        let request = admission::request(&service.spec);
        let fresh = copies::task(view, copy).filter(|task| task.status.is_serving());
        let fresh = fresh.filter(|task| lost_port((earlier, earlier_spec), (task, &service.spec)).is_none());
        let fresh = fresh.filter(|task| admission::of(draft, service, task, request.as_ref(), since).has_passed());
        Ok(answer.filter(Admission::has_passed).map(|_| Self { earlier, earlier_spec, copy, fresh }))
    }

    /// Returns when the comparison ends, unless it shows a fault before.
    fn end(&self, draft: &Draft<'_>, service: &Service, comparison: Comparison, signs: &Signs<'_>) -> Timestamp {
        let planned = comparison.until.plus(self.earlier.life.ran.unwrap_or_default().since(comparison.since));
        let is_starting = comparison.is_of_start && copies::task(draft.view, self.copy).is_some_and(|task| !task.status.is_serving());
        let for_start = is_starting.then(|| comparison.since.plus(service.spec.update.progress_deadline + MIN_LENGTH));
        let for_requests = signs.paths.iter().any(is_one_sided).then(|| comparison.since.plus(DEFAULT_PROBATION));
        for_start.into_iter().chain(for_requests).fold(planned, Timestamp::max)
    }

    /// Returns the requests that the routers must send to the containers. They use the ports of the current routes.
    fn diversion(&self, draft: &Draft<'_>, service: &Service, judgment: &Judgment) -> Option<Diversion> {
        let ports = |spec: &ServiceSpec| std::collections::BTreeSet::from_iter(spec.routes.iter().map(|route| route.port));
        let traffic = draft
            .measurements
            .evidence
            .as_ref()?
            .latest_traffic(service.id)
            .filter(|_| ports(&service.spec) == ports(self.earlier_spec))?;
        let is_recent = |path: &&PathReport| traffic.at.minus(path.failed_ago) >= judgment.began.or_long_ago(draft.now);
        let suspects = traffic.paths.iter().filter(is_recent).filter(|path| super::signs::fails_more_often(path));
        // A `GET` request is replayed first, so that no client learns that the earlier version lacks its path.
        let is_known = |path: &PathReport| {
            let topic =
                judgment.comparison.map(|it| Topic::Replay { comparison: it.index, path: Some(path.key), party: Party::EarlierWithFresh });
            let replayed = topic.and_then(|topic| admission::replies(draft, service, topic)?.last()?.answer());
            path.example.is_none() || path.before.succeeded > 0 || replayed.is_some_and(|it| it.quality() != Quality::ClientError)
        };
        let paths = suspects.filter(|path| needs_live_requests(path) && is_known(path)).map(|path| path.key).collect();
        Some(Diversion { current: admission::address_of(draft, self.fresh?)?, earlier: admission::address_of(draft, self.earlier)?, paths })
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::evidence::{Counts, PathKey};

    use super::*;

    #[test]
    fn the_earlier_version_gets_live_requests_only_while_they_can_show_a_difference() {
        let counts = |succeeded, failed, rejected| Counts { succeeded, failed, rejected };
        let suspect = PathReport {
            key: PathKey::of("POST", "/pay"),
            label: "POST /pay".to_owned(),
            example: None,
            proven: None,
            status: 500,
            now: counts(0, 9, 0),
            streak: 9,
            failed_ago: Duration::ZERO,
            broken_ago: None,
            before: counts(9, 0, 0),
            current: counts(0, 3, 0),
            earlier: counts(0, 0, 0),
        };
        let cases = [
            ("the new version fails alone", PathReport { earlier: counts(3, 0, 0), ..suspect.clone() }, true),
            ("both fail", PathReport { earlier: counts(0, 3, 0), ..suspect.clone() }, false),
            ("the path is new", PathReport { before: counts(0, 0, 0), earlier: counts(0, 0, 1), ..suspect.clone() }, false),
            ("one success may be luck", PathReport { current: counts(1, 0, 0), ..suspect.clone() }, true),
            ("the path has recovered", PathReport { current: counts(6, 0, 0), ..suspect.clone() }, false),
        ];
        for (case, path, is_needed) in cases {
            assert_eq!(needs_live_requests(&path), is_needed, "{case}");
        }
    }
}
