//! The random sequences of commands and faults for a volume with a standby.

use cluster_lab::SeededRng;

use crate::faults::{Fault, Role};
use crate::scenario::{self, pick, pick_weighted};

/// The choices that hold for a whole run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setup {
    /// How many of the three hosts are managers.
    pub(crate) managers: usize,
}

/// In these steps, [`Role::Other`] is the standby's host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Waits for some milliseconds, so that the next step meets any phase of a takeover or a conversion.
    Wait(u64),
    /// Repairs the fault, and waits until the database writes and has the standby that it asks for.
    Settle,
    /// Settles, begins a fault, and waits until the database writes on another host.
    Failover(Fault),
    Inject(Fault),
    Repair,
    /// A short power cut, which can be the second fault.
    Reboot(Role),
    RestartDaemon(Role),
    /// Stops a daemon in an orderly way, and starts it after some milliseconds.
    PauseDaemon(Role, u64),
    Drain(Role),
    Move(usize),
    Takeover,
    Deploy,
    /// Adds or removes `x-standby`.
    Convert(bool),
    Backup,
}

pub(crate) type Plan = scenario::Plan<Setup, Step>;

pub(crate) fn generate(seed: u64, length: usize) -> Plan {
    let rng = &mut SeededRng::new(seed);
    let setup = Setup { managers: pick(rng, &[1, 3, 3]) };
    Plan { setup, steps: (1..=length).map(|number| (number, random_step(rng))).collect() }
}

fn random_step(rng: &mut SeededRng) -> Step {
    let role = pick(rng, &[Role::Database, Role::Database, Role::Leader, Role::Other]);
    let faults = [Fault::PowerCut, Fault::Partition, Fault::StoppedDaemon, Fault::FullDisk];
    let longest_wait = pick(rng, &[1_000, 5_000, 20_000]);
    let weighted = [
        (8, Step::Wait(rng.below(longest_wait) as u64)),
        (2, Step::Settle),
        (2, Step::Failover(pick(rng, &faults[..3])(Role::Database))),
        (6, Step::Inject(pick(rng, &faults)(role))),
        (2, Step::Repair),
        (2, Step::Reboot(role)),
        (2, Step::RestartDaemon(role)),
        (2, Step::PauseDaemon(role, rng.below(longest_wait) as u64)),
        (3, Step::Drain(role)),
        (3, Step::Move(rng.below(3))),
        (2, Step::Takeover),
        (2, Step::Deploy),
        (3, Step::Convert(rng.below(3) > 0)),
        (1, Step::Backup),
    ];
    pick_weighted(rng, &weighted)
}
