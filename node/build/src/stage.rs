//! Builds one stage step by step, using the build cache where possible.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster_dockerfile::{Base, Done, Instruction, Key, Loan, Run, Scene, Step};
use cluster_image::{HistoryEntry, Hold, ImageError, Layer};
use tokio::sync::mpsc;

use crate::BuildError;
use crate::build::Build;
use crate::caches::Caches;
use crate::copy::{self, From};
use crate::error::Failed;
use crate::fetch::Remotes;
use crate::files::Files;
use crate::lend::Lent;
use crate::place::Place;

/// Receives a command's output, line by line.
type Lines = mpsc::Sender<String>;

/// The state of a stage after the steps executed so far.
#[derive(Clone)]
pub(crate) struct Stage {
    pub(crate) scene: Scene,
    pub(crate) history: Vec<HistoryEntry>,
    /// All layers, lowest first, including those of the base image.
    pub(crate) layers: Vec<Layer>,
    pub(crate) base: Option<Below>,
    /// The creation time of the last layer.
    pub(crate) created: Option<String>,
    files: Files,
    key: Key,
}

/// The base image of a stage.
#[derive(Clone)]
pub(crate) struct Below {
    pub(crate) digest: String,
    pub(crate) layers: usize,
    /// Protects the image from removal during the build.
    _hold: Arc<Hold>,
}

/// A stage's index, name and number of steps, for progress titles.
struct Stand {
    place: usize,
    name: String,
    steps: usize,
}

impl Stand {
    fn title(&self, number: usize, text: &str) -> String {
        format!("[{}{number}/{}] {}", self.name, self.steps, text.lines().next().unwrap_or_default())
    }
}

impl Stage {
    /// Builds a stage by running the base image's ONBUILD triggers and then the stage's own
    /// instructions.
    pub(crate) async fn make(build: &Build<'_>, place: usize, base: &Base) -> Result<Self, BuildError> {
        let recipe = &build.recipe.stages[place];
        let steps = 1 + recipe.instructions.iter().filter(|instruction| instruction.is_step()).count();
        let name = match &recipe.name {
            Some(name) => format!("{name} "),
            None if build.recipe.stages.len() > 1 => format!("stage-{place} "),
            None => String::new(),
        };
        let stand = Stand { place, name, steps };
        let mut stage = Self::begin(build, &stand, base).await?;
        let triggers = stage.scene.triggers()?;
        let mut number = 1;
        for instruction in triggers.iter().chain(&recipe.instructions) {
            number += usize::from(instruction.is_step());
            stage.take(build, instruction, (&stand, number)).await?;
        }
        Ok(stage)
    }

    async fn begin(build: &Build<'_>, stand: &Stand, base: &Base) -> Result<Self, BuildError> {
        let platform = format!("linux/{}", build.order.options.architecture);
        let scene = |settings| Scene::new(&build.recipe, &build.order.options, settings);
        build.recipe.check_platform(stand.place, &build.order.options)?;
        let (scene, layers, base, created) = match base {
            Base::Scratch => (scene(None)?, Vec::new(), None, None),
            Base::Stage(other) => {
                let other = build.stage(*other).await.ok_or(BuildError::Nothing)?;
                return Ok(Self { scene: other.scene.next_stage(), ..other });
            }
            Base::Image(name) => {
                let told = build.teller.begin(stand.title(1, &format!("FROM {name}"))).await;
                let found = build.image(name).await;
                told.end(false, found.is_ok()).await;
                let (digest, hold) = found.map_err(|error| BuildError::Fetch(name.clone(), error))?;
                let image = build.builder.images.foundation(&digest)?;
                let settings =
                    serde_json::from_value(image.settings).map_err(|error| BuildError::Image(name.clone(), error.to_string()))?;
                let below = Below { digest, layers: image.layers.len(), _hold: Arc::new(hold) };
                (scene(Some(settings))?, image.layers, Some(below), image.created)
            }
        };
        let mut files = Files::new(&build.workshop, Vec::new());
        layers.iter().for_each(|layer| files.put(layer.path()));
        let key = Key::begin(&platform, build.latest, layers.iter().map(Layer::digest));
        Ok(Self { scene, history: Vec::new(), layers, base, created, files, key })
    }

