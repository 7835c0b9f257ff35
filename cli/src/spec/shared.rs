//! The single-valued flags that `service create` and `service update` share.

use clap::Args;
use cluster_api::pb::Resolve;
use cluster_client::Failure;
use cluster_types::ServiceSpec;

use super::container::ProcessFlags;
use super::endpoint::EndpointFlags;
use super::health::HealthFlags;
use super::host_access::HostAccessFlags;
use super::job::JobFlags;
use super::logging::LogFlags;
use super::placement::PlacementFlags;
use super::resources::ResourceFlags;
use super::rollout::RolloutFlags;
use super::scaling::ScalingFlags;
use super::unsupported::{ServiceFlagSet, UnsupportedFlags};

/// The flags shared by `create` and `update`.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct SharedFlags {
    #[command(flatten)]
    reach: EndpointFlags,
    #[command(flatten)]
    process: ProcessFlags,
    #[command(flatten)]
    opening: HostAccessFlags,
    #[command(flatten)]
    logs: LogFlags,
    #[command(flatten)]
    bounds: ResourceFlags,
    #[command(flatten)]
    health: HealthFlags,
    #[command(flatten)]
    placing: PlacementFlags,
    #[command(flatten)]
    job: JobFlags,
    #[command(flatten)]
    scaling: ScalingFlags,
    #[command(flatten)]
    pub(super) rollout: RolloutFlags,
    /// Do not pin the image tag to a digest; each host resolves the tag itself
    #[arg(long, help_heading = "Container")]
    no_resolve_image: bool,
    #[command(flatten)]
    refused: UnsupportedFlags<ServiceFlagSet>,
}

impl SharedFlags {
    /// Fails if an unsupported flag was given.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        self.refused.check()
    }

    /// Returns when to resolve the image tag to a digest. If the user named an image (`named`), the
    /// tag is always resolved, unless `--no-resolve-image` is set.
    pub(super) fn resolve(&self, named: bool) -> Resolve {
        match (self.no_resolve_image, named) {
            (true, _) => Resolve::Never,
            (false, true) => Resolve::Always,
            (false, false) => Resolve::Changed,
        }
    }

    /// Applies the flags that were given.
    pub(crate) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), String> {
        let Self { reach, process, opening, logs, bounds, health, placing, job, scaling, rollout, no_resolve_image: _, refused: _ } = self;
        placing.apply(&mut spec.task);
        health.apply(&mut spec.task.container)?;
        job.apply(spec)?;
        scaling.apply(spec)?;
        process.apply(&mut spec.task.container)?;
        opening.apply(&mut spec.task.container);
        logs.apply(&mut spec.task.container);
        bounds.apply(&mut spec.task);
        rollout.apply(spec)?;
        reach.apply(spec)
    }
}
