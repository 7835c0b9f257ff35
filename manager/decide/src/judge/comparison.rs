//! Runs the earlier version beside one that is suspected, and blames that one only for what the earlier one does better
//! at the same time. Neither an outage that the cluster cannot see nor a client can then undo a good release.
//!
//! Two fresh containers start on the node of a replica, one of each version. Both get the failed `GET` requests again,
//! and the routers send them live requests for the failing paths, of any method. A replica is asked too, because
//! it may have broken only with time.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::evidence::{Answer, Counts, Diversion, PROBE_TIMEOUT, PathKey, PathReport, ProbeRequest, Quality};
use cluster_types::verdict::{Comparison, ComparisonState, DEFAULT_PROBATION, Fallback, Fault, FaultKind, Judgment};
use cluster_types::{Service, ServiceSpec, Task, TaskState, Timestamp, bug};

use super::copies::{self, Role};
use super::signs::{Signs, describe, expected, has_broken_request, is_breakdown, stopped_for_good};
use super::statistics::{Tally, is_clearly_worse};
use crate::base::draft::Draft;
use crate::base::evidence::{Observation, Party, Topic};
use crate::services::admission::Admission;
use crate::services::blame::{self, Blame};
use crate::services::exits::{is_crash, life_of};
use crate::services::{admission, explain};

/// The shortest comparison. It also lasts for as long as the replicas took to fail, and half as long again.
const MIN_LENGTH: Duration = Duration::from_secs(30);

/// How long a node may take to start the earlier version, which it may have to download.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// How long the earlier version must outlive a crash, and the longest life that it must show before that counts.
const SURVIVAL: Duration = Duration::from_secs(2);
const MAX_REQUIRED_LIFE: Duration = Duration::from_secs(15);

/// How long after a crash the routers still report a request that has caused it. Their `PathBook` keeps a failure for 30
/// seconds, and the request may precede the crash by 5.
const REQUEST_MEMORY: Duration = Duration::from_secs(24);

/// The number of failures with which the earlier version shows that it is no better at a path.
const ACQUITTING_FAILURES: u64 = 3;

/// The number of paths that are replayed, and the time between the first rounds and between later ones.
const MAX_REPLAYED_PATHS: usize = 3;
const QUICK_ROUNDS: u64 = 24;
const ROUND_INTERVALS: (Duration, Duration) = (Duration::from_millis(150), Duration::from_secs(1));

/// How many rounds a round counts for in which the new version gives no response, while the earlier one is quick.
/// Such a round takes long, or needs a restart. A fresh container gets a second chance, and a replica has had its own.
const MUTE_WEIGHTS: (u64, u64) = (4, 7);

/// The interval of a health check that does not set one.
const DEFAULT_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Starts a comparison, unless the copies of the last one still exist.
pub(super) fn begin(draft: &mut Draft<'_>, service: &Service, judgment: &mut Judgment, earlier: &Arc<ServiceSpec>, signs: &Signs<'_>) {
    let view = draft.view;
    draft.judge_again(service.id);
    if [Role::Current, Role::Earlier].into_iter().any(|role| copies::find(view, service.id, role).is_some()) {
        return;
    }
    let suspects = signs.unhealthy.iter().chain(signs.crashes.iter().rev()).chain(&signs.replicas).copied();
    let mut nodes = suspects.chain(view.tasks_of_service(service.id).filter(|task| task.should_run())).filter_map(|task| task.node);
    // Without a host that works, nothing can be learned about the version.
    let Some(node) = nodes.find(|node| !draft.is_unfit(*node) && draft.node(*node).is_some_and(|node| node.is_schedulable())) else {
        return draft.judge_at(draft.now.plus(ROUND_INTERVALS.1), service.id);
    };
    let running = view.tasks_of_service(service.id).filter(|task| task.should_run() && task.spec_version >= judgment.target);
    let age = signs.replicas.iter().copied().chain(running).filter_map(|task| task.life.ran).min().map(|ran| draft.now.since(ran));
    let time_to_fail = signs.crashes.last().map(|task| life_of(task)).or(age).unwrap_or_default();
    let until = draft.now.plus((MIN_LENGTH + time_to_fail.mul_f32(1.5)).min(DEFAULT_PROBATION));
    let has_started = copies::start(draft, service, &[(Role::Current, &service.spec), (Role::Earlier, earlier)], Some(node));
    let state = if has_started { ComparisonState::Running } else { ComparisonState::Impossible };
    judgment.comparison = Some(Comparison { since: draft.now, index: view.index(), until, state });
}

