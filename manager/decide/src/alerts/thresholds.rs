//! The rules for a service's requests, resource usage and log lines.

use std::collections::BTreeSet;

use cluster_state::View;
use cluster_types::alert::{AlertPolicy, Rule, Thresholds, UsageLimit};
use cluster_types::bytes::format_bytes;
use cluster_types::route::ResponseStats;
use cluster_types::{Route, Service, Task, Timestamp};

use super::condition::{Condition, minutes};
use super::readings::{RESPONSE_WINDOW, Readings};
use super::services::about;

/// The number of errors, or of requests for the latency, below which a route's statistics mean nothing.
const MIN_RESPONSES: u64 = 20;

pub(super) fn conditions(view: &View, service: &Service, policy: &AlertPolicy, readings: &Readings, now: Timestamp) -> Vec<Condition> {
    let Some(thresholds) = policy.thresholds().ok().filter(|_| service.spec.mode.tasks() != Some(0)) else { return Vec::new() };
    let mut all = Vec::new();
    for route in service.spec.routes.iter().map(Route::name).collect::<BTreeSet<_>>() {
        // The last minute must be bad too. Otherwise a short burst would last as long as the window.
        let windows = [RESPONSE_WINDOW, minutes(1)].map(|window| readings.responses(&route, now, window));
        all.extend(errors(service, &route, &windows, &thresholds).into_iter().chain(latency(service, &route, &windows, &thresholds)));
    }
    if thresholds.cpu.is_some() || thresholds.memory.is_some() {
        let tasks = view.tasks_of_service(service.id).filter(|task| task.should_run());
        all.extend(tasks.filter_map(|task| usage(view, service, task, readings, &thresholds)).flatten().flatten());
    }
    all.into_iter().map(|condition| condition.after(thresholds.delay)).chain(log_match(service, policy, readings)).collect()
}

fn errors(service: &Service, route: &str, windows: &[ResponseStats; 2], thresholds: &Thresholds) -> Option<Condition> {
    let share = |responses: &ResponseStats| responses.errors() as f64 / responses.count().max(1) as f64;
    let [all, recent] = windows;
    (all.errors() >= MIN_RESPONSES && share(recent) > thresholds.error_rate).then(|| {
        let summary = format!("{:.0}% of the requests to {route} fail", share(recent) * 100.0);
        let detail = format!("service {} had {} server errors in the last 5 minutes", service.spec.name, all.errors());
        about(service, Rule::RouteErrors, summary)
            .critical()
            .details([detail])
            .next(format!("cluster logs --since 10m {}", service.spec.name))
    })
}

fn latency(service: &Service, route: &str, [all, recent]: &[ResponseStats; 2], thresholds: &Thresholds) -> Option<Condition> {
    let (limit, latency) = (thresholds.latency?, recent.estimate_percentile(95)?);
    (all.count() >= MIN_RESPONSES && latency > limit).then(|| {
        let detail = format!("5% of its requests take more than {} ms, and the threshold is {} ms", latency.as_millis(), limit.as_millis());
        about(service, Rule::Latency, format!("{route} is slow")).topic("load").details([detail]).next("cluster top routes --since 1h")
    })
}

fn usage(view: &View, service: &Service, task: &Task, readings: &Readings, thresholds: &Thresholds) -> Option<[Option<Condition>; 2]> {
    let (name, limits) = (task.name(&service.spec.name), &service.spec.task.limits);
    let (reading, capacity) = (readings.replica(&name)?, &view.node(task.node?)?.description.capacity);
    let available = |limit: u64, capacity: u64| if limit > 0 { limit as f64 } else { capacity as f64 };
    let exceeds = |threshold, used: f64, available: f64| match threshold {
        Some(UsageLimit::Absolute(amount)) => used > amount,
        Some(UsageLimit::Share(share)) => used > share * available,
        None => false,
    };
    let report = |rule, amount: String| {
        let condition = about(service, rule, format!("{name} uses {amount}, which is above its threshold")).topic("load");
        condition.next(format!("cluster top tasks --since 1h --filter name={}", service.spec.name))
    };
    Some([
        exceeds(thresholds.cpu, reading.cpus, available(limits.nano_cpus, capacity.nano_cpus) / 1e9)
            .then(|| report(Rule::Cpu, format!("{:.2} CPUs", reading.cpus))),
        exceeds(thresholds.memory, reading.memory as f64, available(limits.memory, capacity.memory))
            .then(|| report(Rule::Memory, format!("{} of memory", format_bytes(reading.memory)))),
    ])
}

fn log_match(service: &Service, policy: &AlertPolicy, readings: &Readings) -> Option<Condition> {
    let (name, pattern) = (&service.spec.name, policy.log_pattern()?);
    let summary = format!("service {name} logged a line that matches {}", policy.log_patterns.join(" or "));
    let command = format!("cluster logs --since 1h --grep '{}' {name}", pattern.replace('\'', r"'\''"));
    Some(about(service, Rule::LogPattern, summary).topic("log").output(readings.log_match(name)?).next(command))
}
