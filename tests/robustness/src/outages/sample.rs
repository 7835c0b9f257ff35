//! Reads all views of the stack from the JSON output of the commands.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;

use crate::causes::{Causes, problems};
use crate::hosts::{Hosts, text};
use crate::outages::stack::Service;

/// What identifies a problem, and the alert for it.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Subject {
    pub(crate) rule: String,
    /// The service or node.
    pub(crate) name: String,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Problem {
    pub(crate) subject: Subject,
    pub(crate) summary: String,
    /// The advice.
    pub(crate) next: String,
    /// The services that it names, with their causes.
    pub(crate) affected: BTreeMap<Service, String>,
}

/// What the views say about one service.
#[derive(Debug, Clone, Default)]
pub(crate) struct Views {
    pub(crate) causes: Causes,
    /// The columns of `service ls`.
    pub(crate) id: String,
    pub(crate) health: String,
    pub(crate) state: String,
    pub(crate) cause: String,
    /// The status and the cause of each finding of `why`, if it was asked.
    pub(crate) findings: Option<Vec<(String, String)>>,
    /// The current state of each task that `ps` lists as meant to run.
    pub(crate) tasks: Vec<String>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Sample {
    /// The time since the run began.
    pub(crate) at: Duration,
    /// The Raft term, which changes with the leader.
    pub(crate) term: u64,
    pub(crate) problems: Vec<Problem>,
    /// The open alerts.
    pub(crate) alerts: Vec<Subject>,
    pub(crate) services: BTreeMap<Service, Views>,
}

impl Sample {
    /// Returns `None` if the managers do not respond. `why` wakes a frozen replica, so it is asked only
    /// about the services that have a problem, and those in `also_explained`.
    pub(crate) fn take(hosts: &Hosts, at: Duration, also_explained: &[Service]) -> Option<Self> {
        let list = |words: &str| hosts.list(hosts.manager(), words);
        let (rows, status) = (list("service ls")?, list("status")?.pop()?);
        let (problems, tasks, mut services) = (problems(&status)?, list("ps")?, BTreeMap::new());
        for (service, row) in rows.iter().filter_map(|row| Some((Service::named(&text(row, "Name"))?, row))) {
            let is_explained = also_explained.contains(&service) || Causes::read(problems, row, &Value::Null).have_problem();
            let why = if is_explained { list(&format!("why {}", service.name()))?.pop()? } else { Value::Null };
            let is_wanted =
                |task: &&Value| text(task, "Name").starts_with(&format!("{}.", service.name())) && task["DesiredState"] == "Running";
            let views = Views {
                causes: Causes::read(problems, row, &why),
                id: text(row, "ID"),
                health: text(row, "Health"),
                state: text(row, "State"),
                cause: text(row, "Cause"),
                findings: why["Findings"].as_array().map(|all| all.iter().map(|it| (text(it, "Status"), text(it, "Cause"))).collect()),
                tasks: tasks.iter().filter(is_wanted).map(|task| text(task, "CurrentState")).collect(),
            };
            services.insert(service, views);
        }
        let (term, alerts) = (status["Cluster"]["Term"].as_u64()?, list("alerts")?.iter().map(subject).collect());
        Some(Self { at, term, problems: problems.iter().map(problem).collect(), alerts, services })
    }

    /// Returns the problems that name a service.
    pub(crate) fn naming(&self, service: Service) -> impl Iterator<Item = &Problem> {
        self.problems.iter().filter(move |problem| problem.affected.contains_key(&service))
    }

    /// Describes the problems and the open alerts in one line.
    pub(crate) fn describe(&self) -> String {
        let problems = self.problems.iter().map(|it| format!("{} {:?} (next: {})", it.summary, it.affected, it.next));
        let alerts = self.alerts.iter().map(|alert| format!("{} {}", alert.rule, alert.name));
        format!("problems: [{}], alerts: [{}]", Vec::from_iter(problems).join("; "), Vec::from_iter(alerts).join(", "))
    }
}

fn subject(object: &Value) -> Subject {
    Subject { rule: text(object, "Rule"), name: text(object, "Name") }
}

fn problem(object: &Value) -> Problem {
    let causes = Service::ALL.into_iter().map(|service| (service, text(&object["Affected"], &service.name())));
    let affected = causes.filter(|(_, cause)| !cause.is_empty()).collect();
    Problem { subject: subject(object), summary: text(object, "Summary"), next: text(object, "Next"), affected }
}