    async fn take(&mut self, build: &Build<'_>, instruction: &Instruction, (stand, number): (&Stand, usize)) -> Result<(), BuildError> {
        let Done { step, history } = self.scene.take(instruction)?;
        if step != Step::Settings {
            let told = build.teller.begin(stand.title(number, &instruction.text)).await;
            let at = told.step();
            let (done, last) = told.listen(|say| self.step(build, &step, stand.place, (at, say))).await;
            told.end(done == Ok(true), done.is_ok()).await;
            done.map_err(|reason| Failed::new(instruction, reason, last, &build.order.recipe))?;
        }
        let created = self.created.clone().unwrap_or_else(|| build.now());
        let entry = |what| HistoryEntry { what, is_layer: step != Step::Settings, created, comment: None };
        self.history.extend(history.map(entry));
        Ok(())
    }

    /// Executes a step or takes its layer from the cache. Returns true on a cache hit.
    async fn step(&mut self, build: &Build<'_>, step: &Step, place: usize, say: (usize, Lines)) -> Result<bool, String> {
        let (images, turns) = (&build.builder.images, &build.builder.turns);
        let mut remotes = Remotes::of(step)?;
        let version = if build.order.no_cache { None } else { self.version(step, remotes.as_mut()).await? };
        if let Some((version, layer)) = version.as_ref().and_then(|version| Some((version, images.recall(version.as_str())?))) {
            self.lay(version, layer);
            return Ok(true);
        }
        let fetched = self.fetched(remotes).await?;
        let (step, folder) = fetched.as_ref().map_or((step, None), |(step, folder)| (step, Some(folder.as_path())));
        let (key, from) = self.key_of(build, step, (place, folder)).await?;
        let _equal = if build.order.no_cache { None } else { Some(turns.equal(&key).await) };
        let known = if build.order.no_cache { None } else { images.recall(key.as_str()) };
        let is_known = known.is_some();
        let layer = match known {
            Some(layer) => layer,
            None => {
                let _place = turns.place().await;
                self.carry_out(build, (step, place), from, say).await?;
                let written = self.files.take_last().ok_or("the step produced no layer")?;
                let layer =
                    images.take_layer(written, self.layers.clone(), build.latest, build.now()).await.map_err(|error| error.to_string())?;
                // Do not cache the layer if the context changed during the step, because it would
                // not match its key.
                if !reads_context(step) || self.key_of(build, step, (place, folder)).await?.0 == key {
                    images.remember(key.as_str(), &layer);
                }
                layer
            }
        };
        if let Some(version) = &version {
            images.remember(version.as_str(), &layer);
        }
        self.lay(version.as_ref().unwrap_or(&key), layer);
        Ok(is_known)
    }

    /// Adds a step's layer. Later cache keys depend on both the step and the layer's digest.
    fn lay(&mut self, step: &Key, layer: Layer) {
        self.key = self.key.made(step.as_str()).made(layer.digest());
        self.created = Some(layer.created().to_owned());
        self.files.put(layer.path());
        self.layers.push(layer);
    }

    /// Returns the cache key of a step that downloads a file, if it can be computed without the
    /// download.
    async fn version(&self, step: &Step, remotes: Option<&mut Remotes>) -> Result<Option<Key>, String> {
        let (Step::Copy(copy), Some(remotes)) = (step, remotes) else { return Ok(None) };
        Ok(remotes.version().await?.map(|version| self.key.copy(copy, &version)))
    }

    /// Downloads a step's remote sources. Returns the rewritten step and the download directory.
    async fn fetched(&self, remotes: Option<Remotes>) -> Result<Option<(Step, PathBuf)>, String> {
        let Some(remotes) = remotes else { return Ok(None) };
        let folder = self.files.fresh("fetched").map_err(|error| error.to_string())?;
        Ok(Some((Step::Copy(remotes.bring(&folder).await?), folder)))
    }

    /// Returns a step's cache key and, for a copy, its source tree.
    async fn key_of(
        &self,
        build: &Build<'_>,
        step: &Step,
        (place, fetched): (usize, Option<&Path>),
    ) -> Result<(Key, Option<From>), String> {
        let settings = &self.scene.settings;
        match step {
            Step::Settings => Ok((self.key.clone(), None)),
            Step::Workdir(path) => Ok((self.key.workdir(path, &settings.user), None)),
            Step::Run(run) => Ok((self.key.run(run, settings, &build.seen(run, place).await?), None)),
            Step::Copy(copy) => {
                let name = copy.transfer.flags.iter().find(|(flag, _)| flag == "from").map(|(_, name)| name.as_str());
                let from = build.source(name, place).await?;
                let from = if let Some(folder) = fetched { from.with(folder.to_owned())? } else { from };
                let (what, recipe, known) = (copy.clone(), build.order.recipe.clone(), build.builder.turns.digests.clone());
                let (digest, from) = aside(move || (from.digest(&what, &recipe, &known), from)).await?;
                Ok((self.key.copy(copy, &digest?), Some(from)))
            }
        }
    }

