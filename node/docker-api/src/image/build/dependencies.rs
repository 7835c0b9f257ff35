//! Analyzes a Dockerfile without running it, to find the files and secrets to request from the
//! client, and pulls the images that it uses with the client's credentials.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_api::pb;
use cluster_dockerfile::{Base, Dockerfile, DockerfileError, ImageConfig, Options, RunMount, RunMountKind, StageState, Step, abbreviate};
use cluster_image::{Credentials, ImageStore, Lease};
use futures::future::BoxFuture;

use super::Progress;
use crate::engine::Engine;
use crate::host::ARCHITECTURE;
use crate::image::catalog::Catalog;
use crate::image::{image_error, parse_reference};
use crate::wire::ApiError;

/// Returns the client's credentials for a registry.
pub(in crate::image) type CredentialLookup<'a> = &'a (dyn Fn(String) -> BoxFuture<'static, Result<Option<Credentials>, ApiError>> + Sync);

/// The files, secrets, remote sources and images that a build uses.
#[derive(Default)]
pub(in crate::image) struct BuildDependencies {
    /// The paths and patterns in the build context. `.` means all files.
    pub(in crate::image) paths: BTreeSet<String>,
    pub(in crate::image) secrets: BTreeSet<String>,
    /// The URLs that `ADD` fetches.
    pub(in crate::image) remotes: BTreeSet<String>,
    /// The images by name, leased until the build ends.
    pub(in crate::image) images: BTreeMap<String, Lease>,
}

/// A parsed Dockerfile and the stages that the requested target needs.
pub(super) struct BuildPlan {
    pub(super) recipe: Dockerfile,
    pub(super) stages: Vec<(usize, Base)>,
    options: Options,
}

impl BuildPlan {
    pub(super) fn new(order: &pb::BuildOrder) -> Result<Self, ApiError> {
        let (arguments, target) =
            (order.arguments.clone().into_iter().collect(), Some(order.target.clone()).filter(|name| !name.is_empty()));
        let options = Options { arguments, target, architecture: ARCHITECTURE.to_owned(), ..Options::default() };
        let contexts = order.options.iter().flat_map(|options| &options.contexts);
        let recipe = Dockerfile::parse(&order.dockerfile).map_err(parse_error)?.with_contexts(contexts);
        Ok(Self { stages: recipe.required_stages(&options).map_err(parse_error)?, recipe, options })
    }

    /// Evaluates a stage and records its needs. Returns the images that it takes files from.
    fn evaluate(&self, place: usize, state: &mut StageState, needs: &mut BuildDependencies) -> Result<BTreeSet<String>, DockerfileError> {
        self.recipe.check_platform(place, &self.options)?;
        let mut images = BTreeSet::new();
        for instruction in state.triggers()?.iter().chain(&self.recipe.stages[place].instructions) {
            for name in needs.record_step(&state.evaluate(instruction)?.step) {
                let source = self.recipe.source(&name, place);
                if let Base::Image(image) = source.map_err(|what| DockerfileError { line: instruction.line, what: abbreviate(&what) })? {
                    images.insert(image);
                }
            }
        }
        Ok(images)
    }
}

/// Runs `work` on a blocking thread, because parsing and evaluating a large Dockerfile would stall
/// an async worker.
pub(super) async fn off_worker<T: Send + 'static>(work: impl FnOnce() -> Result<T, ApiError> + Send + 'static) -> Result<T, ApiError> {
    cluster_async::spawn_blocking(work).await.map_err(ApiError::internal)?
}

/// Pulls the images that a build uses.
struct ImageFetcher<'a> {
    engine: &'a Engine,
    catalog: Catalog,
    logins: CredentialLookup<'a>,
    progress: &'a Progress,
    is_anew: bool,
}

impl BuildDependencies {
    pub(in crate::image) async fn resolve(
        engine: &Engine,
        order: &pb::BuildOrder,
        logins: CredentialLookup<'_>,
        progress: &Progress,
    ) -> Result<Self, ApiError> {
        let request = order.clone();
        let plan = Arc::new(off_worker(move || BuildPlan::new(&request)).await?);
        let supply = ImageFetcher { engine, catalog: Catalog::read(engine).await?, logins, progress, is_anew: order.pull };
        let (mut needs, mut scenes) = (Self::default(), BTreeMap::<usize, StageState>::new());
        for (place, base) in plan.stages.clone() {
            let (parent, image) = match base {
                Base::Scratch => (None, None),
                Base::Stage(other) => (scenes.get(&other).map(StageState::next_stage), None),
                Base::Image(name) => {
                    needs.ensure_image(&supply, &name).await?;
                    (None, Some(name))
                }
            };
            let (plan, store) = (Arc::clone(&plan), engine.image_store()?.clone());
            let (state, images, extended) = off_worker(move || {
                let settings = image.map(|name| image_config(&store, &name)).transpose()?;
                let mut state = parent.map_or_else(|| StageState::new(&plan.recipe, &plan.options, settings), Ok).map_err(parse_error)?;
                let images = plan.evaluate(place, &mut state, &mut needs).map_err(parse_error)?;
                Ok((state, images, needs))
            })
            .await?;
            needs = extended;
            for name in &images {
                needs.ensure_image(&supply, name).await?;
            }
            scenes.insert(place, state);
        }
        Ok(needs)
    }

