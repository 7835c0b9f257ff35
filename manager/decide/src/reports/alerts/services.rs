//! Turns the diagnosis of each service into conditions. This module decides nothing about what is wrong:
//! it only selects the alert, the severity and the delay for each finding.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use cluster_diagnosis::{Attention, Diagnosis, Finding, FindingKind, Focus, Health, Origin, ServiceFacts, Severity, diagnose};
use cluster_state::View;
use cluster_types::alert::Rule;
use cluster_types::{ONE_OFF_LABEL, Revision, Service, Timestamp, stack_of};

use super::condition::{Condition, minutes};
use super::readings::{RESPONSE_WINDOW, Readings};
use super::snapshot;
use crate::queries::releases::{self, Stored};

/// Returns the conditions of the stacks with the most requests first, so that production precedes staging.
pub(super) fn conditions(view: &View, readings: &Readings, now: Timestamp) -> Vec<Condition> {
    let mut requests: BTreeMap<Option<&str>, u64> = BTreeMap::new();
    for (service, route) in crate::queries::routes::all(view) {
        let sum = requests.entry(stack_of(&service.spec.labels)).or_default();
        *sum = sum.saturating_add(readings.responses(&route.name(), now, RESPONSE_WINDOW).count());
    }
    let snapshot = snapshot(view, readings, now, None);
    let is_temporary = |service: &Service| service.spec.is_internal() || service.spec.labels.contains_key(ONE_OFF_LABEL);
    let mut services = Vec::from_iter(snapshot.services.iter().filter(|facts| !is_temporary(&facts.service)));
    services.sort_by_cached_key(|facts| Reverse(requests.get(&stack_of(&facts.service.spec.labels)).copied()));
    let of_services = services.into_iter().flat_map(|facts| of_service(view, facts, &diagnose(&snapshot, facts, &Focus::Service)));
    of_services.chain(releases::all_latest(view).into_iter().filter_map(|stored| undone_release(view, stored, now))).collect()
}

/// Describes a release that was undone, if no update of the failed service shows that. It was
/// a job, or the undoing has removed it.
fn undone_release(view: &View, (named, release): Stored<'_>, now: Timestamp) -> Option<Condition> {
    let (result, stack, number) = (&release.result, &release.stack, release.number);
    let is_shown = view.service_by_name(&result.service).is_some_and(|service| !service.spec.mode.is_job());
    let is_news = !result.service.is_empty() && result.state.has_returned() && now.since(named.meta.updated) < minutes(10);
    let summary = format!("release {number} of {stack} was undone, because {} failed", result.service);
    let condition = Condition::new(Rule::UpdateFailed, ("service", &result.service), summary).details([result.reason.clone()]);
    (is_news && !is_shown).then(|| condition.output(&result.output).next(format!("cluster history -p {stack} {number}")))
}

fn of_service(view: &View, facts: &ServiceFacts, diagnosis: &Diagnosis) -> Vec<Condition> {
    let (service, mut all) = (&*facts.service, Vec::new());
    let deploy = service.history.iter().rfind(|revision| !revision.author.is_automatic_rollback());
    for (rank, finding) in diagnosis.problems().enumerate() {
        // A crash loop is a warning, but the outage that it causes is critical.
        let lacks_replicas = !service.spec.mode.is_job() && diagnosis.available < facts.counts.desired;
        let affects_replicas = |(rule, _): &(Rule, String)| lacks_replicas && matches!(rule, Rule::CrashLoop | Rule::OutOfMemory);
        let outage = finding.reported_as.as_ref().is_none_or(affects_replicas).then(|| availability(facts, diagnosis, finding));
        for mut condition in finding.reported_as.clone().map(|(rule, headline)| by_rule(service, rule, headline)).into_iter().chain(outage)
        {
            let is_symptom = diagnosis.health == Health::Down && finding.kind >= FindingKind::ScalingStopped;
            let cause = if is_symptom { diagnosis.findings.first().and_then(cause_key).or(Some(key(finding))) } else { cause_key(finding) };
            condition.cause = cause.filter(|cause| *cause != condition.problem.key);
            condition.is_muted = finding.attention != Attention::Alert || service.spec.settings.alerts.off;
            (condition.finding, condition.problem.revision) = (Some((rank, finding.kind)), deploy.map_or(0, |revision| revision.number));
            all.push(describe(condition, finding).details(deploy.map(|revision| describe_deploy(view, service, revision))));
        }
    }
    all
}

