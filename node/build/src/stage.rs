//! Builds one stage step by step, using the build cache where possible.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster_dockerfile::limits::MAX_STAGE_LAYERS;
use cluster_dockerfile::{Base, CacheKey, EvaluatedInstruction, Instruction, Run, RunMount, StageState, Step};
use cluster_image::{HistoryEntry, ImageError, Layer, Lease};
use cluster_types::ImageRef;

use crate::build::Build;
use crate::caches::{CacheMounts, CacheScope};
use crate::copy::{self, SourceTree};
use crate::error::{StepError, StepFailure};
use crate::fetch::RemoteSources;
use crate::files::StageLayers;
use crate::progress::{FailedCommand, OutputSender};
use crate::rooted_dir::RootedDir;
use crate::run_mounts::RunMounts;
use crate::{BuildError, RunSettings, TagLookup};

/// The state of a stage after the steps executed so far.
#[derive(Clone)]
pub(crate) struct Stage {
    pub(crate) stage_state: StageState,
    pub(crate) history: Vec<HistoryEntry>,
    /// All layers, lowest first, including those of the base image.
    pub(crate) layers: Vec<Layer>,
    pub(crate) base: Option<StageBase>,
    /// The creation time of the last layer.
    pub(crate) created: Option<String>,
    files: StageLayers,
    key: CacheKey,
}

/// The base image of a stage.
#[derive(Clone)]
pub(crate) struct StageBase {
    pub(crate) digest: String,
    pub(crate) layers: usize,
    /// Protects the image from removal during the build.
    _hold: Arc<Lease>,
}

/// A stage's index, name and number of steps, for progress titles.
struct StagePosition {
    place: usize,
    name: String,
    steps: usize,
}

impl StagePosition {
    fn title(&self, number: usize, text: &str) -> String {
        format!("[{}{number}/{}] {}", self.name, self.steps, text.lines().next().unwrap_or_default())
    }
}

impl Stage {
    /// Builds a stage by running the base image's ONBUILD triggers and then the stage's own
    /// instructions.
    pub(crate) async fn build(build: &Build<'_>, place: usize, base: &Base) -> Result<Self, BuildError> {
        let recipe = &build.recipe.stages[place];
        let steps = 1 + recipe.instructions.iter().filter(|instruction| instruction.is_step()).count();
        let name = match &recipe.name {
            Some(name) => format!("{name} "),
            None if build.recipe.stages.len() > 1 => format!("stage-{place} "),
            None => String::new(),
        };
        let stand = StagePosition { place, name, steps };
        let mut stage = Self::begin(build, &stand, base).await?;
        let triggers = stage.stage_state.triggers()?;
        let mut number = 1;
        for instruction in triggers.iter().chain(&recipe.instructions) {
            number += usize::from(instruction.is_step());
            stage.apply_instruction(build, instruction, (&stand, number)).await?;
        }
        Ok(stage)
    }

    async fn begin(build: &Build<'_>, stand: &StagePosition, base: &Base) -> Result<Self, BuildError> {
        let platform = format!("linux/{}", build.order.options.architecture);
        let stage_state = |settings| StageState::new(&build.recipe, &build.order.options, settings);
        build.recipe.check_platform(stand.place, &build.order.options)?;
        let (stage_state, layers, base, created) = match base {
            Base::Scratch => (stage_state(None)?, Vec::new(), None, None),
            Base::Stage(other) => {
                let other = build.wait_for_stage(*other).await.ok_or(BuildError::NoImage)?;
                return Ok(Self { stage_state: other.stage_state.next_stage(), ..Self::clone(&other) });
            }
            Base::Image(name) => {
                let told = build.teller.begin(stand.title(1, &format!("FROM {name}"))).await;
                let found = build.image(name).await;
                if found.is_ok() {
                    told.succeed(false).await
                } else {
                    told.fail(None).await
                }
                let (digest, hold) = found.map_err(|error| BuildError::Fetch(name.clone(), error))?;
                let image = build.builder.images.base_image(&digest)?;
                let settings =
                    serde_json::from_value(image.settings).map_err(|error| BuildError::Image(name.clone(), error.to_string()))?;
                let below = StageBase { digest, layers: image.layers.len(), _hold: Arc::new(hold) };
                (stage_state(Some(settings))?, image.layers, Some(below), image.created)
            }
        };
        let mut files = StageLayers::new(&build.workshop, Vec::new());
        layers.iter().for_each(|layer| files.put(layer.path()));
        let key = CacheKey::for_stage(&platform, build.latest, layers.iter().map(Layer::digest));
        Ok(Self { stage_state, history: Vec::new(), layers, base, created, files, key })
    }

