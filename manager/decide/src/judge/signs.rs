//! Collects the signs that a version which serves may be broken. They raise a suspicion, and prove nothing yet.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::evidence::{Answer, Diversion, PathReport, ProbeRequest, Quality, TrafficQuery};
use cluster_types::verdict::Judgment;
use cluster_types::{NodeState, Service, Task, TaskState, Timestamp, bug};

use super::starts;
use crate::base::draft::Draft;
use crate::base::evidence::{Observation, Topic, Traffic};
use crate::base::plan::WATCH_PERIOD;
use crate::networking::canary_share::first_revision;
use crate::services::admission::{self, Admission, START_TIMEOUT};
use crate::services::blame::{self, Blame};
use crate::services::exits::{is_crash, is_own, life_of};
use crate::services::witness;

/// The time between two probes of a quiet site, and between two after one has failed.
const WATCH_INTERVAL: Duration = Duration::from_secs(5);
const SUSPICIOUS_WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// The number of failures in a row, and the share of all requests for a path, from which that path is suspect.
const SUSPECT_STREAK: u64 = 3;
const SUSPECT_SHARE: f64 = 0.01;

/// How long after a crash the routers' reports show the requests that it has broken off.
const REPORT_LAG: Duration = Duration::from_secs(1);

/// How long a container counts as starting if no probe can show that it works.
pub(super) const UNPROBED_START: Duration = Duration::from_secs(15);

/// Two starts within this time meet the same conditions.
pub(super) const START_WINDOW: Duration = Duration::from_secs(5);

/// What is wrong with a version.
#[derive(Debug, Default)]
pub(super) struct Signs<'v> {
    /// The exits for which nothing else is to blame, the oldest first.
    pub(super) crashes: Vec<&'v Arc<Task>>,
    /// A replica whose health check fails.
    pub(super) unhealthy: Option<&'v Arc<Task>>,
    /// A new replica that may not become ready in time.
    pub(super) slow: Option<&'v Arc<Task>>,
    /// Whether there is such a replica, or one has just exited before it has worked.
    pub(super) fails_to_start: bool,
    /// Whether that depends on the routers' next reports.
    pub(super) awaits_routers: bool,
    /// The latest probes, as long as they have all failed.
    pub(super) failed_probes: Vec<Observation>,
    /// The paths whose requests fail more often than before.
    pub(super) paths: Vec<PathReport>,
    /// Whether routers report on the requests, and their latest reports.
    has_routers: bool,
    pub(super) traffic: Option<Arc<Traffic>>,
    /// The running replicas of the version that have worked, and whose hosts do. The oldest is first.
    pub(super) replicas: Vec<&'v Arc<Task>>,
}

impl<'v> Signs<'v> {
    /// Collects the signs since a time, and asks for new ones. `diversion` is what the routers must do meanwhile.
    pub(super) fn collect(
        draft: &mut Draft<'v>,
        service: &Service,
        judgment: &Judgment,
        since: Timestamp,
        diversion: Option<Diversion>,
    ) -> Self {
        let (view, mut signs, mut unproven) = (draft.view, Self::default(), Vec::new());
        let recent = view.tasks_of_service(service.id).filter(|task| task.should_run() || task.life.ended_at > judgment.dismissed);
        for task in recent.filter(|task| is_own(view, service, task)) {
            if task.life.ended_at > judgment.dismissed && is_crash(service, judgment, task) {
                signs.crashes.extend((blame::of_exit(draft, service, task) == Blame::Version).then_some(task));
            } else if task.should_run() && has_worked(draft, service, judgment, task) {
                signs.replicas.push(task);
            } else if task.should_run() {
                unproven.push(task);
            }
        }
        replace_unrecovered(draft, service, &unproven);
        signs.crashes.sort_by_key(|task| (task.life.ended_at, task.id));
        signs.replicas.sort_by_key(|task| (task.life.ran, task.id));
        signs.unhealthy = signs.replicas.iter().copied().find(|task| task.status.is_unhealthy());
        signs.slow = starts::slow_task(draft, service, judgment);
        if draft.measurements.evidence.is_some() && !service.spec.mode.is_job() {
            // Any version fails requests during an outage.
            let since = blame::latest_outage(draft, service).map_or(since, |outage| outage.ended.max(since));
            signs.add_probes(draft, service, since);
            signs.add_traffic(draft, service, judgment, since, diversion);
        }
        let recent = signs.crashes.iter().filter(|crash| crash.life.ended >= Some(draft.now.minus(START_WINDOW)));
        let starts = Vec::from_iter(recent.filter(|crash| is_failed_start(draft, service, crash)).map(|crash| is_provoked(&signs, crash)));
        signs.fails_to_start = signs.slow.is_some() || starts.contains(&Some(false));
        signs.awaits_routers = !signs.fails_to_start && starts.contains(&None);
        signs
    }

