//! Judges a version beside which the earlier one cannot run. Its own past then stands in for that witness.
//!
//! - A request that the earlier version has answered and this one never has is this one's fault. The judge repeats such a
//!   request itself, so that no client can choose it.
//! - What has worked with this version and fails now may have an outside cause, so a new container gets a chance. The
//!   version is to blame if that one works and fails again, or if it still fails after two minutes.

use std::time::Duration;

use cluster_types::evidence::{Answer, PROBE_TIMEOUT, PathReport, ProbeRequest};
use cluster_types::verdict::{Comparison, ComparisonState, Fault, FaultKind, Judgment, Verdict};
use cluster_types::{Service, Task, Timestamp, bug};

use super::signs::{Signs, describe, has_answered, is_breakdown, is_provoked};
use crate::base::draft::Draft;
use crate::base::evidence::{Observation, Party, Topic};
use crate::services::admission::{self, START_TIMEOUT};
use crate::services::blame::{self, Blame};
use crate::services::exits::life_of;
use crate::services::explain;

/// The number of failed requests in a row that count as a failure, and the time between two of them.
const MAX_FAILED_PROBES: usize = 3;
const REPLAY_INTERVAL: Duration = Duration::from_secs(1);

/// How much longer than its predecessor a new container is watched.
const WATCH_MARGIN: Duration = Duration::from_secs(30);

/// Returns the fault that the signs prove. `probation` is the length of the version's probation.
pub(super) fn fault(
    draft: &mut Draft<'_>,
    service: &Service,
    judgment: &mut Judgment,
    signs: &Signs<'_>,
    probation: Duration,
) -> Option<Fault> {
    draft.judge_at(draft.now.plus(REPLAY_INTERVAL), service.id);
    let mut case = Case { service, judgment, signs, probation };
    case.crash(draft).or_else(|| case.replica(draft))
}

/// One look at a version.
struct Case<'c, 'v> {
    service: &'c Service,
    judgment: &'c mut Judgment,
    signs: &'c Signs<'v>,
    probation: Duration,
}

impl Case<'_, '_> {
    /// Returns when a failed container was replaced to see whether that helps.
    fn restarted(&self) -> Option<Timestamp> {
        self.judgment.comparison.filter(|it| it.state == ComparisonState::Restarted).map(|it| it.since)
    }

    /// Records that a container has failed after some time, and watches the next one for at least as long.
    fn note_restart(&mut self, draft: &Draft<'_>, life: Duration) {
        let end = draft.now.plus((life + WATCH_MARGIN).max(START_TIMEOUT + WATCH_MARGIN).min(self.probation));
        let (since, index, state) = (draft.now, draft.view.index(), ComparisonState::Restarted);
        self.judgment.comparison = Some(Comparison { since, index, until: end, state, is_of_start: false });
        if let Verdict::Observing { until, .. } = &mut self.judgment.verdict {
            *until = end.max(*until);
        }
    }

    fn crash(&mut self, draft: &Draft<'_>) -> Option<Fault> {
        if is_provoked(self.signs, self.signs.crashes.last()?) == Some(true) {
            // The routers forget that request soon.
            self.judgment.dismissed = draft.view.index();
            return None;
        }
        let mut crashes = self.signs.crashes.iter().filter(|crash| is_provoked(self.signs, crash) == Some(false));
        let crash = match (&self.judgment.verdict, self.restarted()) {
            (&Verdict::Observing { since, .. }, Some(restarted)) => {
                let usual = (restarted.since(since) / 2).max(self.service.spec.update.monitor);
                // A container that has ended while it was loading may have met the same outage.
                let has_worked = |crash: &Task| life_of(crash) >= usual && has_answered(draft, self.service, crash) != Some(false);
                let is_repetition = |crash: &Task| crash.life.ended > Some(restarted) && has_worked(crash);
                crashes.find(|crash| is_repetition(crash) || crash.life.ended >= Some(restarted.plus(START_TIMEOUT)))?
            }
            (Verdict::Observing { .. }, None) => {
                self.note_restart(draft, life_of(crashes.next()?));
                return None;
            }
            // The version has yet to stay up.
            _ => crashes.nth(1)?,
        };
        Some(explain::exit_fault(draft, self.service, crash, FaultKind::Probation))
    }

