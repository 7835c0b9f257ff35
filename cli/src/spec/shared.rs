//! The flags that `create` and `update` share: those with one value.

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

/// Flags with one value.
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
    /// Leave the image's tag to each host, instead of pinning it
    #[arg(long, help_heading = "Container")]
    no_resolve_image: bool,
    #[command(flatten)]
    refused: Refused<OfServices>,
}

impl Shared {
    /// Fails when a flag was given that is not honoured yet.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        self.refused.check()
    }

    /// Whether the image's tag is looked up: always when the user names it.
    pub(super) fn resolve(&self, named: bool) -> Resolve {
        match (self.no_resolve_image, named) {
            (true, _) => Resolve::Never,
            (false, true) => Resolve::Always,
            (false, false) => Resolve::Changed,
        }
    }

    /// Sets what was given.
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
