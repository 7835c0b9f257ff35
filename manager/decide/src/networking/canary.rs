//! Canary analysis: compares the canaries' responses with those of the other replicas over the same
//! period. The leader collects the statistics, and only the verdict is stored.
//!
//! Canaries that are clearly worse are rolled back immediately. Otherwise they are promoted when
//! the analysis period ends, provided that there were enough requests to detect a difference. With
//! too few requests, the decision is left to the operator.

use std::time::Duration;

use cluster_state::View;
use cluster_types::route::ResponseStats;
use cluster_types::{Author, Canary, Change, Revision, Service, ServiceStep};

/// The number of requests per group needed to detect a rise in the error rate from 1% to 2% with
/// 80% power.
const MIN_REQUESTS: u64 = 2_400;
/// The minimum number of bad responses that can count as a regression.
const MIN_BAD_RESPONSES: u64 = 5;
/// The significance thresholds, in standard errors, for the final check and for each of the many
/// earlier checks.
const FINAL_Z_SCORE: f64 = 1.96;
const EARLY_Z_SCORE: f64 = 4.0;
/// The lower bound of the threshold for a slow response. Users do not notice shorter latencies.
const MIN_NOTICEABLE_LATENCY: Duration = Duration::from_millis(32);

/// The response statistics of the canaries and of the other replicas.
#[derive(Debug, Clone, Copy, Default)]
pub struct CanaryComparison {
    /// The canaries.
    pub new: ResponseStats,
    /// The other replicas.
    pub old: ResponseStats,
}

/// Returns the oldest revision since which the task spec and ports have not changed.
#[must_use]
pub fn first_revision(view: &View, service: &Service) -> u64 {
    service.history.iter().rev().take_while(|revision| is_new(view, service, revision)).last().map_or(0, |revision| revision.number)
}

fn is_new(view: &View, service: &Service, revision: &Revision) -> bool {
    view.spec(service.id, revision.spec_version).is_some_and(|spec| spec.task == service.spec.task && spec.ports == service.spec.ports)
}

/// Returns the share of clients that should currently be routed to the service's canaries.
#[must_use]
pub fn share(view: &View, service: &Service) -> Option<Canary> {
    service
        .spec
        .update
        .canary_share
        .filter(|_| service.holds_canaries())
        .map(|share| Canary { revision: first_revision(view, service), share })
}

/// Returns the changes that record the verdict, which must be applied atomically. Returns no
/// changes if it is too early to decide.
#[must_use]
pub fn analyze(service: &Service, sides: &CanaryComparison, watched: Duration) -> Vec<Change> {
    let is_over = service.spec.update.judge.is_some_and(|time| watched >= time);
    let worse = sides.regression(if is_over { FINAL_Z_SCORE } else { EARLY_Z_SCORE });
    let back = worse.and(service.update.as_ref()).map(|update| update.base);
    let back = back.filter(|base| service.history.iter().any(|revision| revision.spec_version == *base));
    let (what, promotes) = match worse {
        Some(how) => (format!("the canaries {how}"), false),
        None if !is_over => return Vec::new(),
        None if sides.new.count().min(sides.old.count()) < MIN_REQUESTS => {
            (format!("too few requests to analyze the canaries (the new and the old tasks each need {MIN_REQUESTS})"), false)
        }
        None => ("the canaries perform as well as the old tasks".to_owned(), true),
    };
    let verdict = format!("{what}; measured over {} s: new: {}; old: {}", watched.as_secs(), summarize(&sides.new), summarize(&sides.old));
    let (target, author) = (service.spec_version, Author { by: Author::CANARY_ANALYSIS.to_owned(), message: verdict.clone() });
    let back = back.map(|to| ServiceStep::RollBack { from: target, to, author });
    [ServiceStep::Judge { target, verdict, promotes }].into_iter().chain(back).map(|step| Change::Service(service.id, step)).collect()
}

