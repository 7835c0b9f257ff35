//! Turns the urgent problems of backups and volumes into conditions. This module decides nothing about what is
//! wrong: it only selects the alert and the delay for each problem.

use cluster_state::View;
use cluster_types::alert::{Rule, Severity};
use cluster_types::backup::Subject;
use cluster_types::{NamedId, NamedKind, NodeState, Timestamp};

use super::condition::{Condition, minutes};
use super::nodes::down_key;
use super::readings::{Readings, StalledCommand};
use crate::base::age::age;
use crate::storage::backup::{BackupProblem, Concern, Coverage, urgent_problems};

pub(super) fn conditions(view: &View, readings: &Readings, now: Timestamp) -> Vec<Condition> {
    let describe = |problem: BackupProblem| {
        let cause = readings.cause_of(&problem, now);
        let explain = |condition: Condition, BackupProblem { what, fix, .. }| condition.details([what]).next(fix);
        Some(cause.into_iter().fold(condition(view, problem, now)?, explain))
    };
    urgent_problems(view, &Coverage::of(view)).into_iter().filter_map(describe).collect()
}

impl Readings {
    /// Returns the commands that show no progress.
    pub fn stalled_commands(&self) -> impl Iterator<Item = &StalledCommand> {
        self.stalls.values().filter(|stall| stall.deadline.is_some())
    }

    /// Describes the command that keeps an overdue backup from ending.
    #[must_use]
    pub fn cause_of(&self, problem: &BackupProblem, now: Timestamp) -> Option<BackupProblem> {
        let Some(Concern::Overdue(_, Subject::Volume(key))) = &problem.concern else { return None };
        self.stalls.values().find(|stall| stall.volume == *key).map(|stall| stall.describe(now))
    }
}

/// A slow command is not a failure, so this opens no alert before the operation has failed.
pub(super) fn stalled(stall: &StalledCommand, now: Timestamp) -> Condition {
    let BackupProblem { what, fix, .. } = stall.describe(now);
    Condition::new(Rule::BackupFailed, ("volume", &stall.volume), what).topic("stall").next(fix)
}

impl StalledCommand {
    /// Returns the problem.
    #[must_use]
    pub fn describe(&self, now: Timestamp) -> BackupProblem {
        let (Self { volume, setting, .. }, lasted) = (self, age(self.since, now));
        let state = match self.deadline {
            Some(deadline) => format!("has shown no progress for {lasted}, and times out in {}", age(now, deadline)),
            None => format!("has been running for {lasted}"),
        };
        BackupProblem {
            what: format!("the `{setting}` of volume {volume} {state}"),
            fix: "if it hangs, correct it in `x-backup`, then run: cluster deploy".to_owned(),
            concern: None,
        }
    }
}

fn condition(view: &View, BackupProblem { what, fix, concern }: BackupProblem, now: Timestamp) -> Option<Condition> {
    let concern = concern?;
    let (rule, severity) = concern.rule();
    let name = |target: NamedId| view.named(target).map_or("", |target| &target.name);
    let of_target = |target: &str, summary| Condition::new(rule, ("backup-target", target), summary);
    let mut condition = match &concern {
        Concern::Recovery(target) => of_target(target, "no backups are made, because the recovery has not been confirmed".to_owned())
            .topic("recovery")
            .after(minutes(2))
            .next("cluster recover --confirm"),
        Concern::MissingData(key) | Concern::Shrunk(key) => Condition::new(rule, ("volume", key), what).topic("data").next(fix),
        Concern::Standby(key) => Condition::new(rule, ("volume", key), what).topic("standby").after(minutes(1)).next(fix),
        Concern::Overdue(target, subject) => with_retry(view, of_target(name(*target), what), subject, now),
        Concern::Failed(target, subject, failure) => {
            let summary = format!("the {} of {subject} in target {} failed", failure.operation.noun(), name(*target));
            let condition = match subject {
                Subject::Volume(key) if severity == Severity::Critical => {
                    Condition::new(rule, ("volume", key), summary).next(format!("cluster volume backups {key}"))
                }
                _ => with_retry(view, of_target(name(*target), summary), subject, now),
            };
            condition.details([failure.reason.text.clone()]).output(&failure.reason.output)
        }
    };
    condition.problem.severity = severity;
    Some(condition)
}

/// The failed backups of a target share one alert, because an unreachable bucket fails all of them. Those of a
/// volume on a lost node belong to that node's alert.
fn with_retry(view: &View, condition: Condition, subject: &Subject, now: Timestamp) -> Condition {
    let Subject::Volume(key) = subject else {
        let command = format!("cluster backup-target update {}", condition.problem.name);
        return condition.next(command);
    };
    let node = view.named_by_name(NamedKind::Volume, key).and_then(|named| view.node(named.content.volume()?.node?));
    let cause = node.filter(|node| node.status.state == NodeState::Down).map(|node| down_key(node));
    // A node that has just returned gets time to catch up on its backups.
    let has_returned =
        |key: String| super::all(view).any(|(_, alert)| alert.problem.key == key && now.since(alert.resolved.unwrap_or(now)) < minutes(10));
    let delay = minutes(if node.is_some_and(|node| has_returned(down_key(node))) { 10 } else { 0 });
    Condition { cause, ..condition }.after(delay).next(format!("cluster volume backup {key}"))
}
