//! Analyzes a Dockerfile without running it, to find the files and secrets to request from the
//! client, and pulls the images that it uses with the client's credentials.

use std::collections::{BTreeMap, BTreeSet};

use cluster_api::pb;
use cluster_dockerfile::{Base, Lent, Loan, Options, Problem, Recipe, Scene, Settings, Step};
use cluster_image::{Credentials, Hold};
use futures::future::BoxFuture;

use super::Progress;
use crate::engine::Engine;
use crate::image::catalog::Catalog;
use crate::image::{ARCHITECTURE, parsed, refusal};
use crate::wire::Fault;

/// Returns the client's credentials for a registry.
pub(in crate::image) type Logins<'a> = &'a (dyn Fn(String) -> BoxFuture<'static, Result<Option<Credentials>, Fault>> + Sync);

/// The files, secrets, remote sources and images that a build uses.
#[derive(Default)]
pub(in crate::image) struct Needs {
    /// The paths and patterns in the build context. `.` means all files.
    pub(in crate::image) paths: BTreeSet<String>,
    pub(in crate::image) secrets: BTreeSet<String>,
    /// The URLs that `ADD` fetches.
    pub(in crate::image) remotes: BTreeSet<String>,
    /// The images by name, leased until the build ends.
    pub(in crate::image) images: BTreeMap<String, Hold>,
}

/// A parsed Dockerfile and the stages that the requested target needs.
pub(super) struct Plan {
    pub(super) recipe: Recipe,
    pub(super) stages: Vec<(usize, Base)>,
    options: Options,
}

impl Plan {
    pub(super) fn of(order: &pb::BuildOrder) -> Result<Self, Fault> {
        let (arguments, target) =
            (order.arguments.clone().into_iter().collect(), Some(order.target.clone()).filter(|name| !name.is_empty()));
        let options = Options { arguments, target, architecture: ARCHITECTURE.to_owned(), ..Options::default() };
        let recipe = Recipe::read(&order.dockerfile).map_err(wrong)?;
        Ok(Self { stages: recipe.needed(&options).map_err(wrong)?, recipe, options })
    }
}

/// Pulls the images that a build uses.
struct Supply<'a> {
    engine: &'a Engine,
    catalog: Catalog,
    logins: Logins<'a>,
    progress: &'a Progress,
    is_anew: bool,
}

impl Needs {
    pub(in crate::image) async fn of(
        engine: &Engine,
        order: &pb::BuildOrder,
        logins: Logins<'_>,
        progress: &Progress,
    ) -> Result<Self, Fault> {
        let Plan { recipe, stages, options } = Plan::of(order)?;
        let supply = Supply { engine, catalog: Catalog::read(engine).await?, logins, progress, is_anew: order.pull };
        let (mut needs, mut scenes) = (Self::default(), BTreeMap::<usize, Scene>::new());
        for (place, base) in stages {
            recipe.check_platform(place, &options).map_err(wrong)?;
            let mut scene = match base {
                Base::Scratch => Scene::new(&recipe, &options, None).map_err(wrong)?,
                Base::Image(name) => Scene::new(&recipe, &options, Some(needs.image(&supply, &name).await?)).map_err(wrong)?,
                Base::Stage(other) => {
                    scenes.get(&other).ok_or_else(|| Fault::bad("a build stage cannot be based on a later stage"))?.next_stage()
                }
            };
            for instruction in scene.triggers().map_err(wrong)?.iter().chain(&recipe.stages[place].instructions) {
                let others = needs.note(&scene.take(instruction).map_err(wrong)?.step);
                for name in others.iter().filter(|name| recipe.source(name, place).is_none()) {
                    needs.image(&supply, name).await?;
                }
            }
            scenes.insert(place, scene);
        }
        Ok(needs)
    }

