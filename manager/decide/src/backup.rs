//! Decisions about backups: which work is due, which backups expire, where a volume is restored, and
//! what a restore test runs. The leader performs the work and records its outcome.

mod agenda;
mod capture;
mod instants;
mod lists;
mod lost_images;
mod pauses;
mod placement;
mod policy;
mod problems;
mod restore;
mod restore_plan;
mod retention;
mod schedule;
mod shrink;
mod signs_of_life;
mod test_plan;
mod trial;

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::backup::{BackupTarget, Recovery, Repository, Subject};
use cluster_types::{Named, NamedId, NamedKind};

pub use agenda::{Job, Lane, agenda, fingerprint, image_blobs, lane, unfinished_recovery};
pub(crate) use agenda::{predates_recovery, recovery_time};
pub use capture::{CapturePlan, DataVersion, is_dumped, plan_capture};
pub use lists::{absent_holders, complete_list, forget_lists, is_known, restored_with, update_content, was_recovered};
pub use pauses::long_pause;
pub(crate) use placement::Placement;
pub use placement::{SpareBytes, choose_holders};
pub use policy::{Policies, VolumePolicy, check_defaults, check_policy, is_eligible, parse_policy};
pub(crate) use policy::{check_service_label, check_volume_label};
pub(crate) use problems::shrink_problem;
pub use problems::{BackupProblem, Coverage, problems};
pub use restore::{BackupChoice, RestoredVolume, awaits_rename, begin_restore, commit_empty, commit_restore, next_renames, scratch_volume};
pub(crate) use restore::{RESTORE_AUTHOR, is_given_up, set_aside};
pub(crate) use restore_plan::{Companions, describe_effects};
pub use restore_plan::{
    PlannedVolume, RestoreOptions, RestorePlan, SelectedBackup, dump_loader, is_on_lost_node, plan_restore, select_backup,
};
pub use retention::expired_backups;
pub use shrink::{detect_missed_shrink, detect_shrink};
pub use signs_of_life::{LifeProbe, daemon_address, life_probe};
pub use test_plan::{TestPlan, plan_test};
pub use trial::{Trial, TrialState, trial, trial_state};

/// Returns the targets, by name.
pub fn targets(view: &View) -> impl Iterator<Item = (&Arc<Named>, &BackupTarget)> {
    view.named_of(NamedKind::BackupTarget, "").filter_map(|named| Some((named, named.content.backup_target()?)))
}

/// Returns the repositories of all targets.
pub fn repositories(view: &View) -> impl Iterator<Item = (&Arc<Named>, &Repository)> {
    view.named_of(NamedKind::BackupRepository, "").filter_map(|named| Some((named, named.content.repository()?)))
}

/// Returns the repository of a subject in a target.
#[must_use]
pub fn repository<'v>(view: &'v View, target: NamedId, subject: &Subject) -> Option<&'v Repository> {
    view.named_by_name(NamedKind::BackupRepository, &subject.record_name(target))?.content.repository()
}

/// Returns the repositories of a subject in all targets.
pub fn repositories_of<'v>(view: &'v View, subject: &Subject) -> impl Iterator<Item = &'v Repository> {
    targets(view).filter_map(|(target, _)| repository(view, target.id, subject))
}

/// Returns the subjects of the per-node volumes that have had this name, on any node.
#[must_use]
pub fn per_node_subjects(view: &View, name: &str) -> BTreeSet<Subject> {
    let is_named = |subject: &&Subject| matches!(subject, Subject::Volume(key) if key.split_once('@').is_some_and(|(own, _)| own == name));
    repositories(view).map(|(_, stored)| &stored.subject).filter(is_named).cloned().collect()
}

/// Returns the progress of a recovery from a target that no user has confirmed yet. The old cluster
/// may be alive until then, so nothing may happen that would conflict with it.
#[must_use]
pub fn recovery(view: &View) -> Option<Recovery> {
    targets(view).find_map(|(_, target)| target.recovery)
}

#[cfg(test)]
mod tests;