    pub(super) fn are_absent(&self) -> bool {
        self.crashes.is_empty() && self.unhealthy.is_none() && self.slow.is_none() && self.failed_probes.is_empty() && self.paths.is_empty()
    }

    /// Returns whether the version has answered any request lately, which one that hangs has not.
    pub(super) fn is_responsive(&self, now: Timestamp) -> bool {
        self.traffic
            .as_ref()
            .and_then(|traffic| traffic.last_success)
            .is_some_and(|at| now.since(at) < cluster_types::evidence::PROBE_TIMEOUT)
    }

    /// Probes the replicas in turn. One that has failed is asked again.
    fn add_probes(&mut self, draft: &mut Draft<'_>, service: &Service, since: Timestamp) {
        let Some((request, required)) = watch_request(service) else { return };
        let replies = admission::replies(draft, service, Topic::Watch).unwrap_or_default();
        let since = self.replicas.first().and_then(|oldest| oldest.life.ran).map_or(since, |at| at.max(since));
        let has_failed = |reply: &&Observation| reply.asked >= since && reply.answer().is_some_and(|answer| answer.quality() < required);
        self.failed_probes = replies.iter().rev().take_while(has_failed).cloned().collect();
        let interval = if self.failed_probes.is_empty() { WATCH_INTERVAL } else { SUSPICIOUS_WATCH_INTERVAL };
        let next = replies.last().map_or(draft.now, |last| last.received.plus(interval));
        if next > draft.now {
            return draft.judge_at(next, service.id);
        }
        let turn = replies.last().map_or(0, |last| last.number) - self.failed_probes.len() as u64;
        let chosen = usize::try_from(turn).ok().and_then(|turn| turn.checked_rem(self.replicas.len()));
        chosen.into_iter().for_each(|chosen| admission::probe(draft, service, Topic::Watch, self.replicas[chosen], &request));
    }

    fn add_traffic(
        &mut self,
        draft: &mut Draft<'_>,
        service: &Service,
        judgment: &Judgment,
        since: Timestamp,
        diversion: Option<Diversion>,
    ) {
        (self.has_routers, self.traffic) = (!service.spec.routes.is_empty(), watch_traffic(draft, service, judgment, diversion));
        let Some(traffic) = self.traffic.as_ref().filter(|_| !bug!(FailingPathIgnored)) else { return };
        let is_recent = |path: &&PathReport| traffic.at.minus(path.failed_ago) >= since;
        self.paths = traffic.paths.iter().filter(is_recent).filter(|path| fails_more_often(path)).cloned().collect();
    }
}

/// Returns the worst answer to a probe that raises no suspicion, if the service answers probes. A server error always
/// does, because the earlier version may have given its own only during an outage.
pub(super) fn expected(service: &Service) -> Option<Quality> {
    Some(admission::required(service)).filter(|required| *required >= Quality::ServerError).map(|it| it.max(Quality::ClientError))
}

/// Returns the request with which the replicas are watched, and the worst answer that they may give.
fn watch_request(service: &Service) -> Option<(ProbeRequest, Quality)> {
    let may_sleep = service.spec.starts_on_request() || service.spec.task.container.sleep_after().is_some();
    admission::request(&service.spec).zip(expected(service)).filter(|_| !may_sleep)
}

/// Returns whether a task has answered its probe well, or `None` if the service's tasks are not probed.
pub(super) fn has_answered(draft: &Draft<'_>, service: &Service, task: &Task) -> Option<bool> {
    let (_, required) = watch_request(service).filter(|_| draft.measurements.evidence.is_some())?;
    Some(admission::last_answer(draft, service, task).is_some_and(|answer| answer.quality() >= required))
}

/// Returns whether a task has exited before it has worked.
pub(super) fn is_failed_start(draft: &Draft<'_>, service: &Service, crash: &Task) -> bool {
    !has_answered(draft, service, crash).unwrap_or(life_of(crash) > UNPROBED_START)
}

/// Asks the routers to keep reporting the requests of a service, and returns their latest reports.
pub(super) fn watch_traffic(
    draft: &mut Draft<'_>,
    service: &Service,
    judgment: &Judgment,
    diversion: Option<Diversion>,
) -> Option<Arc<Traffic>> {
    let evidence = draft.measurements.evidence.clone().filter(|_| !service.spec.routes.is_empty())?;
    let last_earlier = judgment.fallbacks.last().map_or(0, |fallback| fallback.revision);
    let first_new = first_revision(draft.view, service).max(last_earlier + 1);
    let query = TrafficQuery { service: service.id, first_new, last_earlier, diversion };
    let traffic = evidence.traffic(&query);
    draft.watched.push(query);
    draft.judge_at(draft.now.plus(WATCH_PERIOD / 2), service.id);
    traffic
}

