//! Finds what a user must know about backups: volumes without one, failures and overdue backups.

use std::collections::BTreeSet;

use cluster_state::View;
use cluster_types::alert::{Rule, Severity};
use cluster_types::backup::{FailedOperation, Operation, Recovery, Repository, Subject};
use cluster_types::bytes::format_bytes;
use cluster_types::{Named, NamedId, NamedKind, NodeState};

use super::copies::node_lacking_copy;
use super::pauses::long_pause;
use super::restore::is_given_up;
use super::restore_plan::is_on_lost_node;
use super::reverts::last_restore;
use super::shrink::{has_shrunk, later_shrinks, shrunk_from};
use super::volume_problems::unreachable_problem;
use crate::queries::backup_policy::{Policies, is_eligible};
use crate::queries::backups::{repositories, repositories_of, targets};
use crate::queries::volumes::{hostname, node_of};
use crate::storage::volume::marks::predates_import;

/// The number of volumes that one problem names.
const MAX_NAMED_VOLUMES: usize = 5;
/// The number of long pauses in a row that are a problem. A single one may be due to a busy moment.
const LONG_PAUSES: usize = 3;

/// A problem, and the next step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupProblem {
    /// What is wrong.
    pub what: String,
    /// What to do.
    pub fix: String,
    /// What it is about, if it opens an alert.
    pub concern: Option<Concern>,
}

/// A problem with backups or data that cannot wait until a user looks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Concern {
    /// The recovery from the target with this name has not been confirmed.
    Recovery(String),
    /// The data of the volume with this key is missing from a node that is up.
    MissingData(String),
    /// The volume with this key has suddenly shrunk.
    Shrunk(String),
    /// The standby of the volume with this name could not take over.
    Standby(String),
    /// An operation on the repository of a subject in a target has failed.
    Failed(NamedId, Subject, FailedOperation),
    /// The backup of a subject in a target is overdue.
    Overdue(NamedId, Subject),
}

impl Concern {
    /// Returns the rule of the alert, and its severity.
    #[must_use]
    pub fn rule(&self) -> (Rule, Severity) {
        match self {
            Self::Recovery(_) | Self::Overdue(..) => (Rule::BackupOverdue, Severity::Critical),
            Self::MissingData(_) => (Rule::VolumeData, Severity::Critical),
            Self::Standby(_) => (Rule::Standby, Severity::Warning),
            Self::Shrunk(_) => (Rule::VolumeData, Severity::Warning),
            Self::Failed(_, Subject::Volume(_), failure) if matches!(failure.operation, Operation::Verify | Operation::Restore) => {
                (Rule::BackupFailed, Severity::Critical)
            }
            Self::Failed(..) => (Rule::BackupFailed, Severity::Warning),
        }
    }
}

impl BackupProblem {
    pub(super) fn new(what: String, fix: String) -> Self {
        Self { what, fix, concern: None }
    }

    pub(super) fn about(self, concern: Concern) -> Self {
        Self { concern: Some(concern), ..self }
    }
}

/// Returns all problems, the most urgent first.
#[must_use]
pub fn problems(view: &View) -> Vec<BackupProblem> {
    let coverage = Coverage::of(view);
    let mut problems = urgent_problems(view, &coverage);
    problems.extend(super::volume_problems::problems(view, &coverage));
    problems.extend(
        coverage
            .repositories(view)
            .flat_map(|stored| long_pause(view, stored, LONG_PAUSES).into_iter().chain(holders_problem(view, stored))),
    );
    problems.extend(coverage.0.iter().filter_map(|key| exposed_problem(view, key)));
    problems.extend(coverage.0.iter().filter_map(|key| import_problem(view, key)));
    problems.extend(unprotected_problem(view, &coverage.unprotected(view)));
    problems
}

/// Returns the first part of [`problems`], which has all those with a [`Concern`].
pub(crate) fn urgent_problems(view: &View, coverage: &Coverage) -> Vec<BackupProblem> {
    let mut problems = Vec::from_iter(targets(view).filter_map(|(named, target)| Some(recovery_problem(&named.name, target.recovery?))));
    problems.extend(super::volume_problems::volumes(view).filter_map(|named| unreachable_problem(view, named, coverage)));
    problems.extend(super::standby_problems::problems(view));
    problems.extend(coverage.repositories(view).flat_map(|stored| shrink_problem(view, stored).into_iter().chain(failures(view, stored))));
    problems
}

