//! What a rule finds at one moment, and how the findings with a common cause become one problem.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster_diagnosis::FindingKind;
use cluster_types::alert::{Problem, Rule, Severity};
use cluster_types::{Timestamp, bug};

/// The shortest delay of any rule. In this time, the consequences of a cause become visible.
const GROUPING_DELAY: Duration = Duration::from_secs(30);
const MAX_DETAILS: usize = 12;
const MAX_LINE_BYTES: usize = 400;
const MAX_OUTPUT_BYTES: usize = 1_024;

pub(super) const fn minutes(count: u64) -> Duration {
    Duration::from_secs(count * 60)
}

/// A problem that holds now.
#[derive(Debug, Clone)]
pub(super) struct Condition {
    pub(super) problem: Problem,
    /// How long it must hold before an alert opens.
    pub(super) delay: Duration,
    /// When it began, if the state records that. A new leader then does not restart the delay.
    pub(super) since: Option<Timestamp>,
    /// The key of the problem that this one is a consequence of.
    pub(super) cause: Option<String>,
    /// For a service, the position and the kind of the finding in its diagnosis.
    pub(super) finding: Option<(usize, FindingKind)>,
    /// Whether it is only listed, and opens no alert.
    pub(super) is_muted: bool,
}

impl Condition {
    /// Creates a warning. By default, all conditions of an object share one alert.
    pub(super) fn new(rule: Rule, (kind, name): (&str, &str), summary: String) -> Self {
        let problem = Problem {
            key: format!("{kind}/{name}"),
            rule,
            severity: Severity::Warning,
            kind: kind.to_owned(),
            name: name.to_owned(),
            summary,
            details: Vec::new(),
            output: String::new(),
            next: String::new(),
            revision: 0,
        };
        Self { problem, delay: GROUPING_DELAY, since: None, cause: None, finding: None, is_muted: false }
    }

    /// Gives the condition an alert of its own, beside the other conditions of its object.
    pub(super) fn topic(mut self, topic: &str) -> Self {
        self.problem.key = format!("{}/{topic}", self.problem.key);
        self
    }

    pub(super) fn critical(mut self) -> Self {
        self.problem.severity = Severity::Critical;
        self
    }

    pub(super) fn after(self, delay: Duration) -> Self {
        Self { delay: delay.max(GROUPING_DELAY), ..self }
    }

    pub(super) fn details(mut self, lines: impl IntoIterator<Item = String>) -> Self {
        self.problem.details.extend(lines);
        self
    }

    pub(super) fn output(mut self, output: &str) -> Self {
        self.problem.output = output[..output.floor_char_boundary(MAX_OUTPUT_BYTES)].trim_end().to_owned();
        self
    }

    pub(super) fn next(mut self, command: impl Into<String>) -> Self {
        self.problem.next = command.into();
        self
    }

    /// Returns the key of the alert that reports this condition.
    pub(super) fn group(&self) -> &str {
        self.cause.as_deref().unwrap_or(&self.problem.key)
    }
}

/// Groups conditions by their alert. Each group starts with its most likely cause.
pub(super) fn by_cause(conditions: &[Condition]) -> BTreeMap<&str, Vec<&Condition>> {
    let mut groups: BTreeMap<&str, Vec<&Condition>> = BTreeMap::new();
    conditions.iter().for_each(|condition| groups.entry(condition.group()).or_default().push(condition));
    for group in groups.values_mut() {
        group.sort_by_key(|it| {
            let rank = it.finding.map_or(usize::MAX, |(rank, _)| rank);
            (it.cause.is_some(), rank, it.problem.rule, Reverse(it.problem.severity))
        });
    }
    groups
}

/// Describes a group by its cause, with the severity of its worst consequence.
pub(super) fn merge(group: &[&Condition]) -> Problem {
    let (cause, all) = (&group[0].problem, || group.iter().map(|condition| &condition.problem));
    // Data on a lost node is what a user must decide about, so its advice replaces that of the node.
    let needs_data = |it: &&&Condition| cause.rule == Rule::NodeDown && matches!(it.finding, Some((_, FindingKind::VolumeUnavailable)));
    let urgent = group.iter().find(needs_data).map_or(cause, |it| &it.problem);
    let mut seen = BTreeSet::from([&cause.summary]);
    let first = cause.details.iter().chain([&urgent.summary]).chain(urgent.details.iter().take(3));
    let mut lines = first.chain(all().map(|problem| &problem.summary)).filter(|line| seen.insert(line));
    let mut details: Vec<String> = lines.by_ref().take(MAX_DETAILS).map(|line| one_line(line)).collect();
    details.extend(Some(lines.count()).filter(|more| *more > 0).map(|more| format!("and {more} more")));
    let severity = all().map(|problem| problem.severity).max().unwrap_or_default();
    Problem {
        key: group[0].group().to_owned(),
        severity,
        summary: one_line(&cause.summary),
        details,
        next: urgent.next.clone(),
        ..cause.clone()
    }
}

/// Returns the services that a group is about, each with its most important cause in the group.
pub(super) fn affected(group: &[&Condition]) -> BTreeMap<String, FindingKind> {
    let mut found = Vec::from_iter(group.iter().filter_map(|it| Some((it.finding?, &it.problem.name))));
    found.sort_by_key(|((rank, _), _)| if bug!(CausesDiffer) { *rank } else { usize::MAX - rank });
    found.into_iter().map(|((_, kind), name)| (name.clone(), kind)).collect()
}

/// Shortens a text, and replaces its line breaks so that it cannot imitate other lines of a message.
fn one_line(text: &str) -> String {
    let end = text.floor_char_boundary(MAX_LINE_BYTES);
    format!("{}{}", text[..end].trim().replace(char::is_control, " "), if end < text.len() { "…" } else { "" })
}
