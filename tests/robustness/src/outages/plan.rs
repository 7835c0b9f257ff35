//! The random sequences of commands and faults. A step that does not apply to the cluster's state has
//! no effect, so any part of a plan is a valid plan too.

use cluster_lab::SeededRng;

use crate::faults::{Fault, Role};
use crate::outages::stack::{Defect, Service, Updates};
use crate::scenario::{self, pick, pick_weighted};

#[derive(Debug, Clone, Copy)]
pub(crate) struct Setup {
    pub(crate) updates: Updates,
    /// Whether a job that hangs is stopped.
    pub(crate) limits_jobs: bool,
    /// Whether the operator lets the first outage last for a minute before a step that may end it.
    pub(crate) is_slow_to_repair: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Deploys a good version of one service.
    Deploy(Service),
    DeployBroken(Service, Defect),
    /// Deploys good versions of all services.
    DeployAll,
    /// Deploys the file as it is, which creates the services that were removed.
    Redeploy,
    RollBackStack,
    /// Returns to the first release, which worked.
    RollBackToFirst,
    /// Changes a stored variable that the web tier uses.
    SetVariable(usize),
    RollBack(Service),
    Scale(Service, usize),
    Restart(Service),
    Remove(Service),
    Down,
    /// Turns the web tier's maintenance page on or off.
    Maintenance(bool),
    Drain(Role),
    DrainWithVolumes(Role),
    ActivateNodes,
    RestartDaemon(Role),
    Inject(Fault),
    Repair,
}

impl Step {
    /// Returns the name under which the summary counts the step.
    pub(crate) fn label(self) -> String {
        let text = match self {
            Self::DeployBroken(service, defect) if service.is_job() => return format!("DeployBroken({defect:?} job)"),
            Self::DeployBroken(_, defect) => return format!("DeployBroken({defect:?})"),
            Self::Inject(fault) => return format!("{fault:?}"),
            _ => format!("{self:?}"),
        };
        text.split('(').next().unwrap_or_default().to_owned()
    }

    pub(crate) fn may_end_outage(self) -> bool {
        matches!(
            self,
            Self::DeployAll | Self::RollBackStack | Self::RollBackToFirst | Self::RollBack(_) | Self::Down | Self::Inject(_) | Self::Repair
        )
    }
}

pub(crate) type Plan = scenario::Plan<Setup, Step>;

impl Plan {
    pub(crate) fn generate(seed: u64, length: usize) -> Self {
        let rng = &mut SeededRng::new(seed);
        let setup = Setup {
            updates: pick(
                rng,
                &[Updates::Default, Updates::StartFirstAndRollBack, Updates::StopFirstAndPause, Updates::StopFirstAndContinue],
            ),
            limits_jobs: pick(rng, &[false, true]),
            is_slow_to_repair: pick(rng, &[false, true, true, true]),
        };
        let mut steps: Vec<(usize, Step)> = Vec::new();
        for number in 1..=length {
            let sequel = steps.last().and_then(|(_, step)| sequel(rng, *step));
            steps.push((number, sequel.unwrap_or_else(|| random_step(rng))));
        }
        Self { setup, steps }
    }
}

/// Returns a step that often follows another. Without this bias, few rollouts would meet a fault,
/// and many steps would meet no stack.
fn sequel(rng: &mut SeededRng, step: Step) -> Option<Step> {
    let (percent, sequel) = match step {
        Step::Down => (100, Step::Redeploy),
        Step::Remove(_) => (60, Step::Redeploy),
        Step::Inject(_) => (60, random_deploy(rng)),
        Step::DeployBroken(service, _) => (25, pick(rng, &[Step::RollBackStack, Step::RollBack(service)])),
        Step::Deploy(_) | Step::DeployAll | Step::Restart(_) | Step::DrainWithVolumes(_) => (30, random_fault(rng)),
        _ => return None,
    };
    (rng.below(100) < percent).then_some(sequel)
}

fn random_server(rng: &mut SeededRng) -> Service {
    use Service::{Api, Collector, Db, Shop, Web, Wiki};
    pick(rng, &[Web, Web, Web, Db, Db, Collector, Collector, Shop, Api, Wiki])
}

fn random_role(rng: &mut SeededRng) -> Role {
    pick(rng, &[Role::Database, Role::Database, Role::Leader, Role::Leader, Role::Other])
}

fn random_deploy(rng: &mut SeededRng) -> Step {
    let (server, job) = (random_server(rng), pick(rng, &[Service::Migrate, Service::Migrate, Service::Report]));
    let weighted = [
        (3, Step::Deploy(server)),
        (2, Step::DeployAll),
        (5, Step::DeployBroken(server, pick(rng, &[Defect::Crashing, Defect::NeverReady, Defect::WrongPort]))),
        (2, Step::DeployBroken(job, pick(rng, &[Defect::Crashing, Defect::Hanging]))),
    ];
    pick_weighted(rng, &weighted)
}

fn random_fault(rng: &mut SeededRng) -> Step {
    let role = random_role(rng);
    let [cut, partition, stop] = [Fault::PowerCut, Fault::Partition, Fault::StoppedDaemon].map(|fault| Step::Inject(fault(role)));
    pick_weighted(rng, &[(4, cut), (2, partition), (1, stop), (2, Step::RestartDaemon(role))])
}

fn random_step(rng: &mut SeededRng) -> Step {
    let (server, role) = (random_server(rng), random_role(rng));
    let weighted = [
        (9, random_deploy(rng)),
        (7, random_fault(rng)),
        (2, Step::Repair),
        (1, Step::RollBackStack),
        (1, Step::RollBackToFirst),
        (1, Step::SetVariable(rng.below(100))),
        (2, Step::Scale(Service::Web, rng.below(6))),
        (1, Step::Scale(pick(rng, &[Service::Db, Service::Collector]), rng.below(2))),
        (2, Step::Restart(server)),
        (1, Step::Remove(server)),
        (1, Step::Down),
        (1, Step::Maintenance(rng.below(3) > 0)),
        (2, Step::Drain(role)),
        (2, Step::DrainWithVolumes(role)),
        (1, Step::ActivateNodes),
    ];
    pick_weighted(rng, &weighted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_gives_the_same_steps_at_any_length() {
        assert_eq!(Plan::generate(7, 5).steps, Plan::generate(7, 30).steps[..5]);
        assert_ne!(Plan::generate(7, 5).steps, Plan::generate(8, 5).steps);
    }
}