/// The keys of the volumes that should be backed up.
pub struct Coverage(BTreeSet<String>);

impl Coverage {
    /// Finds the volumes that are eligible and have not opted out.
    #[must_use]
    pub fn of(view: &View) -> Self {
        let policies = Policies::of(view);
        let volumes = view.named_of(NamedKind::Volume, "").filter(|named| is_eligible(named));
        Self(volumes.filter(|named| policies.volume(named).settings.enabled != Some(false)).map(|named| named.key()).collect())
    }

    /// Returns whether a volume should be backed up.
    pub(crate) fn includes(&self, volume: &Named) -> bool {
        self.0.contains(&volume.key())
    }

    /// Returns the repositories that should get new backups.
    pub fn repositories<'v>(&'v self, view: &'v View) -> impl Iterator<Item = &'v Repository> {
        repositories(view)
            .map(|(_, stored)| stored)
            .filter(|stored| !matches!(&stored.subject, Subject::Volume(key) if !self.0.contains(key)))
    }

    /// Returns the volumes that have no backup.
    #[must_use]
    pub fn unprotected(&self, view: &View) -> Vec<&str> {
        let has_backup = |key: &String| {
            let named = view.named_by_name(NamedKind::Volume, key);
            named.is_some_and(|named| repositories_of(view, &Subject::Volume(key.clone())).any(|it| it.backups_of(named).next().is_some()))
        };
        self.0.iter().filter(|key| !has_backup(key)).map(String::as_str).collect()
    }
}

fn recovery_problem(target: &str, recovery: Recovery) -> BackupProblem {
    let progress = if recovery == Recovery::RestoringImages { " and is restoring its images" } else { "" };
    BackupProblem::new(
        format!(
            "the cluster was recovered from a backup target{progress}; scheduled jobs, certificate orders, backups and pruning are off"
        ),
        "when the data is back and the old cluster is gone for good: cluster recover --confirm".to_owned(),
    )
    .about(Concern::Recovery(target.to_owned()))
}

/// Describes a volume that has suddenly shrunk.
fn shrink_problem(view: &View, stored: &Repository) -> Option<BackupProblem> {
    let Subject::Volume(key) = &stored.subject else { return None };
    let named = view.named_by_name(NamedKind::Volume, key)?;
    let (before, now) = (shrunk_from(stored, named)?, stored.backups.last()?);
    let is_current = now.generation.is_none() || named.content.volume().is_some_and(|it| it.continues(now.generation));
    let is_restored_small = last_restore(view, &stored.subject).is_some_and(|(backup, at)| *at > now.at && has_shrunk(before, backup));
    if !is_current && !is_restored_small {
        // The small data has been replaced, and only the next backup can tell.
        return None;
    }
    let again = later_shrinks(stored, named).into_iter().map(|[larger, _]| format!(", and again after backup {}", larger.short_id()));
    Some(
        BackupProblem::new(
            format!("volume {key} has shrunk from {} to {}{}", format_bytes(before.size), format_bytes(now.size), String::from_iter(again)),
            format!(
                "if that was intended: cluster volume backup --accept-size {key}; otherwise: cluster volume restore --at {} {key}",
                before.short_id()
            ),
        )
        .about(Concern::Shrunk(key.clone())),
    )
}

fn failures(view: &View, stored: &Repository) -> Vec<BackupProblem> {
    let (subject, target) = (&stored.subject, view.named(stored.target).map_or("", |target| &target.name));
    let fix = |operation| match (subject, operation) {
        (Subject::Volume(key), Operation::Backup) => format!("remove the cause, then run: cluster volume backup {key}"),
        (Subject::Volume(key), Operation::Verify) => format!("remove the cause, then run: cluster volume verify {key}"),
        (Subject::Volume(key), Operation::Restore) => match other_target(view, stored) {
            Some(other) => format!("remove the cause, or use another target: cluster volume restore --target {other} {key}"),
            None => format!("remove the cause, or choose another backup: cluster volume backups {key}"),
        },
        _ => format!("remove the cause; the cluster retries by itself. To test the target: cluster backup-target update {target}"),
    };
    // A restore is no longer needed once the volume's node has returned.
    let is_back = |key: &String| view.named_by_name(NamedKind::Volume, key).is_some_and(|named| !is_on_lost_node(view, named));
    let is_moot = |operation| match operation {
        Operation::Restore => matches!(subject, Subject::Volume(key) if is_back(key)),
        Operation::Copy => node_lacking_copy(view, stored).is_none(),
        Operation::Backup | Operation::Verify | Operation::Prune => false,
    };
    let failed = stored.failures.iter().filter(|failure| !is_moot(failure.operation)).map(|failure| {
        let what = format!("the last {} of {subject} in target {target} failed: {}", failure.operation.noun(), failure.reason);
        BackupProblem::new(what, fix(failure.operation)).about(Concern::Failed(stored.target, subject.clone(), failure.clone()))
    });
    let overdue = stored.is_overdue.then(|| {
        let check = || "check the volume's node: cluster volume ls, cluster node ls".to_owned();
        let fix = stored.failure(Operation::Backup).map_or_else(check, |_| fix(Operation::Backup));
        BackupProblem::new(format!("the backup of {subject} in target {target} is overdue"), fix)
            .about(Concern::Overdue(stored.target, subject.clone()))
    });
    failed.chain(overdue).collect()
}

