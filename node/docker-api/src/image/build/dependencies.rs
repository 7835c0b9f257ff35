//! Analyzes a Dockerfile without running it, to find the files and secrets to request from the
//! client, and pulls the images that it uses with the client's credentials.

use std::collections::{BTreeMap, BTreeSet};

use cluster_api::pb;
use cluster_dockerfile::{Base, Dockerfile, DockerfileError, ImageConfig, Options, RunMount, RunMountKind, StageState, Step};
use cluster_image::{Credentials, Lease};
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
        let recipe = Dockerfile::parse(&order.dockerfile).map_err(parse_error)?;
        Ok(Self { stages: recipe.required_stages(&options).map_err(parse_error)?, recipe, options })
    }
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
        let BuildPlan { recipe, stages, options } = BuildPlan::new(order)?;
        let supply = ImageFetcher { engine, catalog: Catalog::read(engine).await?, logins, progress, is_anew: order.pull };
        let (mut needs, mut scenes) = (Self::default(), BTreeMap::<usize, StageState>::new());
        for (place, base) in stages {
            recipe.check_platform(place, &options).map_err(parse_error)?;
            let mut stage_state = match base {
                Base::Scratch => StageState::new(&recipe, &options, None).map_err(parse_error)?,
                Base::Image(name) => {
                    StageState::new(&recipe, &options, Some(needs.ensure_image(&supply, &name).await?)).map_err(parse_error)?
                }
                Base::Stage(other) => {
                    scenes.get(&other).ok_or_else(|| ApiError::bad_request("a build stage cannot be based on a later stage"))?.next_stage()
                }
            };
            for instruction in stage_state.triggers().map_err(parse_error)?.iter().chain(&recipe.stages[place].instructions) {
                let others = needs.record_step(&stage_state.evaluate(instruction).map_err(parse_error)?.step);
                for name in others.iter().filter(|name| recipe.source_stage(name, place).is_none()) {
                    needs.ensure_image(&supply, name).await?;
                }
            }
            scenes.insert(place, stage_state);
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
                let secret = |loan: &RunMount| if let RunMountKind::Secret(secret) = &loan.what { Some(secret.id.clone()) } else { None };
                self.secrets.extend(run.loans.iter().filter_map(secret));
                run.loans.iter().filter_map(RunMount::files).map(|files| (files.from.as_ref(), &files.source)).collect()
            }
            Step::ConfigOnly | Step::Workdir(_) => Vec::new(),
        };
        self.paths.extend(taken.iter().filter(|(from, _)| from.is_none()).map(|(_, source)| normalize_path(source)));
        taken.into_iter().filter_map(|(from, _)| from.cloned()).collect()
    }

    /// Makes sure that an image is present and leased, and returns its configuration.
    async fn ensure_image(&mut self, supply: &ImageFetcher<'_>, name: &str) -> Result<ImageConfig, ApiError> {
        let store = supply.engine.image_store()?;
        if !self.images.contains_key(name) {
            supply.progress.step(&format!("load metadata for {name}"), supply.fetch(name)).await?;
            self.images.insert(name.to_owned(), store.lease(name).map_err(image_error)?);
        }
        let settings = serde_json::from_value::<Option<ImageConfig>>(store.base_image(name).map_err(image_error)?.settings);
        Ok(settings
            .map_err(|error| ApiError::bad_request(format!("image {name} has an invalid configuration: {error}")))?
            .unwrap_or_default())
    }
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
