//! The random sequences of an adoption's commands, Docker's commands and faults.

use cluster_lab::SeededRng;

use crate::faults::{Fault, Role};
use crate::hosts::Host;
use crate::scenario::{self, pick, pick_weighted};

/// The choices that hold for a whole run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setup {
    /// How many of the three hosts are managers.
    pub(crate) managers: usize,
    /// The host with Docker and the database.
    pub(crate) host: Host,
    pub(crate) is_swarm: bool,
    /// The entry of `volumes` with the database's files.
    pub(crate) mount: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Starts the switch in the background.
    Adopt,
    /// Starts the return in the background.
    Back,
    /// Waits for some milliseconds, so that the next step meets any step of the adoption.
    Wait(u64),
    /// Repairs the fault, waits until the adoption rests, and checks which side serves.
    Settle,
    /// A pipeline deploys a new version to Docker.
    DeployToDocker,
    /// Another one deploys to the cluster, whichever side has the database.
    DeployToCluster,
    /// Asks to forget the return while the cluster has the database, which must not end the protection of its volume.
    Forget,
    PruneDocker,
    RestartDocker,
    RestartService,
    PruneVolumes,
    RestartDaemon(Role),
    Inject(Fault),
    Repair,
}

pub(crate) type Plan = scenario::Plan<Setup, Step>;

pub(crate) fn generate(seed: u64, length: usize) -> Plan {
    let rng = &mut SeededRng::new(seed);
    let is_swarm = pick(rng, &[false, true]);
    // Swarm itself loses an anonymous volume whenever it replaces a task.
    let mounts = &["data:/data", "./data:/data", "/data"][..if is_swarm { 2 } else { 3 }];
    let setup = Setup { managers: pick(rng, &[1, 3]), host: pick(rng, &["h1", "h3"]), is_swarm, mount: pick(rng, mounts) };
    Plan { setup, steps: (1..=length).map(|number| (number, random_step(rng))).collect() }
}

fn random_step(rng: &mut SeededRng) -> Step {
    let role = pick(rng, &[Role::Database, Role::Leader]);
    let faults = [Fault::PowerCut, Fault::Partition, Fault::StoppedDaemon, Fault::FullDisk].map(|fault| fault(role));
    let weighted = [
        (6, Step::Adopt),
        (4, Step::Back),
        (6, Step::Wait(rng.below(4_000) as u64)),
        (3, Step::Settle),
        (3, Step::DeployToDocker),
        (3, Step::DeployToCluster),
        (1, Step::Forget),
        (1, Step::PruneDocker),
        (1, Step::RestartDocker),
        (1, Step::RestartService),
        (1, Step::PruneVolumes),
        (1, Step::RestartDaemon(role)),
        (3, Step::Inject(pick(rng, &faults))),
        (2, Step::Repair),
    ];
    pick_weighted(rng, &weighted)
}