/// Returns the fault that a running comparison has shown. If it can show none, it is ended.
pub(super) fn evaluate(draft: &mut Draft<'_>, service: &Service, judgment: &mut Judgment) -> Option<Fault> {
    let comparison = judgment.comparison?;
    draft.judge_again(service.id);
    draft.judge_at(draft.now.plus(ROUND_INTERVALS.1), service.id);
    let state = match Containers::of(draft, service, judgment, comparison) {
        Err(state) => state,
        Ok(containers) => {
            let diversion = containers.as_ref().and_then(|it| it.diversion(draft, service, judgment));
            let signs = Signs::collect(draft, service, judgment, judgment.began.or_long_ago(draft.now), diversion);
            let stopped = stopped_for_good(&signs).map(|task| explain::exit_fault(draft, service, task, FaultKind::Probation));
            let Some(containers) = containers else { return stopped };
            let fault = stopped.or_else(|| Trial { service, judgment, comparison, signs: &signs, containers }.fault(draft));
            let until = if signs.paths.iter().any(is_one_sided) { comparison.since.plus(DEFAULT_PROBATION) } else { comparison.until };
            if fault.is_some() || (draft.now..=draft.now.plus(DEFAULT_PROBATION)).contains(&until) {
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

/// Gives up a fallback that has not finished its own probation, and that fails like its successor. It may have brought
/// the fault, so the next comparison is with the version before it, and a return undoes both.
fn distrust_fallback(judgment: &mut Judgment) {
    if let [_, .., Fallback { release, .. }] = judgment.fallbacks[..] {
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

/// The containers of a comparison whose earlier version serves.
struct Containers<'v> {
    earlier: &'v Arc<Task>,
    earlier_spec: &'v ServiceSpec,
    /// The service of the new version's containers, and the one that runs and has answered.
    copy: &'v Service,
    fresh: Option<&'v Arc<Task>>,
}

impl<'v> Containers<'v> {
    /// Returns `None` while the earlier version is starting, or how the comparison ends.
    fn of(draft: &mut Draft<'v>, service: &Service, judgment: &Judgment, comparison: Comparison) -> Result<Option<Self>, ComparisonState> {
        let (view, since) = (draft.view, comparison.since.or_long_ago(draft.now));
        let is_late = draft.now.since(since) >= START_TIMEOUT;
        let waiting = || if is_late { Err(ComparisonState::Impossible) } else { Ok(None) };
        let [copy, control] = [Role::Current, Role::Earlier].map(|role| copies::find(view, service.id, role));
        let Some((copy, earlier)) = copy.zip(control.and_then(|control| copies::task(view, control))) else { return waiting() };
        let earlier_spec = judgment.fallbacks.last().and_then(|it| view.spec(service.id, it.version)).ok_or(ComparisonState::Impossible)?;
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
            TaskState::Starting if draft.now.since(since) < admission::start_timeout(service) => return Ok(None),
            _ => return waiting(),
        }
        let request = request_of(service, earlier_spec);
        let answer = earlier.status.is_serving().then(|| admission::of(draft, service, earlier, request.as_ref(), since));
        if admission::overdue(draft, service, earlier, answer.as_ref()).is_some() {
            return Err(ComparisonState::EarlierFailed);
        }
        let request = admission::request(&service.spec);
        let fresh = copies::task(view, copy).filter(|task| task.status.is_serving());
        let fresh = fresh.filter(|task| admission::of(draft, service, task, request.as_ref(), since).has_passed());
        Ok(answer.filter(Admission::has_passed).map(|_| Self { earlier, earlier_spec, copy, fresh }))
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

/// Returns the probe for a version of a service, under the service's current policy.
fn request_of(service: &Service, version: &ServiceSpec) -> Option<ProbeRequest> {
    admission::request_for(version, &service.spec.release_policy()?.probe)
}

/// One look at a comparison.
struct Trial<'t, 'v> {
    service: &'t Service,
    judgment: &'t Judgment,
    comparison: Comparison,
    signs: &'t Signs<'v>,
    containers: Containers<'v>,
}

/// A request that both versions get.
struct Replay {
    path: Option<PathKey>,
    label: String,
    /// The requests for the new version and for the earlier one, which may listen on another port.
    requests: [ProbeRequest; 2],
    /// The worst answers that count as a success, in the same order.
    required: [Quality; 2],
    /// Whether the request may crash a replica, which then does not get it.
    is_harmful: bool,
}

impl Trial<'_, '_> {
    fn fault(&self, draft: &mut Draft<'_>) -> Option<Fault> {
        let replayed = Vec::from_iter(self.replays().iter().filter_map(|replay| self.replay(draft, replay)));
        let (reason, output) =
            replayed.into_iter().next().or_else(|| self.live_requests()).or_else(|| self.crash(draft)).or_else(|| self.health(draft))?;
        Some(Fault { kind: FaultKind::Probation, reason, output })
    }

    fn replays(&self) -> Vec<Replay> {
        let (own, earlier) = (admission::request(&self.service.spec), request_of(self.service, self.containers.earlier_spec));
        let of_path = |path: &PathReport| {
            let example = path.example.clone()?;
            let moved = own.as_ref().zip(earlier.as_ref()).filter(|(own, _)| own.port == example.port);
            let for_earlier = ProbeRequest { port: moved.map_or(example.port, |(_, earlier)| earlier.port), ..example.clone() };
            // A path that the earlier version does not have, or rejects, has not worked there either.
            let required = [Quality::ClientError, Quality::Good];
            Some(Replay {
                path: Some(path.key),
                label: path.label.clone(),
                requests: [example, for_earlier],
                required,
                is_harmful: path.broken_ago.is_some(),
            })
        };
        let mut replays = Vec::from_iter(self.signs.paths.iter().filter_map(of_path).take(MAX_REPLAYED_PATHS));
        replays.extend(own.zip(earlier).zip(expected(self.service)).map(|((own, earlier), required)| Replay {
            path: None,
            label: format!("GET {}", own.path()),
            requests: [own, earlier],
            required: [required; 2],
            is_harmful: false,
        }));
        replays
    }

    /// Sends a request to both versions in rounds, and returns the description of a clear difference.
    fn replay(&self, draft: &mut Draft<'_>, replay: &Replay) -> Option<(String, String)> {
        let replicas = self.signs.unhealthy.iter().chain(&self.signs.replicas).copied();
        // Each of them has answered a probe since the last outage, but perhaps no other request.
        let replica = replicas
            .filter(|_| !replay.is_harmful)
            .find(|task| replay.path.is_none() || blame::outage_during(draft, self.service, task).is_none());
        let fresh = self.rounds(draft, replay, [Party::Fresh, Party::EarlierWithFresh], self.containers.fresh);
        let of_replica = self.rounds(draft, replay, [Party::Replica, Party::EarlierWithReplica], replica);
        let is_calm = self.is_earlier_calm(draft);
        let shows_breakdown = |(new, _): &&(Observation, Observation)| {
            new.answer().is_some_and(|answer| answer.quality() > Quality::ServerError || is_breakdown(answer, self.signs, draft.now))
        };
        let of_replica = Vec::from_iter(of_replica.iter().filter(shows_breakdown).filter(|_| replica.is_some()).cloned());
        let (rounds, _) = [(fresh, MUTE_WEIGHTS.0), (of_replica, MUTE_WEIGHTS.1)]
            .into_iter()
            .find(|(rounds, mute_weight)| is_worse(rounds, replay.required, is_calm.then_some(*mute_weight)))?;
        let (new, earlier) = rounds.iter().rfind(|(new, _)| new.answer().is_some_and(|answer| answer.quality() < replay.required[0]))?;
        let reason = format!("{}, while the previous version gives {}", describe(&replay.label, new.answer()?), earlier.answer()?);
        Some((reason, new.output().to_owned()))
    }

    /// Returns the finished rounds between a container of the new version and that of the earlier one, and asks for the
    /// next. Both are asked at the same time, so that a short outage affects them alike.
    fn rounds(
        &self,
        draft: &mut Draft<'_>,
        replay: &Replay,
        parties: [Party; 2],
        new: Option<&Arc<Task>>,
    ) -> Vec<(Observation, Observation)> {
        let topics = parties.map(|party| self.topic(replay.path, party));
        let replies = topics.map(|topic| admission::replies(draft, self.service, topic).unwrap_or_default());
        let counts = replies.each_ref().map(|replies| replies.last().map_or(0, |last| last.number));
        let finished = replies.iter().filter_map(|replies| replies.last()).map(|last| last.received).max().unwrap_or_default();
        let next = finished.plus(if counts[0] < QUICK_ROUNDS { ROUND_INTERVALS.0 } else { ROUND_INTERVALS.1 });
        if counts[0] == counts[1] && next > draft.now {
            draft.judge_at(next, self.service.id);
        } else if let Some(new) = new {
            for (side, task) in [new, self.containers.earlier].into_iter().enumerate().filter(|(side, _)| counts[*side] <= counts[1 - side])
            {
                admission::probe(draft, self.service, topics[side], task, &replay.requests[side]);
            }
        }
        let pair = |new: &Observation| Some((new.clone(), replies[1].iter().find(|earlier| earlier.number == new.number)?.clone()));
        replies[0].iter().filter_map(pair).collect()
    }

    fn topic(&self, path: Option<PathKey>, party: Party) -> Topic {
        Topic::Replay { comparison: self.comparison.index, path, party }
    }

    /// Returns whether the earlier version has responded to every suspect request. Otherwise one of them may block or
    /// crash any version, and a missing response to another request means little.
    fn is_earlier_calm(&self, draft: &Draft<'_>) -> bool {
        let has_responded = |path: &PathReport| {
            let replies = admission::replies(draft, self.service, self.topic(Some(path.key), Party::EarlierWithFresh)).unwrap_or_default();
            let is_response = |reply: &Observation| matches!(reply.answer(), Some(Answer::Status(_)));
            let is_replayed = !replies.is_empty() && replies.iter().all(is_response);
            path.earlier.failed == 0 && (is_replayed || replies.is_empty() && path.before.succeeded > 0)
        };
        self.signs.paths.iter().all(has_responded)
    }

    fn live_requests(&self) -> Option<(String, String)> {
        let tally = |counts: Counts, bad: u64| Tally { bad, all: counts.total() };
        let is_worse = |path: &&PathReport| {
            let unanswered = if bug!(EarlierFailuresIgnored) { 0 } else { path.earlier.total() - path.earlier.succeeded };
            is_clearly_worse(tally(path.current, path.current.failed), tally(path.earlier, unanswered))
        };
        let PathReport { label, current, earlier, .. } = self.signs.paths.iter().find(is_worse)?;
        let counts = format!(
            "{} of {} times, and {} of {} times with the previous version",
            current.failed,
            current.total(),
            earlier.failed,
            earlier.total()
        );
        Some((format!("{label} has failed {counts}"), String::new()))
    }

    /// Returns a crash that the earlier version has not shared, and that no request can have provoked.
    fn crash(&self, draft: &mut Draft<'_>) -> Option<(String, String)> {
        let (view, earlier) = (draft.view, self.containers.earlier);
        let is_unprovoked = |crash: &&Arc<Task>| has_broken_request(self.signs, crash, |_| true) == Some(false);
        let is_remembered = |crash: &&Arc<Task>| crash.life.ended.is_some_and(|ended| draft.now.since(ended) < REQUEST_MEMORY);
        let of_replicas = self.signs.crashes.iter().copied().filter(is_remembered).filter(is_unprovoked);
        // Until the routers have reported, a live request may have crashed the fresh container.
        let is_spared = |crash: &&Arc<Task>| {
            has_broken_request(self.signs, crash, |_| false).is_some() && self.signs.paths.iter().all(|it| it.current.failed == 0)
        };
        let of_copy =
            view.tasks_of_service(self.containers.copy.id).filter(|task| is_crash(self.service, self.judgment, task)).filter(is_spared);
        let (ran, node) = (earlier.life.ran?, earlier.node?);
        for crash in Vec::from_iter(of_replicas.filter(|crash| crash.life.ended > Some(ran)).chain(of_copy)) {
            let shown = ran.plus(life_of(crash).min(MAX_REQUIRED_LIFE)).max(crash.life.ended?).plus(SURVIVAL);
            if self.is_heard_after(draft, node, shown)
                && self.is_earlier_calm(draft)
                && blame::of_exit(draft, self.service, crash) == Blame::Version
            {
                let fault = explain::exit_fault(draft, self.service, crash, FaultKind::Probation);
                return Some((format!("{}, while the previous version keeps running", fault.reason), fault.output));
            }
        }
        None
    }

    fn is_heard_after(&self, draft: &mut Draft<'_>, node: cluster_types::NodeId, at: Timestamp) -> bool {
        if at > draft.now {
            draft.judge_at(at, self.service.id);
            return false;
        }
        draft.pings.insert(node);
        draft.measurements.has_heard(node, at)
    }

    /// Returns a container that does not pass its checks, although the earlier version has for long enough.
    fn health(&self, draft: &mut Draft<'_>) -> Option<(String, String)> {
        let earlier = self.containers.earlier;
        let fresh = copies::task(draft.view, self.containers.copy).filter(|task| task.status.state == TaskState::Running);
        if let Some(task) = fresh.filter(|_| self.containers.fresh.is_none() && self.is_earlier_calm(draft)) {
            let request = admission::request(&self.service.spec);
            let answer =
                task.status.is_serving().then(|| admission::of(draft, self.service, task, request.as_ref(), self.comparison.since));
            if let Some((condition, output)) = admission::overdue(draft, self.service, task, answer.as_ref()) {
                let has_errors = matches!(answer, Some(Admission::Refused { answer: Answer::Status(_), .. }));
                let Some(probe) = self.replays().into_iter().find(|replay| replay.path.is_none() && has_errors) else {
                    return Some((format!("a new container is {condition}, while the previous version works"), output));
                };
                // The earlier version may have given its good answer before an outage, so both are asked again.
                self.rounds(draft, &probe, [Party::Fresh, Party::EarlierWithFresh], Some(task));
            }
        }
        let interval = self.service.spec.task.container.health.interval.unwrap_or(DEFAULT_CHECK_INTERVAL);
        let replica = self.signs.unhealthy.filter(|task| blame::outage_during(draft, self.service, task).is_none())?;
        let has_had_its_chance = draft.now.since(earlier.life.ran?) > interval + PROBE_TIMEOUT / 2;
        let output = replica.status.health.as_ref()?.output.clone();
        let reason = format!("{}, while the previous version is healthy", explain::stuck(draft, self.service, replica, "unhealthy"));
        (has_had_its_chance && self.is_earlier_calm(draft)).then_some((reason, output))
    }
}

/// Returns whether the new version has clearly failed more rounds than the earlier one. Without `mute_weight`, a round
/// without a response does not count.
fn is_worse(rounds: &[(Observation, Observation)], required: [Quality; 2], mute_weight: Option<u64>) -> bool {
    let mut tallies = [Tally::default(); 2];
    for (new, earlier) in rounds {
        let Some((answer, earlier_answer)) = new.answer().zip(earlier.answer()) else { continue };
        let is_quick = earlier.received.since(earlier.asked) < PROBE_TIMEOUT / 5;
        let weight = match (answer.quality(), mute_weight.filter(|_| is_quick)) {
            (Quality::Absent | Quality::Mute, None) => 0,
            (Quality::Mute, Some(weight)) => weight,
            _ => 1,
        };
        let has_failed = [answer.quality() < required[0], earlier_answer.quality() < required[1] && !bug!(EarlierFailuresIgnored)];
        for (tally, has_failed) in tallies.iter_mut().zip(has_failed) {
            (tally.bad, tally.all) = (tally.bad + weight * u64::from(has_failed), tally.all + weight);
        }
    }
    is_clearly_worse(tallies[0], tallies[1])
}
