//! The findings that come from measurements: a service's requests, resource usage, autoscaling and log lines.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_diagnosis::{Attention, Finding, FindingKind, Severity, ejected_replicas};
use cluster_state::View;
use cluster_types::alert::{AlertPolicy, Rule, Thresholds, UsageLimit};
use cluster_types::bytes::format_bytes;
use cluster_types::route::ResponseStats;
use cluster_types::{Route, Service, Task, Timestamp};

use super::condition::minutes;
use super::readings::{RESPONSE_WINDOW, Readings};
use super::suspects::{last_route_change, serving_since, with_suspected_release};
use crate::services::autoscale::Limit;
use crate::services::counts::running_tasks;

/// The number of errors, or of requests for the latency, below which a route's statistics open no alert.
const MIN_RESPONSES: u64 = 20;
/// The number of errors below which they are not a problem.
const MIN_ERRORS: u64 = 3;
/// How long a request must have waited to count as unanswered.
const MIN_UNANSWERED_TIME: Duration = Duration::from_secs(2);
/// The time that one reading of the responses covers.
const READING_PERIOD: Duration = Duration::from_secs(10);

pub(super) fn findings(view: &View, service: &Service, readings: &Readings, now: Timestamp) -> Vec<Finding> {
    let (name, policy, mut all) = (&service.spec.name, &service.spec.settings.alerts, Vec::new());
    let is_stopped = service.spec.mode.tasks() == Some(0) && !service.spec.starts_on_request();
    let Some(thresholds) = policy.thresholds().ok().filter(|_| !is_stopped) else { return all };
    for route in service.spec.routes.iter().map(Route::name).collect::<BTreeSet<_>>() {
        // The last minute must be bad too. Otherwise a short burst would last as long as the window.
        let windows = [RESPONSE_WINDOW, recent_period(view, service, now)].map(|window| readings.responses(&route, now, window));
        let found = errors(service, &route, &windows, &thresholds).or_else(|| unanswered(service, &route, &windows));
        let found = found.map(|finding| with_suspected_release(finding, view, service, readings.route_record(&route), now));
        let found = found.into_iter().chain(latency(service, &route, &windows, &thresholds));
        all.extend(found.map(|finding| Finding { route: Some(route.clone()), ..finding }));
    }
    // No client notices a replica whose failures are retried on another.
    let has_errors = || service.spec.routes.iter().any(|route| readings.responses(&route.name(), now, minutes(1)).errors() > 0);
    all.extend(
        readings.ejections.get(name).filter(|_| all.is_empty() && has_errors()).and_then(|ejections| ejected_replicas(name, ejections)),
    );
    if thresholds.cpu.is_some() || thresholds.memory.is_some() {
        all.extend(running_tasks(view, service).filter_map(|task| usage(view, service, task, readings, &thresholds)).flatten().flatten());
    }
    all.into_iter().chain(stopped_scaling(service, readings)).chain(log_match(service, policy, readings)).collect()
}

/// Returns the last minute, without the part before a deploy or the end of an outage, which no longer says anything.
fn recent_period(view: &View, service: &Service, now: Timestamp) -> Duration {
    let since = serving_since(view, service).max(service.update.as_ref().and_then(|update| update.completed));
    let since = since.max(last_route_change(view, service));
    since.map_or(minutes(1), |since| now.since(since.plus(READING_PERIOD)).min(minutes(1)))
}

fn measured(service: &Service, kind: FindingKind, rule: Rule, headline: String) -> Finding {
    Finding::new(kind, Severity::Failing, &service.spec.name, format!("{headline}.")).with_rule(rule, headline)
}

fn errors(service: &Service, route: &str, [all, recent]: &[ResponseStats; 2], thresholds: &Thresholds) -> Option<Finding> {
    let (name, share) = (&service.spec.name, recent.errors() as f64 / recent.count().max(1) as f64);
    let is_significant = all.errors() >= MIN_RESPONSES;
    // A quiet route needs the whole window to collect enough errors. Two are enough if nothing has worked between them.
    let has_enough = all.errors() >= MIN_ERRORS || all.errors() == all.count() && all.errors() > recent.errors();
    let is_lasting = has_enough && all.errors() as f64 > thresholds.error_rate * all.count() as f64;
    if share <= thresholds.error_rate || recent.errors() < MIN_ERRORS && !is_significant && !is_lasting {
        return None;
    }
    let headline = format!("{:.0}% of the requests to {route} fail", share * 100.0);
    let finding = measured(service, FindingKind::RequestsFailing, Rule::RouteErrors, headline)
        .with_attention(if is_significant { Attention::Alert } else { Attention::Problem })
        .with_detail(format!("Service {name} had {} server errors in the last 5 minutes.", all.errors()));
    Some(
        Finding { blocks_success: share > 0.5, ..finding }
            .with_step("list the failed requests", format!("cluster requests --status 5xx {name}"))
            .with_step("read the logs", format!("cluster logs --since 10m {name}")),
    )
}