    async fn apply_instruction(
        &mut self,
        build: &Build<'_>,
        instruction: &Instruction,
        (stand, number): (&StagePosition, usize),
    ) -> Result<(), BuildError> {
        let EvaluatedInstruction { step, history } = self.stage_state.evaluate(instruction)?;
        if step != Step::ConfigOnly {
            let told = build.teller.begin(stand.title(number, &instruction.title())).await;
            let at = told.step();
            let (done, last) = told.forward_output(|say| self.step(build, &step, stand.place, (at, say))).await;
            match done {
                Ok(is_cached) => told.succeed(is_cached).await,
                Err(StepError { reason, exit_code }) => {
                    let failure = StepFailure::new(instruction, reason, last, &build.order.recipe);
                    let instruction = failure.text.lines().next().unwrap_or_default().to_owned();
                    told.fail(exit_code.map(|exit_code| FailedCommand { instruction, exit_code })).await;
                    return Err(failure.into());
                }
            }
        }
        let created = self.created.clone().unwrap_or_else(|| build.now());
        let entry = |what| HistoryEntry { what, is_layer: step != Step::ConfigOnly, created, comment: None };
        self.history.extend(history.map(entry));
        Ok(())
    }

    /// Executes a step or takes its layer from the cache. Returns true on a cache hit.
    async fn step(&mut self, build: &Build<'_>, step: &Step, place: usize, say: (usize, OutputSender)) -> Result<bool, StepError> {
        if self.layers.len() >= MAX_STAGE_LAYERS {
            return Err(format!("the stage has more than {MAX_STAGE_LAYERS} layers: combine instructions").into());
        }
        let (images, turns) = (&build.builder.images, &build.builder.turns);
        let mut remotes = RemoteSources::of(step)?;
        if let Some(sandbox) = &build.sandbox {
            sandbox.confine(step, remotes.as_mut()).await?;
        }
        let version = if build.order.no_cache { None } else { self.remote_cache_key(step, remotes.as_mut()).await? };
        let version = version.map(|version| build.scoped(version));
        if let Some((version, layer)) = version.as_ref().and_then(|version| Some((version, images.cached_step(version.as_str())?))) {
            self.push_layer(version, layer);
            return Ok(true);
        }
        let fetched = self.download_sources(build, remotes).await?;
        let (step, directory) = fetched.as_ref().map_or((step, None), |(step, directory)| (step, Some(directory.as_path())));
        let (key, from) = self.cache_key(build, step, (place, directory)).await?;
        let _equal = if build.order.no_cache { None } else { Some(turns.lock_key(&key).await) };
        let known = if build.order.no_cache { None } else { images.cached_step(key.as_str()) };
        let is_known = known.is_some();
        let layer = match known {
            Some(layer) => layer,
            None => {
                let _place = turns.acquire_slot().await;
                self.execute(build, (step, place), from, say).await?;
                let written = self.files.take_last().ok_or("the step produced no layer")?;
                let layer =
                    images.add_layer(written, self.layers.clone(), build.latest, build.now()).await.map_err(|error| error.to_string())?;
                // Do not cache the layer if the context changed during the step, because it would
                // not match its key.
                if !reads_context(step) || self.cache_key(build, step, (place, directory)).await?.0 == key {
                    images.cache_step(key.as_str(), &layer);
                }
                layer
            }
        };
        if let Some(version) = &version {
            images.cache_step(version.as_str(), &layer);
        }
        self.push_layer(version.as_ref().unwrap_or(&key), layer);
        Ok(is_known)
    }

    /// Adds a step's layer. Later cache keys depend on both the step and the layer's digest.
    fn push_layer(&mut self, step: &CacheKey, layer: Layer) {
        self.key = self.key.with_layer(step.as_str()).with_layer(layer.digest());
        self.created = Some(layer.created().to_owned());
        self.files.put(layer.path());
        self.layers.push(layer);
    }

