//! Notices that the pauses of a volume's backups approach their limit, before a backup fails.

use cluster_state::View;
use cluster_types::NamedKind;
use cluster_types::backup::{CaptureMethod, Repository, Subject};

use super::problems::BackupProblem;
use crate::queries::backup_policy::Policies;

/// The share of the limit, in percent, above which a pause is long.
const LONG_PERCENT: u32 = 60;

/// Describes a volume whose last `count` backups all had a long pause.
#[must_use]
pub fn long_pause(view: &View, stored: &Repository, count: usize) -> Option<BackupProblem> {
    let Subject::Volume(key) = &stored.subject else { return None };
    let (named, target) = (view.named_by_name(NamedKind::Volume, key)?, view.named(stored.target)?.content.backup_target()?);
    let pauses: Vec<_> =
        stored.backups_of(named).rev().take(count).filter(|it| it.method == CaptureMethod::Pause).map(|it| it.pause).collect();
    let shortest = *pauses.iter().min().filter(|_| pauses.len() == count)?;
    let limit = Policies::of(view).volume(named).settings.or(target.defaults.clone()).pause_limit()?;
    (shortest * 100 > limit * LONG_PERCENT).then(|| {
        BackupProblem::new(
            format!(
                "the last backup of volume {key} paused its writers for {} ms, and backups fail if they need more than {} ms",
                pauses[0].as_millis(),
                limit.as_millis()
            ),
            format!("allow a longer pause: cluster volume update --max-pause {}s {key}", (limit.max(pauses[0]) * 2).as_secs().max(1)),
        )
    })
}