fn describe(condition: Condition, finding: &Finding) -> Condition {
    let is_repeated = finding.summary.trim_end_matches('.').eq_ignore_ascii_case(&condition.problem.summary);
    let details = Some(&finding.summary).filter(|_| !is_repeated).into_iter().chain(&finding.details);
    let output = if finding.output.is_empty() { &finding.check_output } else { &finding.output };
    condition.details(details.cloned()).output(output).next(finding.command())
}

fn by_rule(service: &Service, rule: Rule, headline: String) -> Condition {
    let condition = Condition::new(rule, ("service", &service.spec.name), headline);
    let threshold_delay = || service.spec.settings.alerts.thresholds().map(|thresholds| thresholds.delay).unwrap_or_default();
    match rule {
        Rule::ServiceDown => condition.critical().after(minutes(1)),
        Rule::ServiceDegraded => condition.after(minutes(5)),
        Rule::RouteErrors => condition.critical().after(threshold_delay()),
        Rule::Latency | Rule::Cpu | Rule::Memory => condition.topic("load").after(threshold_delay()),
        Rule::RouteBlocked => condition.topic("routes"),
        Rule::LogPattern => condition.topic("log"),
        _ => condition,
    }
}

/// Describes a finding by its effect on the number of replicas, if it has any.
fn availability(facts: &ServiceFacts, diagnosis: &Diagnosis, finding: &Finding) -> Condition {
    let (service, name, predicate) = (&facts.service, &finding.service, finding.kind.predicate());
    let (available, desired) = (diagnosis.available, facts.counts.desired);
    if service.spec.mode.is_job() {
        by_rule(service, Rule::JobFailed, format!("job {name} {predicate}")).after(minutes(5))
    } else if finding.severity != Severity::Failing || available >= desired && diagnosis.health != Health::Down {
        by_rule(service, Rule::ServiceDegraded, format!("service {name} {predicate}"))
    } else if available == 0 {
        by_rule(service, Rule::ServiceDown, format!("service {name} is down"))
    } else {
        by_rule(service, Rule::ServiceDegraded, format!("service {name} has only {available} of {desired} replicas"))
    }
}

fn key(finding: &Finding) -> String {
    format!("service/{}", finding.service)
}

/// Returns the key of the problem of which a finding is a consequence.
fn cause_key(finding: &Finding) -> Option<String> {
    match &finding.root().origin {
        Some(Origin::NodeDown(host)) => Some(format!("node/{host}")),
        Some(Origin::NodeNetwork(host)) => Some(format!("node/{host}/network")),
        Some(Origin::VolumeData(volume)) => Some(format!("volume/{volume}/data")),
        Some(Origin::Certificate(host)) => Some(format!("certificate/{host}")),
        None => {
            finding.root_cause.as_deref().filter(|root| root.attention != Attention::None && root.kind != FindingKind::Missing).map(key)
        }
    }
}

fn describe_deploy(view: &View, service: &Service, revision: &Revision) -> String {
    let image = &view.spec(service.id, revision.spec_version).unwrap_or(&service.spec).task.container.image;
    let (image, author) = (image.split('@').next().unwrap_or_default(), &revision.author);
    let message = if author.message.is_empty() { String::new() } else { format!(": {}", author.message) };
    let time = jiff::Timestamp::from_millisecond(revision.at.0.cast_signed()).unwrap_or_default().strftime("%F %R UTC");
    let name_of = |number| crate::queries::releases::name_of(view, service, number);
    let verb = revision.restores.map_or("was deployed".to_owned(), |number| format!("rolled back to {}", name_of(number)));
    format!("{} ({image}) {verb} at {time} by {}{message}", name_of(revision.number), author.by)
}