fn holders_problem(view: &View, stored: &Repository) -> Option<BackupProblem> {
    let (subject, target) = (&stored.subject, view.named(stored.target).map_or("", |target| &target.name));
    let is_up = |id: &&_| view.node(**id).is_some_and(|node| node.status.state != NodeState::Down);
    (!stored.holders.is_empty() && !stored.holders.iter().any(|id| is_up(&id)) && !is_given_up(view, stored)).then(|| {
        let what = format!("all hosts that store the backups of {subject} in target {target} are down");
        BackupProblem::new(what, "start one of them, or give up those backups: cluster node rm --force HOST".to_owned())
    })
}

/// Returns the name of another target that has backups of the same volume, and from which no restore has failed.
fn other_target<'v>(view: &'v View, stored: &Repository) -> Option<&'v str> {
    let Subject::Volume(key) = &stored.subject else { return None };
    let named = view.named_by_name(NamedKind::Volume, key)?;
    let is_usable = |other: &&Repository| {
        other.failure(Operation::Restore).is_none() && !is_given_up(view, other) && other.backups_of(named).next().is_some()
    };
    view.named(repositories_of(view, &stored.subject).find(is_usable)?.target).map(|target| target.name.as_str())
}

/// Describes a volume whose backups would be lost with its own node, after a move or a node's removal.
fn exposed_problem(view: &View, key: &str) -> Option<BackupProblem> {
    let named = view.named_by_name(NamedKind::Volume, key).filter(|named| !is_on_lost_node(view, named))?;
    let (home, subject) = (node_of(named)?, Subject::Volume(key.to_owned()));
    let is_elsewhere =
        |stored: &Repository| stored.holders.is_empty() || stored.holders.iter().any(|it| *it != home && view.node(*it).is_some());
    let mut with_backups = repositories_of(view, &subject).filter(|stored| stored.backups_of(named).next().is_some()).peekable();
    (with_backups.peek().is_some() && !with_backups.any(is_elsewhere)).then(|| {
        BackupProblem::new(
            format!("volume {key} is on {}, and no other host has a backup of it", hostname(view, home)),
            format!("cluster volume backup {key}"),
        )
    })
}

/// Describes a volume whose backups all have the data that an import has replaced.
fn import_problem(view: &View, key: &str) -> Option<BackupProblem> {
    let (named, subject) = (view.named_by_name(NamedKind::Volume, key)?, Subject::Volume(key.to_owned()));
    let last = repositories_of(view, &subject)
        .filter_map(|stored| stored.backups_of(named).next_back())
        .max_by_key(|backup| backup.at.or_long_ago(view.time()))?;
    (predates_import(last, named) && !is_on_lost_node(view, named)).then(|| {
        BackupProblem::new(format!("volume {key} has no backup from after its last import"), format!("cluster volume backup {key}"))
    })
}

fn unprotected_problem(view: &View, volumes: &[&str]) -> Option<BackupProblem> {
    let first = volumes.first()?;
    let names = volumes[..volumes.len().min(MAX_NAMED_VOLUMES)].join(", ");
    let what = match volumes.len() {
        1 => format!("volume {first} has no backup"),
        count if count <= MAX_NAMED_VOLUMES => format!("{count} volumes have no backup: {names}"),
        count => format!("{count} volumes have no backup: {names} and others"),
    };
    let fix = match targets(view).next() {
        None => "protect all volumes: cluster backup-target create --help".to_owned(),
        Some(_) => format!("wait for the schedule, or run: cluster volume backup {first}"),
    };
    Some(BackupProblem::new(what, fix))
}