pub(super) fn fails_more_often(path: &PathReport) -> bool {
    let (now, before) = (path.now.failure_share(), path.before.failure_share());
    let could_work = path.before.succeeded > 0 || path.before.failed == 0;
    path.streak >= SUSPECT_STREAK && could_work || now >= SUSPECT_SHARE && now > 2.0 * before
}

/// A task that has started since the update may still be loading, and one that has lost a dependency may never
/// recover in any version. Their failures count only after they have answered.
fn has_worked(draft: &mut Draft<'_>, service: &Service, judgment: &Judgment, task: &Task) -> bool {
    let is_fit =
        task.node.and_then(|node| draft.node(node)).is_some_and(|it| it.status.state == NodeState::Ready && !draft.is_unfit(it.id));
    let Some(ran) = task.life.ran.filter(|_| task.status.state == TaskState::Running && is_fit) else { return false };
    let has_had_its_time =
        starts::has_served(judgment, task) || draft.now.since(ran) >= START_TIMEOUT && !witness::is_needed(draft, service);
    let since = match blame::outage_during(draft, service, task) {
        Some(outage) if outage.ended > draft.now => {
            draft.judge_at(outage.ended, service.id);
            return false;
        }
        Some(outage) => outage.ended,
        None if has_had_its_time => return true,
        None => ran,
    };
    let may_sleep = service.spec.task.container.sleep_after().is_some();
    let request = admission::request(&service.spec).filter(|_| !may_sleep);
    let admission = task.status.is_serving().then(|| admission::of(draft, service, task, request.as_ref(), since));
    matches!(admission, Some(Admission::Passed(answer)) if answer.map(Answer::quality).is_none_or(|it| Some(it) >= expected(service)))
}

/// Stops a replica that has not recovered from an outage, because only a new one can show whether the version works.
/// The others follow one at a time, and only if that has helped.
fn replace_unrecovered(draft: &mut Draft<'_>, service: &Service, unproven: &[&Arc<Task>]) {
    let has_failed_to_recover = |task: &&Arc<Task>| {
        let last = admission::replies(draft, service, Topic::Admission(task.id)).and_then(|replies| replies.last().cloned());
        let outage = blame::outage_during(draft, service, task);
        outage.zip(last).is_some_and(|(outage, last)| last.answer().is_some() && last.asked >= outage.ended.plus(blame::AFTERMATH))
    };
    if let Some(task) = unproven.first().filter(|_| unproven.iter().all(has_failed_to_recover)) {
        draft.stop(task);
    }
}

/// Returns a crashed task that its restart policy leaves down.
pub(super) fn stopped_for_good<'v>(signs: &Signs<'v>) -> Option<&'v Arc<Task>> {
    signs.crashes.iter().copied().find(|task| task.should_run() && task.not_before.is_none())
}

/// Returns whether a request that may have caused a crash has been broken off, or `None` until the routers have
/// reported. `counts` selects the paths whose requests could have.
pub(super) fn has_broken_request(signs: &Signs<'_>, crash: &Task, counts: impl Fn(&PathReport) -> bool) -> Option<bool> {
    let ended = crash.life.ended.unwrap_or_default();
    if !signs.has_routers {
        return Some(false);
    }
    let traffic = signs.traffic.as_ref()?;
    let is_near = |path: &PathReport| path.broken_ago.is_some_and(|ago| traffic.at.minus(ago).plus(5 * REPORT_LAG) >= ended);
    (traffic.at >= ended.plus(REPORT_LAG)).then(|| traffic.paths.iter().any(|path| is_near(path) && counts(path)))
}

/// Like [`has_broken_request`], for the requests that the earlier version never answered. They may crash that one too.
pub(super) fn is_provoked(signs: &Signs<'_>, crash: &Task) -> Option<bool> {
    has_broken_request(signs, crash, |path| path.before.succeeded == 0)
}

/// Returns whether an answer shows that a replica is broken. One that is merely overloaded still answers others.
pub(super) fn is_breakdown(answer: Answer, signs: &Signs<'_>, now: Timestamp) -> bool {
    let may_be_overload = matches!(answer, Answer::Silent | Answer::Status(503 | 504));
    answer.quality() <= Quality::ServerError && !(may_be_overload && signs.is_responsive(now))
}

/// Describes the answer to a request: `GET /pay gets status 500`.
pub(super) fn describe(label: &str, answer: Answer) -> String {
    format!("{label} gets {answer}")
}
