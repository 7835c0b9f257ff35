//! Builds images from Dockerfiles on a node.
//!
//! `cluster-dockerfile` determines each step and its cache key. This crate executes the steps that
//! are not cached: it runs commands in containers ([`run`]) and copies files ([`copy`]). The
//! directory that a step writes becomes its layer, which the image store takes over unchanged. The
//! daemon calls this crate for `cluster image build`, and to create an image from a container
//! ([`CommitRequest`]).

mod archive;
mod build;
mod caches;
mod commit;
mod concurrency;
mod context;
mod copy;
mod digests;
mod error;
mod fetch;
mod files;
mod isolation;
mod progress;
mod quota;
mod remote_context;
mod rooted_dir;
mod run;
mod run_mounts;
mod sandbox;
mod stage;
mod stubs;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use cluster_async::compile_once;
use cluster_dockerfile::Options;
use cluster_image::{Image, ImageStore};
use cluster_network::HostNetwork;
use cluster_runtime::{RuntimeError, ShimCommand, kill_orphans};
use cluster_types::{ImageRef, Limits, Payload, Ulimit};
use futures::future::BoxFuture;
use tokio::sync::mpsc;

pub use commit::CommitRequest;
pub use concurrency::BuildConcurrency;
pub use context::view;
pub use error::{BuildError, StepFailure};
pub use progress::{FailedCommand, ProgressEvent, ProgressKind};
pub use remote_context::RemoteContext;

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
    pub turns: BuildConcurrency,
}

/// Returns the digest that a tag has in the cluster's registry, if it exists there.
pub type TagLookup = Arc<dyn Fn(ImageRef) -> BoxFuture<'static, Result<Option<String>, String>> + Send + Sync>;

/// Returns whether the user of a build may read the image whose manifest has this digest.
pub type ImageCheck = Arc<dyn Fn(String) -> BoxFuture<'static, Result<bool, String>> + Send + Sync>;

/// A request to build an image.
#[derive(Clone, Default)]
pub struct BuildRequest {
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
    /// The resource limits for `RUN` commands. If any limit is set, commands run one at a time, so
    /// that the limits apply to the build as a whole.
    pub limits: Limits,
    /// Labels for the image, which override those in the Dockerfile.
    pub labels: BTreeMap<String, String>,
    /// The settings for the containers of `RUN` commands.
    pub containers: RunSettings,
    /// The image that provides each named build context.
    pub contexts: BTreeMap<String, String>,
    /// Set if the client tags the image in the cluster. The names on this host may then be outdated,
    /// so base images are looked up in the cluster first, and `pull` moves no name on this host.
    pub cluster_tags: Option<TagLookup>,
    /// Set if the build may not access the host. Its commands and downloads then use namespaces of
    /// this network, and it shares no cache with builds that have host access.
    pub sandbox: Option<HostNetwork>,
    /// If it is not empty, the build shares its cache only with the builds that have the same owner.
    pub cache_owner: String,
    /// The repositories whose images the build may not use, by their names in the cluster.
    pub hidden_repositories: Vec<String>,
    /// Set if the build may not use every image that it can name by a digest or an ID.
    pub may_read: Option<ImageCheck>,
}

/// The settings for the containers of a build's `RUN` commands.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RunSettings {
    /// Extra lines of `/etc/hosts`, as `NAME:ADDRESS`.
    pub hosts: Vec<String>,
    /// The size of `/dev/shm` in bytes, or 0 for the default.
    pub shm_size: u64,
    /// The resource limits of the process.
    pub ulimits: Vec<Ulimit>,
}

impl Builder {
    /// Kills build commands left by a previous daemon. Call this before the first build.
    ///
    /// # Errors
    /// Fails if cgroups are unavailable.
    #[compile_once]
    pub async fn kill_orphaned_builds(&self) -> Result<(), RuntimeError> {
        kill_orphans(&run::tag(&self.tag)).await
    }

    /// Builds an image and sends progress events to `say`. The build is canceled if the receiver is
    /// dropped.
    ///
    /// # Errors
    /// Fails if the Dockerfile is invalid, a step fails, or an operation on the host fails.
    #[compile_once]
    pub async fn build(&self, order: &BuildRequest, say: mpsc::Sender<ProgressEvent>) -> Result<Image, BuildError> {
        let (builder, order) = (self.clone(), order.clone());
        let built = isolation::on_own_thread(async move { build::build(&builder, &order, say).await }).await;
        // Persist the cache even if the build failed, so that completed steps are not repeated.
        if let Err(error) = self.images.flush_build_cache().await {
            tracing::warn!(%error, "failed to persist the build cache");
        }
        built
    }
}
