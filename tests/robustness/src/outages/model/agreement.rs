//! Compares the views with each other. They are read at different moments, so a difference must persist.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::outages::sample::{Sample, Subject, Views};
use crate::outages::stack::Service;
use crate::tally::Tally;

/// How long a difference must last. `why` finds a closed port at once, and the other views after 30 seconds.
const PERSISTENCE: Duration = Duration::from_secs(45);
/// In how many samples it must appear, because one sample can take long on a busy machine.
const MIN_SAMPLES: usize = 3;
/// The delays in the manual: of the alert `service-down`, and of the resolution of any alert.
const OPENING_DELAY: Duration = Duration::from_secs(60);
const RESOLUTION_DELAY: Duration = Duration::from_secs(120);
/// How long a leader must have measured before it can tell that the errors of a route have ended.
const ROUTE_WINDOW: Duration = Duration::from_secs(300);

/// A difference between views in one sample.
struct Difference {
    /// The name of a service, or of an alert.
    name: String,
    details: String,
    /// For how long the manual allows it.
    delay: Duration,
}

#[derive(Default)]
pub(super) struct Agreement {
    /// The time of the first sample in a row with each difference, and the number of those samples.
    differences: BTreeMap<String, (Duration, usize)>,
    /// All problems that `status` has shown.
    shown: Vec<Subject>,
    term: u64,
}

impl Agreement {
    pub(super) fn disputed(&self) -> Vec<Service> {
        self.differences.keys().filter_map(|name| Service::named(name)).collect()
    }

    /// Returns the name and the details of each difference that has persisted.
    pub(super) fn check(&mut self, sample: &Sample, tally: &mut Tally) -> Vec<(String, String)> {
        // A new leader starts the delays of alerts again.
        if std::mem::replace(&mut self.term, sample.term) != sample.term {
            self.differences.retain(|name, _| Service::named(name).is_some());
        }
        self.shown.extend(sample.problems.iter().map(|problem| problem.subject.clone()));
        let mut found = self.of_alerts(sample, tally);
        for (service, views) in &sample.services {
            if views.causes.have_problem() {
                tally.add(format!("invariant ViewsAgree: a sample compared the cause {}", views.cause));
            }
            found.extend(difference(*service, views).map(|what| Difference {
                name: service.name(),
                details: format!("{what}: {views:?}"),
                delay: Duration::ZERO,
            }));
        }
        let earlier = std::mem::take(&mut self.differences);
        let has_persisted = |difference: &Difference| {
            let (since, samples) = earlier.get(&difference.name).map_or((sample.at, 1), |(since, samples)| (*since, samples + 1));
            self.differences.insert(difference.name.clone(), (since, samples));
            samples >= MIN_SAMPLES && sample.at >= since + difference.delay + PERSISTENCE
        };
        found.into_iter().filter(has_persisted).map(|difference| (difference.name, difference.details)).collect()
    }

    fn of_alerts(&self, sample: &Sample, tally: &mut Tally) -> Vec<Difference> {
        let differ = |what: &str, subject: &Subject, delay| Difference {
            name: format!("the {what} alert {} of {}", subject.rule, subject.name),
            details: sample.describe(),
            delay,
        };
        let mut found = Vec::new();
        for alert in &sample.alerts {
            tally.add(format!("invariant ViewsAgree: a sample compared the alert {}", alert.rule));
            if !self.shown.contains(alert) {
                found.push(differ("unfounded", alert, Duration::ZERO));
            } else if sample.problems.iter().all(|problem| problem.subject != *alert) {
                let measuring = if alert.rule == "route-errors" { ROUTE_WINDOW } else { Duration::ZERO };
                found.push(differ("outdated", alert, measuring + RESOLUTION_DELAY));
            }
        }
        let lacks_alert =
            |subject: &&Subject| subject.rule == "service-down" && sample.alerts.iter().all(|alert| alert.name != subject.name);
        let missing = sample.problems.iter().map(|problem| &problem.subject).filter(lacks_alert);
        found.extend(missing.map(|subject| differ("missing", subject, OPENING_DELAY)));
        found
    }
}

/// Returns whether a current state in `ps` is that of a task that receives traffic.
pub(super) fn serves(task: &str) -> bool {
    task.starts_with("Running") && !["(starting)", "(not ready)", "(unhealthy)", "(port closed)"].iter().any(|check| task.ends_with(check))
}

fn difference(service: Service, views: &Views) -> Option<&'static str> {
    let findings = || views.findings.iter().flatten();
    let (serving, is_lost) =
        (views.tasks.iter().filter(|task| serves(task)).count(), views.tasks.iter().any(|task| task.starts_with("Unknown")));
    let names_node = findings().any(|(_, cause)| ["node-unavailable", "volume-unavailable"].contains(&cause.as_str()));
    let checks = [
        (views.causes.disagree(), "status, service ls and why differ"),
        (!views.causes.have_problem() && findings().any(|(status, _)| status == "failing"), "only why finds a failure"),
        (is_lost && !names_node && !service.is_job(), "only ps shows a task on a node that is down"),
        (views.health == "down" && serving > 0, "ps shows a replica that serves, but the service is down"),
        (views.health == "ok" && serving == 0 && !service.is_job(), "ps shows no replica that serves, but the service is ok"),
    ];
    checks.into_iter().find(|(differs, _)| *differs).map(|(_, what)| what)
}
