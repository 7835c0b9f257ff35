//! What a cluster makes of a project: services, networks, secrets and configs, all under names of their own. What it has no use for is said, and
//! what it cannot do is a problem with its place; nothing is left out in silence. Called by the `cluster` command; the managers compare the
//! result with what there is.

mod bind;
mod build;
mod container;
mod deploy;
mod docker;
mod health;
mod isolation;
mod logging;
mod luggage;
mod networks;
mod ports;
mod routes;
mod unmeant;
mod values;

use std::collections::{BTreeMap, BTreeSet};

use cluster_types::{NamedAttachment, NetworkSpec, ServiceSpec, TaskSpec, ValueKind, limits};

use crate::load::Loaded;
use crate::model::{Build, Service};
use crate::problem::{Problem, Problems};

/// A project as objects of a cluster.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Stack {
    /// Its name.
    pub name: String,
    /// The networks that it makes.
    pub networks: Vec<NetworkSpec>,
    /// Its services.
    pub services: Vec<StackService>,
    /// The secrets and configs that it writes.
    pub values: Vec<StackValue>,
    /// What its author should know.
    pub notes: Vec<Problem>,
}

/// A service, with its networks by name.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StackService {
    /// Its key in the file.
    pub key: String,
    /// Its spec, without networks.
    pub spec: ServiceSpec,
    /// Its networks.
    pub networks: Vec<NamedAttachment>,
    /// Whether the files leave the number of its tasks to others.
    pub keeps_scale: bool,
    /// How its image is made, when that is not to be had elsewhere.
    pub build: Option<StackBuild>,
}

/// How the image of a service is made.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StackBuild {
    /// What the files say of it.
    pub build: Build,
    /// What its commands may ask for, by name. It goes nowhere else.
    pub secrets: BTreeMap<String, Vec<u8>>,
}

/// A secret or config.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StackValue {
    /// Which of them.
    pub kind: ValueKind,
    /// Its name in the cluster.
    pub name: String,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Whether it is filled in for each task.
    pub is_template: bool,
    /// Its content.
    pub data: Vec<u8>,
    /// The volume that begins with it. When that is there already, it keeps its files.
    pub volume: Option<String>,
}

/// What is at a path of the user's host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    /// Nothing.
    Nothing,
    /// A file, and whether it can be run.
    File(Vec<u8>, bool),
    /// A folder.
    Folder,
}

/// Most bytes of files that one service takes along.
pub const MOST_BYTES: usize = 8 << 20;

/// Looks at files that the project brings along. They may hold anything, so they are no text.
pub trait Luggage {
    /// What is there.
    ///
    /// # Errors
    ///
    /// Why it cannot be read.
    fn look(&self, path: &str) -> Result<Found, String>;

    /// A folder as a tar. A plain one has neither owners nor times, so that the same files are the same bytes for everybody.
    ///
    /// # Errors
    ///
    /// Why it cannot be read, or that it has more than [`MOST_BYTES`].
    fn pack(&self, folder: &str, is_plain: bool) -> Result<Vec<u8>, String>;
}

/// Makes the objects.
///
/// # Errors
///
/// All that a cluster cannot do, with its place in the files.
pub fn stack(loaded: &Loaded, luggage: &dyn Luggage) -> Result<Stack, Problems> {
    let mut maker = Maker { loaded, luggage, stack: Stack { name: loaded.project.name.clone(), ..Stack::default() }, problems: Vec::new() };
    maker.networks();
    maker.values();
    for (key, service) in &loaded.project.services {
        maker.service(key, service);
    }
    maker.clashes();
    // What holds for many services is said once.
    let mut said = BTreeSet::new();
    maker.stack.notes.retain(|note| said.insert(note.what.clone()));
    if maker.problems.is_empty() { Ok(maker.stack) } else { Err(Problems::sorted(maker.problems)) }
}

struct Maker<'a> {
    loaded: &'a Loaded,
    luggage: &'a dyn Luggage,
    stack: Stack,
    problems: Vec<Problem>,
}

impl Maker<'_> {
    fn problem(&mut self, path: &str, what: impl Into<String>, help: &str) {
        let problem = self.loaded.problem(path, what);
        self.problems.push(problem.help(Some(help.to_owned()).filter(|help| !help.is_empty())));
    }

    fn note(&mut self, path: &str, what: impl Into<String>) {
        let note = self.loaded.problem(path, what);
        self.stack.notes.push(note);
    }

    fn service(&mut self, key: &str, service: &Service) {
        let path = format!("services.{key}");
        self.unmeant(&path, service);
        let name = self.name(key);
        let build = self.build(&path, service);
        let (mode, keeps_scale) = self.mode(&path, service);
        let deploy = service.deploy.clone().unwrap_or_default();
        let container = self.container(&path, key, service);
        let spec = ServiceSpec {
            name,
            labels: deploy.labels.clone().into_iter().chain(routes::label(service)).collect(),
            task: TaskSpec {
                container,
                reservation: deploy::reservation(service),
                limits: deploy::limits(service),
                restart: self.restart(&path, service),
                placement: self.placement(&path, service),
                network: self.network_mode(&path, service),
                generic: deploy::generic(&deploy),
                ..TaskSpec::default()
            },
            mode,
            update: self.update(&format!("{path}.deploy.update_config"), deploy.update_config.as_ref()),
            rollback: self.update(&format!("{path}.deploy.rollback_config"), deploy.rollback_config.as_ref()),
            ports: self.ports(&path, service),
            endpoint: deploy::endpoint(&deploy),
            depends_on: self.dependencies(service),
            routes: self.routes(&path, service),
            ..ServiceSpec::default()
        };
        let networks = self.attachments(&path, key, service);
        self.stack.services.push(StackService { key: key.to_owned(), spec, networks, keeps_scale, build });
    }

    /// What a service is called in the cluster.
    fn name(&self, key: &str) -> String {
        label(&format!("{}-{key}", self.loaded.project.name))
    }

    /// Two keys may come to one name: `web_1` and `web-1`.
    fn clashes(&mut self) {
        let mut keys: BTreeMap<String, String> = BTreeMap::new();
        let services: Vec<(String, String)> =
            self.stack.services.iter().map(|service| (service.key.clone(), service.spec.name.clone())).collect();
        for (key, name) in services {
            if let Some(other) = keys.insert(name.clone(), key.clone()) {
                self.problem(&format!("services.{key}"), format!("{key} and {other} are both {name} in the cluster"), "rename one of them");
            }
        }
    }
}

/// Services and networks have names that DNS takes: `My_App` is `my-app`.
fn label(text: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let label: String = text.chars().take(limits::NAME_CHARACTERS).map(plain).collect();
    label.trim_matches('-').to_owned()
}
