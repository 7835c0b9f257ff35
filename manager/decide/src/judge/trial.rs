//! Weighs what the containers of a [comparison](super::comparison) have shown.
//!
//! A container of the earlier version that has started says nothing about starts that come later. A failed start therefore
//! counts only if both have started at about the same time, and if a replica had failed to start before the comparison.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::evidence::{Answer, Counts, PROBE_TIMEOUT, PathKey, PathReport, ProbeRequest, Quality, Question};
use cluster_types::verdict::{Comparison, Fault, FaultKind, Judgment};
use cluster_types::{Change, Service, ServiceSpec, Task, TaskState, TaskStep, Timestamp, bug};

use super::copies;
use super::signs::{
    START_WINDOW, Signs, UNPROBED_START, describe, expected, has_answered, has_broken_request, is_breakdown, is_failed_start,
};
use super::statistics::{Tally, is_clearly_worse};
use crate::base::draft::Draft;
use crate::base::evidence::{Inquiry, Observation, Party, Topic};
use crate::services::admission::Admission;
use crate::services::blame::{self, Blame};
use crate::services::exits::{is_crash, is_own, life_of};
use crate::services::rollout::probation::lost_port;
use crate::services::{admission, explain, side_by_side};

/// How long the earlier version must outlive a crash.
const SURVIVAL: Duration = Duration::from_secs(2);

/// How long the fresh container must keep failing to start. An outage may come and go, and spare the earlier version by luck.
const PERSISTENCE: Duration = Duration::from_secs(10);

/// How long a container may take to exit after its cause.
const EXIT_LAG: Duration = Duration::from_secs(1);

/// How long after a crash the routers still report a request that has caused it. Their `PathBook` keeps a failure for 30
/// seconds, and the request may precede the crash by 5.
const REQUEST_MEMORY: Duration = Duration::from_secs(24);

/// The number of paths that are replayed, and the time between the first rounds and between later ones.
const MAX_REPLAYED_PATHS: usize = 3;
const QUICK_ROUNDS: u64 = 24;
const ROUND_INTERVALS: (Duration, Duration) = (Duration::from_millis(150), Duration::from_secs(1));

/// How many rounds a round counts for in which the new version gives no response, while the earlier one is quick.
/// Such a round takes long, or needs a restart. A fresh container gets a second chance, and a replica has had its own.
const MUTE_WEIGHTS: (u64, u64) = (4, 7);

/// The interval of a health check that does not set one.
const DEFAULT_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// The containers of a comparison whose earlier version serves.
pub(super) struct Containers<'v> {
    pub(super) earlier: &'v Arc<Task>,
    pub(super) earlier_spec: &'v ServiceSpec,
    /// The service of the new version's containers, and the one that runs and has answered.
    pub(super) copy: &'v Service,
    pub(super) fresh: Option<&'v Arc<Task>>,
}

/// Returns the probe for a version of a service, under the service's current policy.
pub(super) fn request_of(service: &Service, version: &ServiceSpec) -> Option<ProbeRequest> {
    admission::request_for(version, &service.spec.release_policy()?.probe)
}

/// One look at a comparison.
pub(super) struct Trial<'t, 'v> {
    pub(super) service: &'t Service,
    pub(super) judgment: &'t Judgment,
    pub(super) comparison: Comparison,
    pub(super) signs: &'t Signs<'v>,
    pub(super) containers: Containers<'v>,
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
    /// Returns the fault that the comparison has shown so far.
    pub(super) fn fault(&self, draft: &mut Draft<'_>) -> Option<Fault> {
        let replayed = Vec::from_iter(self.replays().iter().filter_map(|replay| self.replay(draft, replay)));
        let (reason, output) = replayed
            .into_iter()
            .next()
            .or_else(|| self.live_requests(draft))
            .or_else(|| self.crash(draft))
            .or_else(|| self.health(draft))?;
        Some(Fault { kind: FaultKind::Probation, reason, output })
    }

    /// Returns what users call the version beside the one that is judged.
    fn other(&self) -> &'static str {
        if side_by_side::left_rival(self.judgment).is_some() { "the undone version" } else { "the previous version" }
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
        let hint = if replay.path.is_none() { admission::hint(self.service, new.answer()?) } else { "" };
        let other = self.other();
        let reason = format!("{}, while {other} gives {}{hint}", describe(&replay.label, new.answer()?), earlier.answer()?);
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

