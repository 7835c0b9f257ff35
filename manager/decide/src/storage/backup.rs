//! Decisions about backups: which work is due, which backups expire, where a volume is restored, and
//! what a restore test runs. The leader performs the work and records its outcome.

mod agenda;
mod capture;
mod copies;
mod instants;
mod lists;
mod lost_images;
mod pauses;
mod placement;
mod problems;
mod restore;
mod restore_plan;
mod retention;
mod retries;
pub mod reverts;
mod shrink;
mod signs_of_life;
mod standby_problems;
pub mod swap;
mod test_plan;
mod trial;
pub mod volume_problems;

pub use agenda::{Job, Lane, agenda, fingerprint, image_blobs, lane, unfinished_recovery};
pub use capture::{CapturePlan, DataVersion, is_dumped, plan_capture};
pub(crate) use copies::without_successor;
pub use copies::{AwaitedCopies, awaited_copies, choose_holders, have_all_backups, node_lacking_copy, only_stored_on};
pub use lists::{absent_holders, complete_list, forget_lists, is_known, restored_with, update_content, was_recovered};
pub use pauses::long_pause;
pub(crate) use placement::Placement;
pub use placement::SpareBytes;
pub(crate) use problems::urgent_problems;
pub use problems::{BackupProblem, Concern, Coverage, problems};
pub(crate) use restore::is_given_up;
pub use restore::{BackupChoice, RestoredVolume, begin_restore, commit_empty, commit_restore, next_renames, scratch_volume};
pub(crate) use restore_plan::{Companions, describe_effects};
pub use restore_plan::{
    PlannedVolume, RestoreOptions, RestorePlan, SelectedBackup, dump_loader, is_on_lost_node, plan_restore, select_backup,
};
pub use retention::expired_backups;
pub use shrink::{detect_missed_shrink, detect_shrink};
pub use signs_of_life::{LifeProbe, daemon_address, life_probes};
pub use test_plan::{TestPlan, plan_test};
pub use trial::{Trial, TrialState, trial, trial_state};

#[cfg(test)]
mod tests;
