//! Builds images from Dockerfiles on a node.
//!
//! `cluster-dockerfile` determines each step and its cache key. This crate executes the steps that
//! are not cached: it runs commands in containers ([`run`]) and copies files ([`copy`]). The
//! directory that a step writes becomes its layer, which the image store takes over unchanged. The
//! daemon calls this crate for `cluster image build`, and to create an image from a container
//! ([`CommitRequest`]).

mod build;
mod caches;
mod commit;
mod context;
mod copy;
mod digests;
mod error;
mod fetch;
mod files;
mod lend;
mod place;
mod progress;
mod room;
mod run;
mod sent;
mod stage;
mod stubs;
mod turns;

use std::collections::BTreeMap;
use std::path::PathBuf;

use cluster_dockerfile::Options;
use cluster_image::{Image, ImageStore};
use cluster_runtime::{RuntimeError, ShimCommand, end_left};
use cluster_types::{Limits, Payload};
use tokio::sync::mpsc;

pub use commit::Commit;
pub use context::view;
pub use error::{BuildError, Failed};
pub use progress::{Event, What};
pub use sent::Sent;
pub use turns::Turns;

/// Builds images into one image store.
#[derive(Clone)]
pub struct Builder {
    /// The store for base images and results.
    pub images: ImageStore,
    /// The command that starts the shim.
    pub shim: ShimCommand,
    /// A short tag in the names of host-wide resources.
    pub tag: String,
    /// The concurrency limits and digest cache that all builds share.
    pub turns: Turns,
}

/// A request to build an image.
#[derive(Debug, Clone, Default)]
pub struct Order {
    /// The text of the Dockerfile.
    pub recipe: String,
    /// The directories that make up the build context, lowest first. See [`view`].
    pub context: Vec<PathBuf>,
    /// The build arguments and target.
    pub options: Options,
    /// The fully qualified names for the image.
    pub names: Vec<String>,
    /// The secrets that `RUN` commands can mount, by ID. They are not exposed anywhere else.
    pub secrets: BTreeMap<String, Payload>,
    /// Whether to run every step, ignoring the build cache.
    pub no_cache: bool,
    /// Whether to pull base images even if they are present.
    pub pull: bool,
    /// The resource limits for commands. With a limit, commands run one at a time, so that it
    /// applies to the build as a whole.
    pub limits: Limits,
    /// Labels for the image, which override those in the Dockerfile.
    pub labels: BTreeMap<String, String>,
}

impl Builder {
    /// Kills build commands left by a previous daemon. Call this before the first build.
    ///
    /// # Errors
    /// Fails if cgroups are unavailable.
    pub async fn clear(&self) -> Result<(), RuntimeError> {
        end_left(&run::tag(&self.tag)).await
    }

    /// Builds an image and sends progress events to `say`. The build is canceled if the receiver is
    /// dropped.
    ///
    /// # Errors
    /// Fails if the Dockerfile is invalid, a step fails, or an operation on the host fails.
    pub async fn build(&self, order: &Order, say: mpsc::Sender<Event>) -> Result<Image, BuildError> {
        let built = build::build(self, order, say).await;
        // Persist the cache even if the build failed, so that completed steps are not repeated.
        if let Err(error) = self.images.settle().await {
            tracing::warn!(%error, "failed to persist the build cache");
        }
        built
    }
}