    fn live_requests(&self, draft: &mut Draft<'_>) -> Option<(String, String)> {
        let tally = |counts: Counts, bad: u64| Tally { bad, all: counts.total() };
        let is_worse = |path: &&PathReport| {
            let unanswered = if bug!(EarlierFailuresIgnored) { 0 } else { path.earlier.total() - path.earlier.succeeded };
            is_clearly_worse(tally(path.current, path.current.failed), tally(path.earlier, unanswered))
        };
        let PathReport { label, current, earlier, .. } = self.signs.paths.iter().find(is_worse)?;
        let other = self.other();
        let counts =
            format!("{} of {} times, and {} of {} times with {other}", current.failed, current.total(), earlier.failed, earlier.total());
        Some((format!("{label} has failed {counts}"), self.fresh_output(draft)?))
    }

    /// Returns the last output of the fresh container, or `None` until its node has replied.
    fn fresh_output(&self, draft: &mut Draft<'_>) -> Option<String> {
        let topic = Topic::Output(self.comparison.index);
        let Some(replies) = admission::replies(draft, self.service, topic) else { return Some(String::new()) };
        if let Some(reply) = replies.last() {
            return Some(reply.output().to_owned());
        }
        let task = copies::task(draft.view, self.containers.copy);
        let Some((task, node)) = task.and_then(|task| Some((task.id, task.node?))) else { return Some(String::new()) };
        draft.inquiries.push(Inquiry { topic: (self.service.id, topic), node, question: Question::Output(task) });
        None
    }

    /// Returns a crash that the earlier version has not shared, and that no request can have provoked.
    fn crash(&self, draft: &mut Draft<'_>) -> Option<(String, String)> {
        let (view, now, earlier) = (draft.view, draft.now, self.containers.earlier);
        let is_unprovoked = |crash: &&Arc<Task>| has_broken_request(self.signs, crash, |_| true) == Some(false);
        let is_remembered = |crash: &&Arc<Task>| crash.life.ended.is_some_and(|ended| now.since(ended) < REQUEST_MEMORY);
        let of_replicas = self.signs.crashes.iter().copied().filter(is_remembered).filter(is_unprovoked);
        // Until the routers have reported, a live request may have crashed the fresh container.
        let is_spared = |crash: &&Arc<Task>| {
            has_broken_request(self.signs, crash, |_| false).is_some() && self.signs.paths.iter().all(|it| it.current.failed == 0)
        };
        let of_copy =
            view.tasks_of_service(self.containers.copy.id).filter(|task| is_crash(self.service, self.judgment, task)).filter(is_spared);
        let (ran, node) = (earlier.life.ran?, earlier.node?);
        let answered = admission::replies(draft, self.service, Topic::Admission(earlier.id)).and_then(|it| Some(it.last()?.received));
        let outlived = |crash: &Task| ran.plus(life_of(crash).min(UNPROBED_START));
        let starts = self.signs.crashes.iter().filter(|crash| is_failed_start(draft, self.service, crash));
        // Without a probe, the earlier version may need as long for its connections as the new one has taken to fail.
        let connected = answered.or(starts.map(|crash| outlived(crash)).max()).unwrap_or(ran);
        self.restart_with_witness(draft, connected);
        for crash in Vec::from_iter(of_replicas.chain(of_copy)) {
            let ended = crash.life.ended?;
            let is_witnessed = match is_failed_start(draft, self.service, crash) {
                true => self.is_witnessed_start(draft, crash, connected),
                false => ended > ran,
            };
            if !is_witnessed {
                continue;
            }
            let shown = outlived(crash).max(ended).plus(SURVIVAL);
            if self.is_heard_after(draft, node, shown)
                && self.is_earlier_calm(draft)
                && blame::of_exit(draft, self.service, crash) == Blame::Version
            {
                // Users know the replicas, and not the fresh container.
                let named = self.signs.crashes.last().filter(|_| crash.service != self.service.id).copied().unwrap_or(crash);
                let (fault, other) = (explain::exit_fault(draft, self.service, named, FaultKind::Probation), self.other());
                return Some((format!("{}, while {other} keeps running", fault.reason), fault.output));
            }
        }
        None
    }

