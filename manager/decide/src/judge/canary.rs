//! Canary analysis: compares the canaries' responses with those of the other replicas over the same period.
//!
//! Canaries that are clearly worse fail immediately. Otherwise they are promoted when the analysis period ends,
//! provided that there were enough requests to detect a difference. With too few, the decision is left to the operator.

use std::time::Duration;

use cluster_types::route::ResponseStats;
use cluster_types::verdict::{Fault, FaultKind, Judgment};
use cluster_types::{Change, Service, ServiceStep, UpdateStatus};

use super::signs::watch_traffic;
use super::statistics::{Tally, exceeds};
use crate::base::draft::Draft;

/// The number of requests per group needed to detect a rise in the error rate from 1% to 2% with 80% power.
const MIN_REQUESTS: u64 = 2_400;
/// The minimum number of bad responses that can count as a regression.
const MIN_BAD_RESPONSES: u64 = 5;
/// The significance thresholds, in standard errors, for the final check and for each of the many earlier checks.
const FINAL_Z_SCORE: f64 = 1.96;
const EARLY_Z_SCORE: f64 = 4.0;
/// The lower bound of the threshold for a slow response. Users do not notice shorter latencies.
const MIN_NOTICEABLE_LATENCY: Duration = Duration::from_millis(32);
/// The time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The result of an analysis.
#[derive(Debug, PartialEq, Eq)]
enum Finding {
    Worse(&'static str),
    TooFewRequests,
    AsGood,
}

/// Analyzes the canaries of a service if they wait for that.
pub(super) fn analyze(draft: &mut Draft<'_>, service: &Service, judgment: &Judgment) {
    let waiting = service.update.as_ref().filter(|update| service.awaits_canary_analysis() && update.fault.is_none());
    let Some((update, period)) = waiting.zip(service.spec.update.judge).filter(|_| draft.measurements.evidence.is_some()) else { return };
    draft.judge_at(draft.now.plus(CHECK_INTERVAL), service.id);
    let traffic = watch_traffic(draft, service, judgment, None).unwrap_or_default();
    let began = update.progressed.or_long_ago(draft.now).plus(service.spec.update.monitor);
    let measured = if service.spec.routes.is_empty() { draft.now.since(began) } else { traffic.at.since(traffic.since) };
    // A new leader keeps the timer, and needs more time only if it has counted too few requests by then.
    let is_over = measured >= period || draft.now.since(began) >= period && has_enough(&traffic.new, &traffic.old);
    let what = match find(&traffic.new, &traffic.old, is_over) {
        None => return,
        Some(Finding::Worse(how)) => Err(format!("the canaries {how}")),
        Some(Finding::AsGood) => Ok(("the canaries perform as well as the old tasks".to_owned(), true)),
        Some(Finding::TooFewRequests) => {
            Ok((format!("too few requests to analyze the canaries (the new and the old tasks each need {MIN_REQUESTS})"), false))
        }
    };
    let figures = format!("measured over {} s: new: {}; old: {}", measured.as_secs(), summarize(&traffic.new), summarize(&traffic.old));
    match what {
        Ok((what, promotes)) => {
            let step = ServiceStep::Judge { target: service.spec_version, verdict: format!("{what}; {figures}"), promotes };
            draft.push(Change::Service(service.id, step));
        }
        Err(what) => {
            let fault = Fault { kind: FaultKind::Analysis, reason: format!("{what}; {figures}"), output: String::new() };
            draft.update(service.id, UpdateStatus { fault: Some(Box::new(fault)), ..update.clone() });
        }
    }
}

fn has_enough(new: &ResponseStats, old: &ResponseStats) -> bool {
    new.count().min(old.count()) >= MIN_REQUESTS
}

fn find(new: &ResponseStats, old: &ResponseStats, is_over: bool) -> Option<Finding> {
    let certainty = if is_over { FINAL_Z_SCORE } else { EARLY_Z_SCORE };
    let has_more = |bad: &dyn Fn(&ResponseStats) -> u64, margin: f64| {
        let [new, old] = [new, old].map(|side| Tally { bad: bad(side), all: side.count() });
        new.bad >= MIN_BAD_RESPONSES && exceeds(new, old, margin, certainty)
    };
    // A response is slow if it takes more than twice the 90th percentile of the old tasks. The canaries' share of slow
    // responses must be over 5 percentage points higher.
    let slow = |answers: &ResponseStats| answers.slower_than((2 * old.percentile(90)).max(MIN_NOTICEABLE_LATENCY));
    if has_more(&ResponseStats::errors, 0.001) {
        return Some(Finding::Worse("fail more often"));
    }
    if has_more(&slow, 0.05) {
        return Some(Finding::Worse("are slower"));
    }
    is_over.then(|| if has_enough(new, old) { Finding::AsGood } else { Finding::TooFewRequests })
}

fn summarize(answers: &ResponseStats) -> String {
    match answers.count() {
        0 => "0 requests".to_owned(),
        count => format!("{count} requests, {} failed, 95% within {} ms", answers.errors(), answers.percentile(95).as_millis()),
    }
}
