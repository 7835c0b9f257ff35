//! Runs one build. Stages run concurrently, each as soon as the stages that it depends on have
//! finished.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_dockerfile::limits::MAX_CONFIG_BYTES;
use cluster_dockerfile::{Base, CacheKey, Dockerfile, DockerfileError, abbreviate};
use cluster_image::{BuiltImage, Image, TempTree};
use cluster_types::Limits;
use futures::future::try_join_all;
use tokio::sync::{Mutex, MutexGuard, OnceCell, Semaphore, mpsc, watch};

use crate::isolation::catch_panic;
use crate::progress::{ProgressEvent, ProgressSender};
use crate::run::Runner;
use crate::sandbox::Sandbox;
use crate::stage::Stage;
use crate::{BuildError, BuildRequest, Builder};

/// The number of stages of one build that can hash or download their sources at the same time.
const MAX_CONCURRENT_READS: usize = 16;
/// The size of a history entry in an image's configuration, without its instruction.
const HISTORY_ENTRY_BYTES: usize = 100;

/// The state that the stages of a build share.
pub(crate) struct Build<'a> {
    pub(crate) builder: &'a Builder,
    pub(crate) order: &'a BuildRequest,
    pub(crate) recipe: Dockerfile,
    pub(crate) workshop: Arc<TempTree>,
    pub(crate) teller: ProgressSender,
    /// `SOURCE_DATE_EPOCH`, in seconds. File times in new layers are clamped to it.
    pub(crate) latest: Option<i64>,
    /// Keeps a build with many stages from occupying all of the daemon's blocking threads.
    pub(crate) reads: Semaphore,
    /// Set if the build may not access the host.
    pub(crate) sandbox: Option<Sandbox>,
    runner: OnceCell<Runner>,
    /// Serializes commands when they share resource limits.
    turn: Mutex<()>,
    /// One channel per required stage, keyed by stage index. The channel receives the stage's
    /// result when the stage has been built.
    stages: BTreeMap<usize, watch::Sender<Option<Arc<Stage>>>>,
}

/// Builds an image.
pub(crate) async fn build(builder: &Builder, order: &BuildRequest, say: mpsc::Sender<ProgressEvent>) -> Result<Image, BuildError> {
    let recipe = Dockerfile::parse(&order.recipe)?.with_contexts(&order.contexts);
    let needed = recipe.required_stages(&order.options)?;
    let workshop = Arc::new(builder.images.build_dir()?);
    let latest =
        order.options.arguments.get("SOURCE_DATE_EPOCH").map(|time| time.parse().map_err(|_| BuildError::InvalidEpoch(abbreviate(time))));
    let latest = latest.transpose()?;
    let stages = needed.iter().map(|(place, _)| (*place, watch::Sender::new(None))).collect();
    let build = Build {
        builder,
        order,
        recipe,
        workshop,
        teller: ProgressSender::new(say),
        latest,
        reads: Semaphore::new(MAX_CONCURRENT_READS),
        sandbox: order.sandbox.clone().map(Sandbox::new),
        runner: OnceCell::new(),
        turn: Mutex::default(),
        stages,
    };
    let made = tokio::select! {
        made = catch_panic(build.build_stages(&needed)) => made,
        () = build.teller.closed() => Err(BuildError::Canceled),
    };
    if let Some(runner) = build.runner.get() {
        runner.close().await;
    }
    if let Some(sandbox) = &build.sandbox {
        sandbox.close().await;
    }
    let Stage { mut stage_state, layers, history, base, created, .. } = made?;
    stage_state.settings.labels.extend(order.labels.clone());
    let built = BuiltImage {
        layers: layers.into_iter().skip(base.as_ref().map_or(0, |base| base.layers)).collect(),
        base: base.map(|base| base.digest),
        settings: serde_json::to_value(&stage_state.settings).unwrap_or_default(),
        history,
        created: created.unwrap_or_else(|| build.now()),
        names: order.names.clone(),
        author: stage_state.author,
    };
    check_config_size(&built, needed.last().map_or(1, |(place, _)| build.recipe.stages[*place].line))?;
    Ok(builder.images.add_built(built).await?)
}

/// Rejects an image that other nodes would refuse to pull. `line` is the start of its stage.
fn check_config_size(image: &BuiltImage, line: usize) -> Result<(), DockerfileError> {
    let history = image.history.iter().map(|entry| serde_json::json!(entry.what).to_string().len() + HISTORY_ENTRY_BYTES);
    if image.settings.to_string().len() + history.sum::<usize>() <= MAX_CONFIG_BYTES {
        return Ok(());
    }
    let limit = MAX_CONFIG_BYTES >> 20;
    let what = format!("the image's configuration and history are larger than {limit} MiB: use fewer instructions or shorter values");
    Err(DockerfileError { line, what })
}

impl Build<'_> {
    /// Builds the required stages and returns the last one.
    async fn build_stages(&self, needed: &[(usize, Base)]) -> Result<Stage, BuildError> {
        let stages = try_join_all(needed.iter().map(|(place, base)| self.build_stage(*place, base))).await?;
        stages.into_iter().last().map(Arc::unwrap_or_clone).ok_or(BuildError::NoImage)
    }

    async fn build_stage(&self, place: usize, base: &Base) -> Result<Arc<Stage>, BuildError> {
        let made = Arc::new(Stage::build(self, place, base).await?);
        if let Some(done) = self.stages.get(&place) {
            done.send_replace(Some(Arc::clone(&made)));
        }
        Ok(made)
    }

    /// Waits for a stage. If it fails, the whole build is canceled, including all waiters.
    pub(crate) async fn wait_for_stage(&self, place: usize) -> Option<Arc<Stage>> {
        let mut done = self.stages.get(&place)?.subscribe();
        done.wait_for(Option::is_some).await.ok()?.clone()
    }

    /// Returns the command runner. It is created on first use, because it needs an extra process.
    pub(crate) async fn runner(&self) -> Result<&Runner, String> {
        self.runner.get_or_try_init(|| Runner::open(self.builder, &self.workshop, self.order)).await.map_err(|error| error.to_string())
    }

    /// If the build has resource limits, waits until no other command is running.
    pub(crate) async fn lock_limits(&self) -> Option<MutexGuard<'_, ()>> {
        if self.order.limits == Limits::default() { None } else { Some(self.turn.lock().await) }
    }

    /// Returns the key under which this build caches a step. A key does not cover secrets, cache
    /// mounts or proxy variables, so a sandboxed build must neither read nor supply the results of
    /// other builds.
    pub(crate) fn scoped(&self, key: CacheKey) -> CacheKey {
        if self.sandbox.is_some() { key.with_settings(&format!("sandbox{}", self.order.cache_owner)) } else { key }
    }

    pub(crate) fn now(&self) -> String {
        let given = self.latest.and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
        given.unwrap_or_else(jiff::Timestamp::now).to_string()
    }
}
