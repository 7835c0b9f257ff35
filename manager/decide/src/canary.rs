//! Judges canaries by their answers, beside those of the other replicas over the same time. The leader gathers the figures; only the verdict is written.
//!
//! Canaries that are clearly worse go back at once. Others are promoted when their time is over, but only with enough requests to have shown a
//! difference: with fewer the verdict says so, and people decide.

use std::time::Duration;

use cluster_state::View;
use cluster_types::route::Answers;
use cluster_types::{Author, Canary, Change, Revision, Service, ServiceStep};

/// Requests on each side that show 1 % of errors becoming 2 %, four times of five.
const ENOUGH: u64 = 2_400;
/// Fewer bad answers than these are no pattern.
const FEW: u64 = 5;
/// Standard errors that chance does not explain: at the end, and at one of the many looks before.
const AT_THE_END: f64 = 1.96;
const BEFORE: f64 = 4.0;
/// No user feels a time below this one.
const FELT: Duration = Duration::from_millis(32);

/// How both sides answered.
#[derive(Debug, Clone, Copy, Default)]
pub struct Sides {
    /// The canaries.
    pub new: Answers,
    /// The others.
    pub old: Answers,
}

/// The first of the revisions whose tasks are as the current one wants them.
#[must_use]
pub fn first_revision(view: &View, service: &Service) -> u64 {
    service.history.iter().rev().take_while(|revision| is_new(view, service, revision)).last().map_or(0, |revision| revision.number)
}

fn is_new(view: &View, service: &Service, revision: &Revision) -> bool {
    view.spec(service.id, revision.spec_version).is_some_and(|spec| spec.task == service.spec.task && spec.ports == service.spec.ports)
}

/// The share of the clients that the canaries of a service are to get now.
#[must_use]
pub fn share(view: &View, service: &Service) -> Option<Canary> {
    let waits =
        service.update.as_ref().is_some_and(|update| !update.promoted && !update.state.is_rollback() && !update.state.is_completed());
    service.spec.update.canary_share.filter(|_| waits).map(|share| Canary { revision: first_revision(view, service), share })
}

/// The changes that say the verdict, all or nothing; none while it is too early.
#[must_use]
pub fn judge(service: &Service, sides: &Sides, watched: Duration) -> Vec<Change> {
    let is_over = service.spec.update.judge.is_some_and(|time| watched >= time);
    let worse = sides.worse(if is_over { AT_THE_END } else { BEFORE });
    let back = worse.and(service.update.as_ref()).map(|update| update.base);
    let back = back.filter(|base| service.history.iter().any(|revision| revision.spec_version == *base));
    let (what, promotes) = match worse {
        Some(how) => (format!("the canaries {how}"), false),
        None if !is_over => return Vec::new(),
        None if sides.new.count().min(sides.old.count()) < ENOUGH => {
            (format!("too few requests to judge, {ENOUGH} on each side are needed"), false)
        }
        None => ("the canaries are as good".to_owned(), true),
    };
    let verdict = format!("{what}: in {} s new {}; old {}", watched.as_secs(), figures(&sides.new), figures(&sides.old));
    let (target, author) = (service.spec_version, Author { by: "judge".to_owned(), message: verdict.clone() });
    let back = back.map(|to| ServiceStep::RollBack { from: target, to, author });
    [ServiceStep::Judge { target, verdict, promotes }].into_iter().chain(back).map(|step| Change::Service(service.id, step)).collect()
}

impl Sides {
    fn worse(&self, certainty: f64) -> Option<&'static str> {
        // Slow is twice what nine of ten old answers take at most, and it counts from one answer in twenty.
        let slow = |answers: &Answers| answers.slower_than((2 * self.old.percentile(90)).max(FELT));
        let fails = self.exceeds(Answers::errors, 0.001, certainty).then_some("fail more often");
        fails.or_else(|| self.exceeds(slow, 0.05, certainty).then_some("are slower"))
    }

    /// Whether the share of bad answers is higher among the new ones: by a margin, and by more than chance (the test of two proportions).
    fn exceeds(&self, bad: impl Fn(&Answers) -> u64, margin: f64, certainty: f64) -> bool {
        let [(new_bad, new), (old_bad, old)] = [self.new, self.old].map(|side| (bad(&side) as f64, side.count() as f64));
        let (more, both) = (new_bad / new - old_bad / old, (new_bad + old_bad) / (new + old));
        bad(&self.new) >= FEW && more > margin && more > certainty * (both * (1.0 - both) * (1.0 / new + 1.0 / old)).sqrt()
    }
}

fn figures(answers: &Answers) -> String {
    match answers.count() {
        0 => "0 requests".to_owned(),
        count => format!("{count} requests, {} failed, 95 % within {} ms", answers.errors(), answers.percentile(95).as_millis()),
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::{Ratio, UpdateState};

    use super::*;
    use crate::testbed::{Testbed, spec};

    const MINUTE: Duration = Duration::from_secs(60);

    fn answers((count, errors, ms): (u64, u64, u64)) -> Answers {
        let mut answers = Answers::default();
        (0..count).for_each(|number| answers.note(if number < errors { 500 } else { 200 }, ms * 1_000));
        answers
    }

    #[test]
    fn canaries_go_on_go_back_or_wait_for_people() {
        use UpdateState::{Canary, RollbackStarted, Updating};
        for (new, old, watched, state, words) in [
            (
                (3_000, 33, 12),
                (9_000, 90, 5),
                MINUTE,
                Updating,
                "as good: in 60 s new 3000 requests, 33 failed, 95 % within 16 ms; old 9000",
            ),
            ((3_000, 0, 5), (9_000, 0, 5), MINUTE / 2, Canary, "waiting to be judged"),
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
            bed.apply(judge(bed.view().service(id).unwrap(), &Sides { new: answers(new), old: answers(old) }, watched));
            let view = bed.view();
            let service = view.service(id).unwrap();
            let update = service.update.as_ref().unwrap();
            assert!(update.state == state && update.message.contains(words), "{new:?} {old:?}: {update:?}");
            assert_eq!(share(&view, service).map(|canary| canary.revision), (state == Canary).then_some(2));
        }
    }
}
