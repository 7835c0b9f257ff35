//! The random sequences of commands and faults. A step that does not apply to the cluster's state is
//! skipped when it runs, so any part of a plan is a valid plan too.

use cluster_lab::SeededRng;

use crate::faults::{Fault, Role};
use crate::scenario::{self, pick, pick_weighted};

/// How the database's files are mounted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Storage {
    Named,
    Anonymous,
    UploadedDirectory,
    UploadedFile,
}

/// The choices that hold for a whole run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setup {
    /// How many of the three hosts are managers.
    pub(crate) managers: usize,
    pub(crate) storage: Storage,
    /// Whether backups go to a bucket instead of to the other hosts.
    pub(crate) has_bucket: bool,
    pub(crate) restores_automatically: bool,
    pub(crate) sleeps: bool,
}

/// A change to the project's files before a deploy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Edit {
    Setting,
    /// The new version exits at once. The next edit corrects it.
    Defect,
    /// The developer has run the database in the local directory.
    LocalRun,
    FreshCheckout,
    ToggleExternal,
    /// Adds or removes a second volume, which has no backups.
    ToggleCache,
}

/// A loss, and the recovery that the manual gives for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disaster {
    /// Two of three managers, or else the only one, which is replaced at its address.
    Managers,
    /// The only manager, which is replaced at another address.
    ManagerAndAddress,
    /// All hosts lose power, and three others replace them.
    Site,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Deploy(Edit),
    /// Deploys the files of a local run, and asks for them to replace what the database has written.
    Overwrite,
    /// Deploys another stack, which has a volume per replica without backups.
    DeployNeighbor,
    /// Deploys the same files as a preview that expires during the run, and must take no data with it.
    DeployPreview,
    Rollback,
    Down,
    DownWithVolumes,
    Scale(usize),
    /// Leaves the database without requests, so that it can fall asleep.
    Idle,
    /// Writes for as long as a backup takes to become due.
    Work,
    Drain(Role),
    DrainWithVolumes(Role),
    ActivateNodes,
    Move,
    Backup,
    Verify,
    RestoreNewest,
    RestoreOldest,
    /// Continues with the data that a restore has replaced, or that was found.
    SwapBack,
    RemoveUnusedVolumes,
    LeaveAndJoin(Role),
    RunOneOff,
    /// Starts or removes a `docker run` container that writes to the volume after each step.
    ToggleImporter,
    FollowAdvice,
    RestartDaemon(Role),
    Inject(Fault),
    Repair,
    Recover(Disaster),
    ConfirmRecovery,
    /// The hosts of [`Disaster::Site`] get their power back.
    OldClusterReturns,
}

pub(crate) type Plan = scenario::Plan<Setup, Step>;

impl Plan {
    /// Generates a plan. A shorter one from the same seed is a prefix of it.
    pub(crate) fn generate(seed: u64, length: usize) -> Self {
        use Storage::{Anonymous, Named, UploadedDirectory, UploadedFile};
        let rng = &mut SeededRng::new(seed);
        let setup = Setup {
            managers: pick(rng, &[1, 1, 3]),
            storage: pick(rng, &[Named, Named, Named, Named, Anonymous, UploadedDirectory, UploadedDirectory, UploadedFile]),
            has_bucket: pick(rng, &[true, true, true, false]),
            restores_automatically: pick(rng, &[false, false, true]),
            sleeps: pick(rng, &[false, false, true]),
        };
        let mut steps: Vec<(usize, Step)> = Vec::new();
        for number in 1..=length {
            // Without this bias, most steps would meet a database that is not running.
            let sequel = steps.iter().rev().take(3).find_map(|(_, step)| sequel(*step)).filter(|_| rng.below(2) == 0);
            let is_new = |sequel: &Step| steps.iter().rev().take(2).all(|(_, step)| step != sequel);
            steps.push((number, sequel.filter(is_new).unwrap_or_else(|| random_step(rng))));
        }
        Self { setup, steps }
    }
}

/// Returns what an operator does soon after a step.
fn sequel(step: Step) -> Option<Step> {
    match step {
        Step::Down | Step::DownWithVolumes | Step::Deploy(Edit::Defect) => Some(Step::Deploy(Edit::Setting)),
        Step::Scale(0) => Some(Step::Scale(1)),
        Step::Drain(_) | Step::DrainWithVolumes(_) => Some(Step::ActivateNodes),
        Step::Inject(_) => Some(Step::Repair),
        Step::Recover(_) => Some(Step::ConfirmRecovery),
        Step::LeaveAndJoin(_) | Step::Repair => Some(Step::FollowAdvice),
        _ => None,
    }
}

fn random_step(rng: &mut SeededRng) -> Step {
    use Edit::{Defect, FreshCheckout, LocalRun, Setting, ToggleCache, ToggleExternal};
    use Fault::{DestroyedDisk, FullDisk, MissingDisk, Partition, PowerCut, StoppedDaemon, UnreachableBucket};
    let role = pick(rng, &[Role::Database, Role::Database, Role::Leader, Role::Other]);
    let faults = [PowerCut, Partition, StoppedDaemon, MissingDisk, FullDisk, DestroyedDisk].map(|fault| fault(role));
    let weighted = [
        (7, Step::Deploy(pick(rng, &[Setting, Defect, LocalRun, FreshCheckout, ToggleExternal, ToggleCache]))),
        (1, Step::Overwrite),
        (1, Step::DeployNeighbor),
        (1, Step::DeployPreview),
        (1, Step::Rollback),
        (1, Step::Down),
        (2, Step::DownWithVolumes),
        (2, Step::Scale(rng.below(3))),
        (1, Step::Idle),
        (2, Step::Work),
        (1, Step::Drain(role)),
        (1, Step::DrainWithVolumes(role)),
        (3, Step::Move),
        (4, Step::Backup),
        (1, Step::Verify),
        (2, Step::RestoreNewest),
        (1, Step::RestoreOldest),
        (1, Step::SwapBack),
        (1, Step::RemoveUnusedVolumes),
        (2, Step::LeaveAndJoin(role)),
        (1, Step::RunOneOff),
        (2, Step::ToggleImporter),
        (2, Step::FollowAdvice),
        (1, Step::RestartDaemon(role)),
        (6, Step::Inject(pick(rng, &faults))),
        (1, Step::Inject(UnreachableBucket)),
        (3, Step::Recover(pick(rng, &[Disaster::Managers, Disaster::ManagerAndAddress, Disaster::Site]))),
        (1, Step::OldClusterReturns),
    ];
    pick_weighted(rng, &weighted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_gives_the_same_steps_at_any_length() {
        assert_eq!(Plan::generate(7, 10).steps, Plan::generate(7, 30).steps[..10]);
        assert_ne!(Plan::generate(7, 10).steps, Plan::generate(8, 10).steps);
    }
}