impl CanaryComparison {
    fn regression(&self, certainty: f64) -> Option<&'static str> {
        // A response is slow if it takes more than twice the 90th percentile of the old tasks. The
        // canaries' share of slow responses must be over 5 percentage points higher.
        let slow = |answers: &ResponseStats| answers.slower_than((2 * self.old.percentile(90)).max(MIN_NOTICEABLE_LATENCY));
        let fails = self.exceeds(ResponseStats::errors, 0.001, certainty).then_some("fail more often");
        fails.or_else(|| self.exceeds(slow, 0.05, certainty).then_some("are slower"))
    }

    /// Returns whether the canaries' share of bad responses is higher by more than `margin` and the
    /// difference is significant (two-proportion z-test).
    fn exceeds(&self, bad: impl Fn(&ResponseStats) -> u64, margin: f64, certainty: f64) -> bool {
        let [(new_bad, new), (old_bad, old)] = [self.new, self.old].map(|side| (bad(&side) as f64, side.count() as f64));
        let (more, both) = (new_bad / new - old_bad / old, (new_bad + old_bad) / (new + old));
        bad(&self.new) >= MIN_BAD_RESPONSES && more > margin && more > certainty * (both * (1.0 - both) * (1.0 / new + 1.0 / old)).sqrt()
    }
}

fn summarize(answers: &ResponseStats) -> String {
    match answers.count() {
        0 => "0 requests".to_owned(),
        count => format!("{count} requests, {} failed, 95% within {} ms", answers.errors(), answers.percentile(95).as_millis()),
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::{Ratio, UpdateState};

    use super::*;
    use crate::testbed::{Testbed, spec};

    const MINUTE: Duration = Duration::from_secs(60);

    fn answers((count, errors, ms): (u64, u64, u64)) -> ResponseStats {
        let mut answers = ResponseStats::default();
        (0..count).for_each(|number| answers.record(if number < errors { 500 } else { 200 }, ms * 1_000));
        answers
    }

    #[test]
    fn canaries_are_promoted_rolled_back_or_left_to_the_operator() {
        use UpdateState::{Canary, RollbackStarted, Updating};
        for (new, old, watched, state, words) in [
            (
                (3_000, 33, 12),
                (9_000, 90, 5),
                MINUTE,
                Updating,
                "as well as the old tasks; measured over 60 s: new: 3000 requests, 33 failed, 95% within 16 ms; old: 9000",
            ),
            ((3_000, 0, 5), (9_000, 0, 5), MINUTE / 2, Canary, "waiting to be analyzed"),
            ((2_400, 48, 5), (2_400, 24, 5), MINUTE, RollbackStarted, "fail more often"),
            ((20, 10, 5), (200, 0, 5), MINUTE / 60, RollbackStarted, "fail more often"),
            ((50, 0, 200), (500, 0, 20), MINUTE / 60, RollbackStarted, "are slower"),
            ((100, 1, 5), (9_000, 0, 5), MINUTE, Canary, "too few"),
            ((0, 0, 0), (0, 0, 0), MINUTE, Canary, "too few"),
        ] {
            let mut bed = Testbed::new(2);
            let id = bed.create(1, spec("web", 4));
            bed.settle();
            bed.update(id, |spec| {
                (spec.task.force_update, spec.update.monitor) = (1, Duration::ZERO);
                (spec.update.canary, spec.update.canary_share, spec.update.judge) = (1, Some(Ratio(100)), Some(MINUTE));
            });
            bed.settle();
            bed.apply(analyze(bed.view().service(id).unwrap(), &CanaryComparison { new: answers(new), old: answers(old) }, watched));
            let view = bed.view();
            let service = view.service(id).unwrap();
            let update = service.update.as_ref().unwrap();
            assert!(update.state == state && update.message.contains(words), "{new:?} {old:?}: {update:?}");
            assert_eq!(share(&view, service).map(|canary| canary.revision), (state == Canary).then_some(2));
        }
    }
}