    /// Records the files and secrets that a step needs from the client. Returns the stages and
    /// images that it takes files from.
    fn note(&mut self, step: &Step) -> Vec<String> {
        let taken: Vec<(Option<&String>, &String)> = match step {
            Step::Copy(copy) => {
                let from = copy.transfer.flags.iter().find(|(flag, _)| flag == "from").map(|(_, name)| name);
                let is_elsewhere = |source: &str| copy.transfer.is_add && (source.contains("://") || source.starts_with("git@"));
                self.remotes.extend(copy.sources.iter().filter(|source| is_elsewhere(source)).cloned());
                copy.sources.iter().filter(|source| !is_elsewhere(source)).map(|source| (from, source)).collect()
            }
            Step::Run(run) => {
                let secret = |loan: &Loan| if let Lent::Secret(secret) = &loan.what { Some(secret.id.clone()) } else { None };
                self.secrets.extend(run.loans.iter().filter_map(secret));
                run.loans.iter().filter_map(Loan::files).map(|files| (files.from.as_ref(), &files.source)).collect()
            }
            Step::Settings | Step::Workdir(_) => Vec::new(),
        };
        self.paths.extend(taken.iter().filter(|(from, _)| from.is_none()).map(|(_, source)| clean(source)));
        taken.into_iter().filter_map(|(from, _)| from.cloned()).collect()
    }

    /// Makes sure that an image is present and leased, and returns its configuration.
    async fn image(&mut self, supply: &Supply<'_>, name: &str) -> Result<Settings, Fault> {
        let store = supply.engine.images.store()?;
        if !self.images.contains_key(name) {
            supply.progress.step(&format!("load metadata for {name}"), supply.bring(name)).await?;
            self.images.insert(name.to_owned(), store.hold(name).map_err(refusal)?);
        }
        let settings = serde_json::from_value::<Option<Settings>>(store.foundation(name).map_err(refusal)?.settings);
        Ok(settings.map_err(|error| Fault::bad(format!("image {name} has an invalid configuration: {error}")))?.unwrap_or_default())
    }
}

impl Supply<'_> {
    /// Pulls an image if it is missing, a pull was requested, or its name points to a different
    /// image in the cluster.
    async fn bring(&self, name: &str) -> Result<(), Fault> {
        let store = self.engine.images.store()?;
        let is_here = store.resolve(name).is_some_and(|here| self.catalog.find(name).ok().is_none_or(|meant| meant.id == here.id));
        if is_here && !self.is_anew {
            return Ok(());
        }
        let image = parsed(name)?;
        let pulled = store.pull(&image, (self.logins)(image.registry.clone()).await?, |_| {}).await;
        pulled.map(drop).map_err(|error| Fault::failed(format!("image {name}: {error}")))
    }
}

/// Normalizes a path relative to the root of the build context. `..` cannot escape the root.
pub(in crate::image) fn clean(path: &str) -> String {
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

fn wrong(problem: Problem) -> Fault {
    Fault::bad(format!("dockerfile parse error on line {}: {}", problem.line, problem.what))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_steps_take_is_asked_for() {
        let text = "FROM scratch\nARG D=src\nCOPY ./$D/ /a/../*.txt /to/\nCOPY --from=other x /\nADD https://a.example/f /\n\
            RUN --mount=type=secret,target=/run/key --mount=source=lock,target=/l true";
        let plan = Plan::of(&pb::BuildOrder { dockerfile: text.to_owned(), ..Default::default() }).unwrap();
        let (mut scene, mut needs) = (Scene::new(&plan.recipe, &plan.options, None).unwrap(), Needs::default());
        let others: Vec<String> =
            plan.recipe.stages[0].instructions.iter().flat_map(|one| needs.note(&scene.take(one).unwrap().step)).collect();
        assert_eq!(Vec::from_iter(needs.paths), ["*.txt", "lock", "src"]);
        assert_eq!((Vec::from_iter(needs.secrets), others), (vec!["key".to_owned()], vec!["other".to_owned()]));
    }
}