    /// Returns the cache key of a step that downloads a file, if it can be computed without the
    /// download.
    async fn remote_cache_key(&self, step: &Step, remotes: Option<&mut RemoteSources>) -> Result<Option<CacheKey>, String> {
        let (Step::Copy(copy), Some(remotes)) = (step, remotes) else { return Ok(None) };
        Ok(remotes.version().await?.map(|version| self.key.copy(copy, &version)))
    }

    /// Downloads a step's remote sources. Returns the rewritten step and the download directory.
    async fn download_sources(&self, build: &Build<'_>, remotes: Option<RemoteSources>) -> Result<Option<(Step, PathBuf)>, String> {
        let Some(remotes) = remotes else { return Ok(None) };
        let _permit = build.reads.acquire().await;
        let directory = self.files.create_dir("fetched").map_err(|error| error.to_string())?;
        Ok(Some((Step::Copy(remotes.download(&directory).await?), directory)))
    }

    /// Returns a step's cache key and, for a copy, its source tree.
    async fn cache_key(
        &self,
        build: &Build<'_>,
        step: &Step,
        (place, fetched): (usize, Option<&Path>),
    ) -> Result<(CacheKey, Option<SourceTree>), String> {
        let settings = &self.stage_state.settings;
        let (key, from) = match step {
            Step::ConfigOnly => (self.key.clone(), None),
            Step::Workdir(path) => (self.key.workdir(path, &settings.user), None),
            Step::Run(run) => {
                let (key, containers) = (self.key.run(run, settings, &build.mount_digests(run, place).await?), &build.order.containers);
                (if *containers == RunSettings::default() { key } else { key.with_settings(&format!("{containers:?}")) }, None)
            }
            Step::Copy(copy) => {
                let name = copy.transfer.flags.iter().find(|(flag, _)| flag == "from").map(|(_, name)| name.as_str());
                let from = build.source(name, place).await?;
                let from = if let Some(directory) = fetched { from.with_downloads(directory.to_owned())? } else { from };
                let _permit = build.reads.acquire().await;
                let (what, recipe, known) = (copy.clone(), build.order.recipe.clone(), build.builder.turns.digests.clone());
                let (digest, from) = run_blocking(move || (from.digest(&what, &recipe, &known), from)).await?;
                (self.key.copy(copy, &digest?), Some(from))
            }
        };
        Ok((build.scoped(key), from))
    }

    async fn execute(
        &mut self,
        build: &Build<'_>,
        (step, place): (&Step, usize),
        from: Option<SourceTree>,
        (at, say): (usize, OutputSender),
    ) -> Result<(), StepError> {
        let settings = &self.stage_state.settings;
        match step {
            Step::Run(run) => {
                let mounted = build.resolve_mounts(run, place).await?;
                let _turn = build.lock_limits().await;
                build.runner().await?.run(&mut self.files, settings, (run, &mounted), (at, &say), build.sandbox.as_ref()).await
            }
            Step::Workdir(path) => {
                let (path, user) = (path.clone(), settings.user.clone());
                Ok(self.change(false, move |place| place.ensure_dir(&path, &place.owner(&user)?).map(drop)).await?)
            }
            Step::Copy(copy) => {
                let (copy, from) = (copy.clone(), from.ok_or("the copy has no source")?);
                Ok(self.change(copy.is_link(), move |place| copy::copy(&copy, &from, place)).await?)
            }
            Step::ConfigOnly => Ok(()),
        }
    }

    /// Runs `step` on the stage's files, on a blocking thread.
    async fn change(&mut self, is_alone: bool, step: impl FnOnce(&RootedDir) -> Result<(), String> + Send + 'static) -> Result<(), String> {
        let mut files = self.files.clone();
        self.files = run_blocking(move || files.change(is_alone, step).map(|()| files)).await??;
        Ok(())
    }
}

/// Returns whether a step reads the build context, which can change at any time.
fn reads_context(step: &Step) -> bool {
    match step {
        Step::Copy(copy) => !copy.sources.is_empty() && copy.transfer.flags.iter().all(|(flag, _)| flag != "from"),
        Step::Run(run) => run.run_mounts.iter().filter_map(RunMount::files).any(|files| files.from.is_none()),
        Step::Workdir(_) | Step::ConfigOnly => false,
    }
}