    fn replica(&mut self, draft: &mut Draft<'_>) -> Option<Fault> {
        let replica = self.signs.unhealthy.or(self.signs.replicas.first().copied())?;
        let breakdown = self.failing_probes(draft).or_else(|| self.unhealthy(draft));
        let has_worked = breakdown.is_some();
        let (reason, output) = breakdown.or_else(|| self.failing_path(draft, replica))?;
        if blame::of_failure(draft, self.service, replica, self.first_sign(draft, replica)) != Blame::Version {
            return None;
        }
        let is_second = self.restarted().is_some_and(|restarted| replica.life.ran >= Some(restarted));
        // A replica that has run during an outage may not have renewed its connections.
        if has_worked && !is_second || blame::outage_during(draft, self.service, replica).is_some() {
            if self.restarted().is_none() {
                self.note_restart(draft, draft.now.since(replica.life.ran?));
            }
            draft.stop(replica);
            return None;
        }
        Some(Fault { kind: FaultKind::Probation, reason, output })
    }

    fn first_sign(&self, draft: &Draft<'_>, replica: &Task) -> Timestamp {
        let unhealthy = self.signs.unhealthy.map(|_| replica.meta.updated.or_long_ago(draft.now));
        unhealthy.or(self.signs.failed_probes.last().map(|first| first.received)).unwrap_or(draft.now.minus(REPLAY_INTERVAL * 3))
    }

    fn unhealthy(&self, draft: &Draft<'_>) -> Option<(String, String)> {
        let replica = self.signs.unhealthy?;
        let output = replica.status.health.as_ref().map(|health| health.output.clone()).unwrap_or_default();
        Some((explain::stuck(draft, self.service, replica, "unhealthy"), output))
    }

    fn failing_probes(&self, draft: &Draft<'_>) -> Option<(String, String)> {
        let (service, signs) = (self.service, self.signs);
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

    /// Repeats a request that only the earlier version has answered.
    fn failing_path(&self, draft: &mut Draft<'_>, replica: &Task) -> Option<(String, String)> {
        let (service, signs) = (self.service, self.signs);
        let own = admission::request(&service.spec);
        // The probes have shown that their own path works with this version.
        let is_other = |request: &&ProbeRequest| own.as_ref().is_none_or(|own| own.port == request.port && own.path() != request.path());
        let (path, request) = signs.paths.iter().find_map(|path| Some((path, lost_request(path).filter(is_other)?)))?;
        if !signs.failed_probes.is_empty() {
            return None;
        }
        let topic = Topic::Replay { comparison: self.judgment.target, path: Some(path.key), party: Party::Replica };
        let replies = admission::replies(draft, service, topic)?;
        let since = draft.now.minus(4 * PROBE_TIMEOUT).max(replica.life.ran?.or_long_ago(draft.now));
        let has_failed = |reply: &&Observation| reply.asked >= since && reply.answer().is_some_and(|it| is_breakdown(it, signs, draft.now));
        if let Some(last) = replies.last().filter(|_| replies.iter().rev().take_while(has_failed).count() >= MAX_FAILED_PROBES) {
            let reason = format!("{}, which the previous version answered", describe(&path.label, last.answer()?));
            return Some((reason, last.output().to_owned()));
        }
        if replies.last().is_none_or(|last| draft.now.since(last.received) >= REPLAY_INTERVAL) {
            admission::probe(draft, service, topic, replica, request);
        }
        None
    }
}

/// Returns a request for a path that has worked with the earlier version, and never with the new one.
fn lost_request(path: &PathReport) -> Option<&ProbeRequest> {
    // A request that is nothing but the path leaves a client no choice either.
    let plain = path.example.as_ref().filter(|it| path.label.strip_prefix("GET ") == Some(&it.target));
    let has_worked = path.before.succeeded > path.before.failed || bug!(EarlierFailuresIgnored);
    // Other requests for the path may have failed, because a visitor has chosen them or during an outage.
    path.proven.as_ref().or(plain.filter(|_| has_worked)).filter(|_| path.now.succeeded == 0)
}
