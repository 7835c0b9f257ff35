//! The life cycle of alerts: opening, escalation, reminders, resolution and expiry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::alert::{Alert, Problem, Rule, Severity};
use cluster_types::{Author, Change, IdStream, Meta, Named, NamedContent, NamedId, NamedKind, Object, ObjectKey, Timestamp};

use super::audience::Audience;
use super::condition::{self, Condition, minutes};
use super::outbox::Outbox;
use super::readings::Readings;
use super::{all, channels, is_silenced, replace};

/// How long a problem must be absent before its alert is resolved.
const RESOLVE_DELAY: Duration = minutes(2);
const CRITICAL_REMINDER: Duration = minutes(4 * 60);
const WARNING_REMINDER: Duration = minutes(24 * 60);
/// How long and how many resolved alerts are kept.
const RESOLVED_RETENTION: Duration = minutes(7 * 24 * 60);
const MAX_RESOLVED: usize = 500;
const MAX_OPEN: usize = 500;
/// The number of changes that certainly fit in one log entry.
const MAX_CHANGES: usize = 64;

/// Identifies a condition over time.
type ConditionKey = (String, String, Rule, Severity, u64);

/// The leader's alerting. It holds only timers and receipts, so a new leader starts with a new one.
#[derive(Debug, Default)]
pub struct Alerter {
    /// The deliveries.
    pub outbox: Outbox,
    /// The time since which each condition has held.
    held: BTreeMap<ConditionKey, Timestamp>,
    /// The last time at which the problem of each open alert may have held.
    last_seen: BTreeMap<NamedId, Timestamp>,
}

/// A problem of which at least one condition has lasted for its delay.
struct DueProblem {
    problem: Problem,
    /// The highest severity of the conditions that have lasted.
    severity: Severity,
    /// Whether one of those conditions is a failed update of the problem's own service.
    is_failed_update: bool,
}

impl Alerter {
    /// Evaluates the rules, and returns independent changes. Those that are not applied are returned
    /// again by the next call.
    pub fn step(&mut self, view: &View, readings: &Readings, now: Timestamp, seed: u128) -> Vec<Change> {
        let mut changes = expired(view, readings, now);
        if channels(view).next().is_none() {
            *self = Self::default();
            return changes.into_iter().chain(all(view).map(|(named, _)| remove(named))).take(MAX_CHANGES).collect();
        }
        let mut conditions = super::conditions(view, readings, now);
        conditions.retain(|condition| !condition.is_muted);
        let (mut due, audience) = (self.due_problems(&conditions, now), Audience::of(view, &conditions));
        self.track_open_alerts(view, &conditions, readings, now);
        changes.extend(self.outbox.channel_changes(view, now));
        for (named, stored) in all(view) {
            let mut alert = self.outbox.with_receipts(named.id, stored);
            if let Some(seen) = self.last_seen.get(&named.id) {
                advance(&mut alert, due.remove(stored.problem.key.as_str()), *seen, now);
            }
            changes.extend(replace(named, addressed(view, &audience, alert, now)));
        }
        let (mut ids, room) = (IdStream::new(0, seed), MAX_OPEN.saturating_sub(self.last_seen.len()));
        changes.extend(due.into_values().take(room.min(MAX_CHANGES)).map(|due| open(view, &audience, ids.next_id(), due.problem, now)));
        changes.truncate(MAX_CHANGES);
        changes
    }

    fn due_problems<'c>(&mut self, conditions: &'c [Condition], now: Timestamp) -> BTreeMap<&'c str, DueProblem> {
        let since = |condition| self.held.get(&key_of(condition)).copied().or(condition.since).unwrap_or(now);
        self.held = conditions.iter().map(|condition| (key_of(condition), since(condition))).collect();
        let has_lasted =
            |condition: &&&Condition| self.held.get(&key_of(condition)).is_some_and(|since| now.since(*since) >= condition.delay);
        let describe = |group: Vec<&Condition>| {
            let severity = group.iter().filter(has_lasted).map(|condition| condition.problem.severity).max()?;
            let is_failed_update = group.iter().filter(has_lasted).any(|it| it.cause.is_none() && it.problem.rule == Rule::UpdateFailed);
            Some(DueProblem { problem: condition::merge(&group), severity, is_failed_update })
        };
        condition::by_cause(conditions).into_iter().filter_map(|(key, group)| Some((key, describe(group)?))).collect()
    }

    /// An alert also stays open while its problem is reported as a consequence of another one.
    fn track_open_alerts(&mut self, view: &View, conditions: &[Condition], readings: &Readings, now: Timestamp) {
        let holding: BTreeSet<&str> = conditions.iter().flat_map(|condition| [condition.group(), &condition.problem.key]).collect();
        let is_over = |problem: &Problem| !holding.contains(problem.key.as_str()) && readings.can_clear(view, problem, now);
        let seen = |id, problem| self.last_seen.get(&id).copied().filter(|_| is_over(problem)).unwrap_or(now);
        self.last_seen = all(view)
            .filter(|(_, alert)| alert.resolved.is_none())
            .map(|(named, alert)| (named.id, seen(named.id, &alert.problem)))
            .collect();
    }
}