impl Build<'_> {
    /// Finds or pulls an image. Returns its digest and a lease that protects it from removal.
    async fn image(&self, name: &str) -> Result<(String, Lease), ImageError> {
        if name.parse::<ImageRef>().is_ok_and(|image| self.order.hidden_repositories.contains(&image.cluster_repository())) {
            return Err(foreign_image(name));
        }
        let mut reference = name.to_owned();
        match (&self.order.cluster_tags, name.parse::<ImageRef>()) {
            // An image that is named by its ID has no registry.
            _ if name.starts_with("sha256:") => {}
            (Some(tags), Ok(image)) if image.digest.is_none() => reference = self.pin(tags, image).await?.to_string(),
            (_, image) if self.order.pull => drop(self.builder.images.pull(&image?, None, |_| {}).await?),
            _ => {}
        }
        let (image, hold) = self.builder.images.ensure(&reference).await?;
        // The store finds such an image whatever repository the name has.
        let is_by_content = name.contains('@') || name.starts_with("sha256:");
        if let Some(may_read) = self.order.may_read.as_ref().filter(|_| is_by_content)
            && !may_read(image.digest.clone()).await.map_err(cluster_unreachable)?
        {
            return Err(foreign_image(name));
        }
        Ok((image.digest, hold))
    }

    /// Adds the digest that a tag has in the cluster or, with `pull`, in its own registry.
    async fn pin(&self, tags: &TagLookup, image: ImageRef) -> Result<ImageRef, ImageError> {
        let digest = match tags(image.clone()).await.map_err(cluster_unreachable)? {
            None if self.order.pull => Some(self.builder.images.resolve_tag(&image).await?),
            digest => digest,
        };
        Ok(ImageRef { digest, ..image })
    }

    /// Opens the source of a copy or mount: the context, an earlier stage or an image.
    async fn source(&self, name: Option<&str>, place: usize) -> Result<SourceTree, String> {
        let Some(name) = name else { return SourceTree::context(&self.order.context) };
        let name = match self.recipe.source(name, place)? {
            Base::Image(image) => image,
            Base::Scratch => return SourceTree::files(&StageLayers::new(&self.workshop, Vec::new())),
            Base::Stage(earlier) => {
                let stage = self.wait_for_stage(earlier).await.ok_or_else(|| format!("stage {name} was not built"))?;
                return SourceTree::files(&stage.files);
            }
        };
        let (digest, hold) = self.image(&name).await.map_err(|error| format!("image {name}: {error}"))?;
        let image = self.builder.images.base_image(&digest).map_err(|error| error.to_string())?;
        let mut files = StageLayers::new(&self.workshop, Vec::new());
        image.layers.iter().for_each(|layer| files.put(layer.path()));
        SourceTree::files(&files).map(|from| from.with_lease(hold))
    }

    /// Returns the digests of the files that a command mounts.
    async fn mount_digests(&self, run: &Run, place: usize) -> Result<Vec<String>, String> {
        let mut seen = Vec::new();
        for files in run.run_mounts.iter().filter_map(RunMount::files) {
            let (from, source) = (self.source(files.from.as_deref(), place).await?, files.source.clone());
            let _permit = self.reads.acquire().await;
            let known = self.builder.turns.digests.clone();
            seen.push(run_blocking(move || from.digest_at(&source, &known)).await??);
        }
        Ok(seen)
    }

    /// Resolves a command's `--mount` options.
    async fn resolve_mounts(&self, run: &Run, place: usize) -> Result<RunMounts, String> {
        let mut run_mounts = Vec::new();
        for run_mount in &run.run_mounts {
            let source = match run_mount.files() {
                Some(files) => Some(self.source(files.from.as_deref(), place).await?),
                None => None,
            };
            run_mounts.push((run_mount, source));
        }
        let scope = if self.sandbox.is_some() { CacheScope::Sandbox(self.order.cache_owner.clone()) } else { CacheScope::Host };
        RunMounts::new(run_mounts, &CacheMounts(self.builder.images.cache_mounts(), scope), &self.order.secrets).await
    }
}

fn foreign_image(name: &str) -> ImageError {
    let reason = "it belongs to another stack; to share it, create the token with --image".to_owned();
    ImageError::NotAuthorized { action: "pull", reference: name.to_owned(), reason }
}

fn cluster_unreachable(reason: String) -> ImageError {
    ImageError::Unreachable { registry: "of the cluster".to_owned(), reason }
}

/// Runs `work` on a blocking thread.
async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
    cluster_async::spawn_blocking(work).await.map_err(|error| format!("the step was aborted: {error}"))
}