/// Describes a route whose clients mostly give up before its timeout. The router counts such a request as a slow
/// client error. A small share of them is normal, for example with long polling.
fn unanswered(service: &Service, route: &str, [all, recent]: &[ResponseStats; 2]) -> Option<Finding> {
    let (name, other_statuses) = (&service.spec.name, recent.count().saturating_sub(recent.statuses[3]));
    let abandoned = recent.slower_than(MIN_UNANSWERED_TIME).saturating_sub(other_statuses);
    (abandoned >= MIN_ERRORS && abandoned > recent.count() / 2).then(|| {
        let headline = format!("{route} does not respond before its clients give up");
        let finding = measured(service, FindingKind::RequestsFailing, Rule::RouteErrors, headline)
            .with_attention(if all.statuses[3] >= MIN_RESPONSES { Attention::Alert } else { Attention::Problem });
        Finding { blocks_success: true, ..finding }
            .with_step("list those requests", format!("cluster requests --status 499 {name}"))
            .with_step("replace the containers", format!("cluster service restart {name}"))
    })
}

fn latency(service: &Service, route: &str, [all, recent]: &[ResponseStats; 2], thresholds: &Thresholds) -> Option<Finding> {
    let (limit, latency) = (thresholds.latency?, recent.estimate_percentile(95)?);
    (all.count() >= MIN_RESPONSES && latency > limit).then(|| {
        let detail =
            format!("5% of its requests take more than {} ms, and the threshold is {} ms.", latency.as_millis(), limit.as_millis());
        measured(service, FindingKind::Slow, Rule::Latency, format!("{route} is slow"))
            .with_detail(detail)
            .with_step(
                "find the slow paths",
                format!("cluster requests --slower-than {}ms --group-by path {}", limit.as_millis(), service.spec.name),
            )
            .with_step("see when it began", "cluster top routes --since 1h")
    })
}

fn stopped_scaling(service: &Service, readings: &Readings) -> Option<Finding> {
    let limit = readings.scaling.get(&service.id)?.limit.filter(|limit| matches!(limit, Limit::NoEffect | Limit::NoRoom))?;
    let clause = format!("of service {} has stopped: {}", service.spec.name, limit.describe());
    let finding = measured(service, FindingKind::ScalingStopped, Rule::ScalingStopped, format!("autoscaling {clause}"));
    let finding = Finding { summary: format!("Autoscaling {clause}."), ..finding };
    Some(service.unplaced.iter().fold(finding, |finding, unplaced| finding.with_detail(unplaced.reason.clone())))
}

fn usage(view: &View, service: &Service, task: &Task, readings: &Readings, thresholds: &Thresholds) -> Option<[Option<Finding>; 2]> {
    let (name, limits) = (task.name(&service.spec.name), &service.spec.task.limits);
    let (reading, capacity) = (readings.replica(&name)?, &view.node(task.node?)?.description.capacity);
    let available = |limit: u64, capacity: u64| if limit > 0 { limit as f64 } else { capacity as f64 };
    let exceeds = |threshold, used: f64, available: f64| match threshold {
        Some(UsageLimit::Absolute(amount)) => used > amount,
        Some(UsageLimit::Share(share)) => used > share * available,
        None => false,
    };
    let report = |rule, amount: String| {
        measured(service, FindingKind::Overloaded, rule, format!("{name} uses {amount}, which is above its threshold"))
            .with_step("see when it began", format!("cluster top tasks --since 1h --filter name={}", service.spec.name))
    };
    Some([
        exceeds(thresholds.cpu, reading.cpus, available(limits.nano_cpus, capacity.nano_cpus) / 1e9)
            .then(|| report(Rule::Cpu, format!("{:.2} CPUs", reading.cpus))),
        exceeds(thresholds.memory, reading.memory as f64, available(limits.memory, capacity.memory))
            .then(|| report(Rule::Memory, format!("{} of memory", format_bytes(reading.memory)))),
    ])
}

fn log_match(service: &Service, policy: &AlertPolicy, readings: &Readings) -> Option<Finding> {
    let (name, pattern) = (&service.spec.name, policy.log_pattern()?);
    let summary = format!("{name} logged a line that matches {}", policy.log_patterns.join(" or "));
    let command = format!("cluster logs --since 1h --grep '{}' {name}", pattern.replace('\'', r"'\''"));
    let finding = measured(service, FindingKind::LogPattern, Rule::LogPattern, format!("service {summary}"));
    Some(
        Finding { summary: format!("Service {summary}."), output: readings.log_match(name)?.to_owned(), ..finding }
            .with_step("read those lines", command),
    )
}