    /// Records the files and secrets that a step needs from the client. Returns the stages and
    /// images that it takes files from.
    fn record_step(&mut self, step: &Step) -> Vec<String> {
        let taken: Vec<(Option<&String>, &String)> = match step {
            Step::Copy(copy) => {
                let from = copy.transfer.flags.iter().find(|(flag, _)| flag == "from").map(|(_, name)| name);
                let is_elsewhere = |source: &str| copy.transfer.is_add && (source.contains("://") || source.starts_with("git@"));
                self.remotes.extend(copy.sources.iter().filter(|source| is_elsewhere(source)).cloned());
                copy.sources.iter().filter(|source| !is_elsewhere(source)).map(|source| (from, source)).collect()
            }
            Step::Run(run) => {
                let secret =
                    |run_mount: &RunMount| if let RunMountKind::Secret(secret) = &run_mount.what { Some(secret.id.clone()) } else { None };
                self.secrets.extend(run.run_mounts.iter().filter_map(secret));
                run.run_mounts.iter().filter_map(RunMount::files).map(|files| (files.from.as_ref(), &files.source)).collect()
            }
            Step::ConfigOnly | Step::Workdir(_) => Vec::new(),
        };
        self.paths.extend(taken.iter().filter(|(from, _)| from.is_none()).map(|(_, source)| normalize_path(source)));
        taken.into_iter().filter_map(|(from, _)| from.cloned()).collect()
    }

    /// Makes sure that an image is present and leased.
    async fn ensure_image(&mut self, supply: &ImageFetcher<'_>, name: &str) -> Result<(), ApiError> {
        let store = supply.engine.image_store()?;
        if !self.images.contains_key(name) {
            supply.progress.step(&format!("load metadata for {name}"), supply.fetch(name)).await?;
            self.images.insert(name.to_owned(), store.lease(name).map_err(image_error)?);
        }
        Ok(())
    }
}

fn image_config(store: &ImageStore, name: &str) -> Result<ImageConfig, ApiError> {
    let settings = serde_json::from_value::<Option<ImageConfig>>(store.base_image(name).map_err(image_error)?.settings);
    Ok(settings.map_err(|error| ApiError::bad_request(format!("image {name} has an invalid configuration: {error}")))?.unwrap_or_default())
}

impl ImageFetcher<'_> {
    /// Pulls an image if this host does not have it, if the client requested a pull, or if the
    /// cluster resolves the name to a different image than this host does.
    async fn fetch(&self, name: &str) -> Result<(), ApiError> {
        let store = self.engine.image_store()?;
        let is_here = store.resolve(name).is_some_and(|here| self.catalog.find(name).ok().is_none_or(|meant| meant.id == here.id));
        if is_here && !self.is_anew {
            return Ok(());
        }
        let image = parse_reference(name)?;
        let pulled = store.pull(&image, (self.logins)(image.registry.clone()).await?, |_| {}).await;
        pulled.map(drop).map_err(|error| ApiError::internal(format!("image {name}: {error}")))
    }
}

/// Normalizes a path relative to the root of the build context. `..` cannot escape the root.
pub(in crate::image) fn normalize_path(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    if parts.is_empty() { ".".to_owned() } else { parts.join("/") }
}

fn parse_error(problem: DockerfileError) -> ApiError {
    ApiError::bad_request(format!("dockerfile parse error on line {}: {}", problem.line, problem.what))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_files_that_steps_use_are_requested() {
        let text = "FROM scratch\nARG D=src\nCOPY ./$D/ /a/../*.txt /to/\nCOPY --from=other x /\nADD https://a.example/f /\n\
            RUN --mount=type=secret,target=/run/key --mount=source=lock,target=/l true";
        let plan = BuildPlan::new(&pb::BuildOrder { dockerfile: text.to_owned(), ..Default::default() }).unwrap();
        let (mut stage_state, mut needs) = (StageState::new(&plan.recipe, &plan.options, None).unwrap(), BuildDependencies::default());
        let others: Vec<String> =
            plan.recipe.stages[0].instructions.iter().flat_map(|one| needs.record_step(&stage_state.evaluate(one).unwrap().step)).collect();
        assert_eq!(Vec::from_iter(needs.paths), ["*.txt", "lock", "src"]);
        assert_eq!((Vec::from_iter(needs.secrets), others), (vec!["key".to_owned()], vec!["other".to_owned()]));
    }
}
