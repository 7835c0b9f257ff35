//! The `--resolve-image` flag of `deploy` and `plan`.

use clap::{Args, ValueEnum};
use cluster_api::pb::Resolve;

/// Controls when the managers resolve image tags in external registries.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct ResolveImage {
    /// When to query registries to resolve tags to digests; `changed` resolves only the images that
    /// changed in the Compose file
    #[arg(long, value_enum, value_name = "WHEN", default_value = "always")]
    resolve_image: ResolvePolicy,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum ResolvePolicy {
    Always,
    Changed,
    Never,
}

impl ResolveImage {
    /// Returns the protobuf value for the request.
    pub(super) fn mode(self) -> Resolve {
        match self.resolve_image {
            ResolvePolicy::Always => Resolve::Always,
            ResolvePolicy::Changed => Resolve::Changed,
            ResolvePolicy::Never => Resolve::Never,
        }
    }
}