    async fn carry_out(
        &mut self,
        build: &Build<'_>,
        (step, place): (&Step, usize),
        from: Option<From>,
        (at, say): (usize, Lines),
    ) -> Result<(), String> {
        let settings = &self.scene.settings;
        match step {
            Step::Run(run) => {
                let lent = build.lend(run, place).await?;
                let _turn = build.turn().await;
                build.runner().await?.run(&mut self.files, settings, (run, &lent), (at, &say)).await
            }
            Step::Workdir(path) => {
                let (path, user) = (path.clone(), settings.user.clone());
                self.change(false, move |place| place.folder(&path, &place.owner(&user)?).map(drop)).await
            }
            Step::Copy(copy) => {
                let (copy, from) = (copy.clone(), from.ok_or("the copy has no source")?);
                self.change(copy.is_alone(), move |place| copy::copy(&copy, &from, place)).await
            }
            Step::Settings => Ok(()),
        }
    }

    /// Runs `step` on the stage's files, on a blocking thread.
    async fn change(&mut self, is_alone: bool, step: impl FnOnce(&Place) -> Result<(), String> + Send + 'static) -> Result<(), String> {
        let mut files = self.files.clone();
        self.files = aside(move || files.change(is_alone, step).map(|()| files)).await??;
        Ok(())
    }
}

/// Returns whether a step reads the build context, which can change at any time.
fn reads_context(step: &Step) -> bool {
    match step {
        Step::Copy(copy) => !copy.sources.is_empty() && copy.transfer.flags.iter().all(|(flag, _)| flag != "from"),
        Step::Run(run) => run.loans.iter().filter_map(Loan::files).any(|files| files.from.is_none()),
        Step::Workdir(_) | Step::Settings => false,
    }
}

impl Build<'_> {
    /// Finds or pulls an image. Returns its digest and a lease that protects it from removal.
    async fn image(&self, name: &str) -> Result<(String, Hold), ImageError> {
        if self.order.pull {
            self.builder.images.pull(&name.parse()?, None, |_| {}).await?;
        }
        let (image, hold) = self.builder.images.ensure(name).await?;
        Ok((image.digest, hold))
    }

    /// Opens the source of a copy or mount: the context, an earlier stage or an image.
    async fn source(&self, name: Option<&str>, place: usize) -> Result<From, String> {
        let Some(name) = name else { return From::context(&self.order.context) };
        if let Some(earlier) = self.recipe.source(name, place) {
            let stage = self.stage(earlier).await.ok_or_else(|| format!("stage {name} was not built"))?;
            return From::files(&stage.files);
        }
        let (digest, hold) = self.image(name).await.map_err(|error| format!("image {name}: {error}"))?;
        let image = self.builder.images.foundation(&digest).map_err(|error| error.to_string())?;
        let mut files = Files::new(&self.workshop, Vec::new());
        image.layers.iter().for_each(|layer| files.put(layer.path()));
        From::files(&files).map(|from| from.holding(hold))
    }

    /// Returns the digests of the files that a command mounts.
    async fn seen(&self, run: &Run, place: usize) -> Result<Vec<String>, String> {
        let mut seen = Vec::new();
        for files in run.loans.iter().filter_map(Loan::files) {
            let (from, source) = (self.source(files.from.as_deref(), place).await?, files.source.clone());
            let known = self.builder.turns.digests.clone();
            seen.push(aside(move || from.digest_at(&source, &known)).await??);
        }
        Ok(seen)
    }

    /// Resolves a command's `--mount` options.
    async fn lend(&self, run: &Run, place: usize) -> Result<Lent, String> {
        let mut loans = Vec::new();
        for loan in &run.loans {
            let source = match loan.files() {
                Some(files) => Some(self.source(files.from.as_deref(), place).await?),
                None => None,
            };
            loans.push((loan, source));
        }
        Lent::new(loans, &Caches(self.builder.images.cache_mounts()), &self.order.secrets).await
    }
}

/// Runs `work` on a blocking thread.
async fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|error| format!("the step was aborted: {error}"))
}