fn key_of(condition: &Condition) -> ConditionKey {
    let problem = &condition.problem;
    let revision = if problem.rule == Rule::UpdateFailed { problem.revision } else { 0 };
    (condition.group().to_owned(), problem.key.clone(), problem.rule, problem.severity, revision)
}

/// Makes a new announcement for an open alert, if one is due.
fn advance(alert: &mut Alert, due: Option<DueProblem>, last_seen: Timestamp, now: Timestamp) {
    let reminder = if alert.problem.severity == Severity::Critical { CRITICAL_REMINDER } else { WARNING_REMINDER };
    let is_news = |due: &DueProblem| {
        due.severity > alert.problem.severity || (due.is_failed_update && due.problem.revision != alert.problem.revision)
    };
    match due {
        Some(due) if is_news(&due) || now.since(alert.announced) >= reminder => alert.problem = due.problem,
        None if now.since(last_seen) >= RESOLVE_DELAY => alert.resolved = Some(now),
        Some(_) | None => return,
    }
    (alert.announcements, alert.announced) = (alert.announcements.saturating_add(1), now);
    alert.pending.extend(&alert.notified);
}

/// Adds the channels that do not know of an open alert yet, such as new ones or all after a silence.
fn addressed(view: &View, audience: &Audience<'_>, mut alert: Alert, now: Timestamp) -> NamedContent {
    alert.pending.retain(|channel| view.named(*channel).is_some());
    if alert.resolved.is_none() && is_silenced(view, &alert.problem, now) {
        alert.pending.retain(|channel| alert.notified.contains(channel));
    } else if alert.resolved.is_none() {
        let receivers =
            Vec::from_iter(channels(view).filter(|(_, channel)| audience.includes(channel, &alert.problem)).map(|(named, _)| named.id));
        alert.pending.extend(receivers.into_iter().filter(|channel| !alert.notified.contains(channel)));
    }
    NamedContent::Alert(Box::new(alert))
}

/// Names are unique, so only one alert opens even if an earlier proposal is still on its way.
fn open(view: &View, audience: &Audience<'_>, id: NamedId, problem: Problem, now: Timestamp) -> Change {
    let previous = all(view).filter(|(_, alert)| alert.problem.key == problem.key).filter_map(|(_, alert)| alert.resolved).max();
    let name = format!("{}@{}", problem.key, previous.unwrap_or_default().0);
    let content = addressed(view, audience, Alert::new(problem, now), now);
    Change::Create(Object::Named(Arc::new(Named {
        meta: Meta::default(),
        id,
        name,
        labels: BTreeMap::new(),
        author: Author::default(),
        content,
    })))
}

/// Removes expired silences and old resolved alerts.
fn expired(view: &View, readings: &Readings, now: Timestamp) -> Vec<Change> {
    let mut resolved: Vec<_> = all(view).filter_map(|(named, alert)| Some((now.since(alert.resolved?), named))).collect();
    resolved.sort_by_key(|(age, _)| *age);
    let kept = resolved.partition_point(|(age, _)| age.saturating_sub(readings.unproven_time) < RESOLVED_RETENTION).min(MAX_RESOLVED);
    let silences =
        view.named_of(NamedKind::Silence, "").filter(|named| named.content.silence().is_some_and(|silence| silence.until <= now));
    resolved.into_iter().skip(kept).map(|(_, named)| named).chain(silences).map(|named| remove(named)).collect()
}

fn remove(named: &Named) -> Change {
    Change::Remove { key: ObjectKey::Named(named.id), expect: None }
}