    /// Ends the restart delays of the replicas once the earlier version has made its connections, so that both start alike.
    fn restart_with_witness(&self, draft: &mut Draft<'_>, connected: Timestamp) {
        let due = connected.plus(EXIT_LAG);
        if !self.comparison.is_of_start || !(due..=connected.plus(START_WINDOW)).contains(&draft.now) {
            return;
        }
        let view = draft.view;
        let is_delayed = |task: &&Arc<Task>| task.should_run() && task.not_before.is_some() && task.meta.created < due;
        let delayed = view.tasks_of_service(self.service.id).filter(is_delayed).filter(|task| is_own(view, self.service, task));
        delayed.for_each(|task| draft.push(Change::Task(task.id, TaskStep::Due)));
    }

    /// Returns whether a start has failed under the conditions in which the earlier version had made its connections by a time.
    fn is_witnessed_start(&self, draft: &Draft<'_>, crash: &Task, connected: Timestamp) -> bool {
        if !self.comparison.is_of_start {
            return false;
        }
        if crash.service != self.service.id {
            let mut attempts = draft.view.tasks_of_service(crash.service);
            let has_worked = attempts.any(|task| has_answered(draft, self.service, task) == Some(true));
            return !has_worked && crash.life.ended > Some(connected.plus(PERSISTENCE));
        }
        // Without a probe, a replica may have worked until it got a request, which the fresh container never gets.
        let is_unprobed = has_answered(draft, self.service, crash).is_none();
        let is_timely = crash.life.ran.or(crash.life.ended) <= Some(connected.plus(START_WINDOW));
        is_unprobed && is_timely && crash.life.ended > Some(connected.plus(EXIT_LAG))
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
        let (earlier, other) = (self.containers.earlier, self.other());
        let fresh = copies::task(draft.view, self.containers.copy);
        let is_late = draft.now.since(self.comparison.since) >= self.service.spec.update.progress_deadline;
        if is_late && self.comparison.is_of_start && fresh.is_some_and(|task| task.status.state == TaskState::Starting) {
            return Some((format!("a new container is not ready, while {other} works"), self.fresh_output(draft)?));
        }
        let fresh = fresh.filter(|task| task.status.state == TaskState::Running);
        let counts = |task: &&Arc<Task>| self.comparison.is_of_start || has_answered(draft, self.service, task) == Some(true);
        if let Some(task) = fresh.filter(counts).filter(|_| self.containers.fresh.is_none() && self.is_earlier_calm(draft)) {
            let closed =
                lost_port((earlier, self.containers.earlier_spec), (task, &self.service.spec)).filter(|_| task.status.is_serving());
            if let Some(port) = closed {
                let (condition, _) = admission::overdue_port(draft, self.service, task, port)?;
                let output = self.fresh_output(draft)?;
                return Some((format!("a new container is {condition}, while {other} works"), output));
            }
            let request = admission::request(&self.service.spec);
            let answer =
                task.status.is_serving().then(|| admission::of(draft, self.service, task, request.as_ref(), self.comparison.since));
            if let Some((condition, output)) = admission::overdue(draft, self.service, task, answer.as_ref()) {
                let has_errors = matches!(answer, Some(Admission::Refused { answer: Answer::Status(_), .. }));
                let Some(probe) = self.replays().into_iter().find(|replay| replay.path.is_none() && has_errors) else {
                    return Some((format!("a new container is {condition}, while {other} works"), output));
                };
                // The earlier version may have given its good answer before an outage, so both are asked again.
                self.rounds(draft, &probe, [Party::Fresh, Party::EarlierWithFresh], Some(task));
            }
        }
        let interval = self.service.spec.task.container.health.interval.unwrap_or(DEFAULT_CHECK_INTERVAL);
        let replica = self.signs.unhealthy.filter(|task| blame::outage_during(draft, self.service, task).is_none())?;
        let has_had_its_chance = draft.now.since(earlier.life.ran?) > interval + PROBE_TIMEOUT / 2;
        let output = replica.status.health.as_ref()?.output.clone();
        let reason = format!("{}, while {other} is healthy", explain::stuck(draft, self.service, replica, "unhealthy"));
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
