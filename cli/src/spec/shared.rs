//! The single-valued flags that `service create` and `service update` share.

use clap::Args;
use cluster_api::pb::Resolve;
use cluster_client::Failure;
use cluster_types::ServiceSpec;

use super::bounds::Bounds;
use super::container::Process;
use super::endpoint::Reach;
use super::health::Health;
use super::isolation::Opening;
use super::job::Job;
use super::logging::Logs;
use super::placement::Placing;
use super::refused::{OfServices, Refused};
use super::rollout::Rollout;

/// The flags shared by `create` and `update`.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct Shared {
    #[command(flatten)]
    reach: Reach,
    #[command(flatten)]
    process: Process,
    #[command(flatten)]
    opening: Opening,
    #[command(flatten)]
    logs: Logs,
    #[command(flatten)]
    bounds: Bounds,
    #[command(flatten)]
    health: Health,
    #[command(flatten)]
    placing: Placing,
    #[command(flatten)]
    job: Job,
    #[command(flatten)]
    pub(super) rollout: Rollout,
    /// Do not pin the image tag to a digest; each host resolves the tag itself
    #[arg(long, help_heading = "Container")]
    no_resolve_image: bool,
    #[command(flatten)]
    refused: Refused<OfServices>,
}

impl Shared {
    /// Fails if an unsupported flag was given.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        self.refused.check()
    }

    /// Returns when to resolve the image tag. It is always resolved if the user named an image,
    /// unless that is disabled.
    pub(super) fn resolve(&self, named: bool) -> Resolve {
        match (self.no_resolve_image, named) {
            (true, _) => Resolve::Never,
            (false, true) => Resolve::Always,
            (false, false) => Resolve::Changed,
        }
    }

    /// Applies the flags that were given.
    pub(crate) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), String> {
        let Self { reach, process, opening, logs, bounds, health, placing, job, rollout, no_resolve_image: _, refused: _ } = self;
        placing.apply(&mut spec.task);
        health.apply(&mut spec.task.container)?;
        job.apply(spec)?;
        process.apply(&mut spec.task.container)?;
        opening.apply(&mut spec.task.container);
        logs.apply(&mut spec.task.container);
        bounds.apply(&mut spec.task);
        rollout.apply(spec)?;
        reach.apply(spec)
    }
}
