//! The rules for backups, and for the data of volumes.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::alert::Rule;
use cluster_types::backup::{Operation, Repository, Subject};
use cluster_types::wording::without_output;
use cluster_types::{Named, NamedKind, NodeState, Timestamp};

use super::condition::{Condition, minutes};
use super::nodes::down_key;
use crate::queries::backups::targets;
use crate::storage::backup::volume_problems::unreachable_problem;
use crate::storage::backup::{BackupProblem, Coverage, is_on_lost_node, shrink_problem};

pub(super) fn conditions(view: &View, now: Timestamp) -> Vec<Condition> {
    let coverage = Coverage::of(view);
    let mut all: Vec<Condition> = coverage.repositories(view).flat_map(|stored| of_repository(view, stored, now)).collect();
    let of_data = |key: &str, BackupProblem { what, fix }| Condition::new(Rule::VolumeData, ("volume", key), what).topic("data").next(fix);
    let is_missing = |named: &&Arc<Named>| named.content.volume().is_some_and(|it| it.is_missing) && !is_on_lost_node(view, named);
    let missing = view.named_of(NamedKind::Volume, "").filter(is_missing);
    all.extend(missing.filter_map(|named| Some(of_data(&named.key(), unreachable_problem(view, named, &coverage)?).critical())));
    all.extend(coverage.repositories(view).filter_map(|stored| {
        let Subject::Volume(key) = &stored.subject else { return None };
        Some(of_data(key, shrink_problem(view, stored)?))
    }));
    all.extend(targets(view).filter(|(_, target)| target.recovery.is_some()).map(|(named, _)| {
        let summary = "no backups are made, because the recovery has not been confirmed".to_owned();
        let condition = Condition::new(Rule::BackupOverdue, ("backup-target", &named.name), summary);
        condition.topic("recovery").critical().after(minutes(2)).next("cluster recover --confirm")
    }));
    all
}

/// The failed backups of a target share one alert, because an unreachable bucket fails all of them.
fn of_repository(view: &View, stored: &Repository, now: Timestamp) -> Vec<Condition> {
    let (subject, target) = (&stored.subject, view.named(stored.target).map_or("", |target| &target.name));
    let volume = if let Subject::Volume(key) = subject { Some(key) } else { None };
    let node = volume.and_then(|key| view.node(view.named_by_name(NamedKind::Volume, key)?.content.volume()?.node?));
    let lost = node.filter(|node| node.status.state == NodeState::Down);
    let retry = volume.map_or_else(|| format!("cluster backup-target update {target}"), |key| format!("cluster volume backup {key}"));
    let of_target = |rule, summary| {
        let condition = Condition { cause: lost.map(|node| down_key(node)), ..Condition::new(rule, ("backup-target", target), summary) };
        // A node that has just returned gets time to catch up on its backups.
        let has_returned = |key: String| {
            super::all(view).any(|(_, alert)| alert.problem.key == key && now.since(alert.resolved.unwrap_or(now)) < minutes(10))
        };
        condition.after(minutes(if node.is_some_and(|node| has_returned(down_key(node))) { 10 } else { 0 })).next(&retry)
    };
    let mut all = Vec::new();
    for failure in &stored.failures {
        let summary = format!("the {} of {subject} in target {target} failed", failure.operation.noun());
        let condition = match (failure.operation, volume) {
            (Operation::Restore, Some(_)) if node.is_some() && lost.is_none() => continue,
            (Operation::Verify | Operation::Restore, Some(key)) => {
                Condition::new(Rule::BackupFailed, ("volume", key), summary).critical().next(format!("cluster volume backups {key}"))
            }
            _ => of_target(Rule::BackupFailed, summary),
        };
        let reason = without_output(&failure.reason);
        all.push(condition.details([reason.to_owned()]).output(failure.reason[reason.len()..].trim_start_matches([':', ' '])));
    }
    all.extend(
        stored
            .is_overdue
            .then(|| of_target(Rule::BackupOverdue, format!("the backup of {subject} in target {target} is overdue")).critical()),
    );
    all
}
