//! Converts a Compose project into cluster objects: services, networks, secrets and configs, named
//! after the project.
//!
//! Settings that have no effect in a cluster produce a note, and unsupported ones produce an error
//! with a source location. The `cluster` command runs the conversion, and the managers compare the
//! result with the current state.

mod build;
mod cgroup;
mod container;
mod deploy;
mod docker;
mod extensions;
mod health;
mod hooks;
mod host_access;
mod local_files;
mod local_paths;
mod logging;
mod mounts;
mod networks;
mod options;
mod origins;
mod ports;
mod routes;
mod unsupported;
mod versioned_files;

use std::collections::{BTreeMap, BTreeSet};

use cluster_types::compose::dns_label;
use cluster_types::spec::Settings;
use cluster_types::{FileKind, NamedAttachment, NetworkSpec, ServiceSpec, TaskSpec, UpdateConfig};

use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::load::LoadedProject;
use crate::model::{Build, Project, Service};
pub use build::{NamedContext, is_git_url};

/// A project converted to cluster objects.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Stack {
    /// The stack's name.
    pub name: String,
    /// If the stack is a preview, the name of its project.
    pub preview_of: Option<String>,
    /// The networks to create.
    pub networks: Vec<NetworkSpec>,
    /// The services.
    pub services: Vec<StackService>,
    /// The names of the services that are left out because none of their profiles is active.
    pub inactive_services: Vec<String>,
    /// The secrets and configs to write.
    pub values: Vec<StackFile>,
    /// The absolute paths of the local files and directories that travel as images, by image name.
    pub upload_images: BTreeMap<String, String>,
    /// Notes for the user.
    pub notes: Vec<Diagnostic>,
}

/// A service, with its networks identified by name.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StackService {
    /// The service's key in the Compose file.
    pub key: String,
    /// The spec, without networks.
    pub spec: ServiceSpec,
    /// The network attachments.
    pub networks: Vec<NamedAttachment>,
    /// Whether the Compose files set no replica count. In that case, a redeploy keeps the service's
    /// current count.
    pub keeps_scale: bool,
    /// How to build the image, if the service has a `build` section.
    pub build: Option<StackBuild>,
    /// Whether the files can build the image, for this service or another one. This holds even after the build.
    pub has_build: bool,
    /// Whether the service is a job only because of `restart: "no"`. It may then be a server that
    /// never exits.
    pub is_background_job: bool,
    /// The services whose anonymous volumes this service mounts too, each with whether the mounts
    /// are read-only.
    pub volumes_from: BTreeMap<String, bool>,
}

/// How the image of a service is built.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StackBuild {
    /// The `build` section.
    pub build: Build,
    /// The build secrets by ID. They are passed only to the build.
    pub secrets: BTreeMap<String, Vec<u8>>,
}

/// A secret or config.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StackFile {
    /// Whether this is a secret or a config.
    pub kind: FileKind,
    /// The name in the cluster.
    pub name: String,
    /// The labels.
    pub labels: BTreeMap<String, String>,
    /// Whether the content is a template that is rendered for each task.
    pub is_template: bool,
    /// The content.
    pub data: Vec<u8>,
}

/// The entry at a path on the user's machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LocalEntry {
    /// The path does not exist.
    Missing,
    /// A file's contents.
    File(Vec<u8>),
    /// A directory.
    Directory,
}

/// A file or directory on the user's machine that a service mounts.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LocalTree {
    /// Whether it is a file.
    pub is_file: bool,
    /// The digest of the names, contents, modes and owners.
    pub digest: String,
    /// The permission bits of the file or directory itself.
    pub mode: u32,
    /// The user and group that own it.
    pub owner: (u32, u32),
    /// A file's content, or a directory's tar archive. `None` if that exceeds [`MAX_UPLOAD_BYTES`].
    pub data: Option<Vec<u8>>,
}

/// The maximum total size of the local files that one service gets through configs. Further files
/// travel through the cluster's registry.
pub const MAX_UPLOAD_BYTES: usize = 8 << 20;

/// Reads the local files that a project refers to. They may be binary.
pub trait LocalFiles {
    /// Returns the entry at `path`.
    ///
    /// # Errors
    ///
    /// Returns the reason if the path cannot be read.
    fn read_entry(&self, path: &str) -> Result<LocalEntry, String>;

    /// Describes the file or directory at `path`, or returns `None` if it does not exist.
    ///
    /// # Errors
    ///
    /// Returns the reason if it cannot be read completely.
    fn read_tree(&self, path: &str) -> Result<Option<LocalTree>, String>;
}

/// Returns the names in the cluster of the services that have no active profile.
#[must_use]
pub fn inactive_services(project: &Project) -> Vec<String> {
    project.disabled.keys().map(|key| service_name(&project.name, key)).collect()
}

/// Converts a project to a stack.
///
/// # Errors
///
/// Returns every setting that the cluster does not support, with its source location.
pub fn stack(loaded: &LoadedProject, files: &dyn LocalFiles) -> Result<Stack, Diagnostics> {
    stack_beside(loaded, files, &[])
}

/// Like [`stack`], for a cluster that has the services named in `deployed`. Those of inactive
/// profiles keep running, so the stack goes on sharing local paths with them.
///
/// # Errors
///
/// Returns every setting that the cluster does not support, with its source location.
pub fn stack_beside(loaded: &LoadedProject, files: &dyn LocalFiles, deployed: &[String]) -> Result<Stack, Diagnostics> {
    let project = &loaded.project;
    let kept = project.disabled.iter().filter(|(key, _)| deployed.contains(&service_name(&project.name, key)));
    let paths = &local_paths::read(&project.name, project.services.iter().chain(kept), &loaded.directory, files);
    let stack = Stack {
        name: project.name.clone(),
        preview_of: loaded.preview_of.clone(),
        inactive_services: inactive_services(project),
        ..Stack::default()
    };
    let mut maker = Converter { loaded, files, paths, stack, problems: Vec::new() };
    maker.networks();
    maker.secrets_and_configs();
    for (key, service) in &loaded.project.services {
        maker.service(key, service);
    }
    maker.check_name_collisions();
    maker.report_project();
    // A note that applies to several services is shown only once.
    let mut said = BTreeSet::new();
    maker.stack.notes.retain(|note| said.insert(note.what.clone()));
    if maker.problems.is_empty() { Ok(maker.stack) } else { Err(Diagnostics::sorted(maker.problems)) }
}

struct Converter<'a> {
    loaded: &'a LoadedProject,
    files: &'a dyn LocalFiles,
    paths: &'a local_paths::LocalPaths,
    stack: Stack,
    problems: Vec<Diagnostic>,
}

impl Converter<'_> {
    fn error(&mut self, path: &str, what: impl Into<String>, help: &str) {
        let problem = self.loaded.diagnostic(path, what);
        self.problems.push(problem.help(Some(help.to_owned()).filter(|help| !help.is_empty())));
    }

    fn note(&mut self, path: &str, what: impl Into<String>) {
        let note = self.loaded.diagnostic(path, what);
        self.stack.notes.push(note);
    }

    fn service(&mut self, key: &str, service: &Service) {
        let path = format!("services.{key}");
        self.report_unsupported(&path, service);
        let name = self.name(key);
        let build = self.build(&path, service);
        let (mode, keeps_scale) = self.mode(&path, service);
        let deploy = service.deploy.clone().unwrap_or_default();
        let container = self.container(&path, key, service);
        let mut spec = ServiceSpec {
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
            update: self.update(&format!("{path}.deploy.update_config"), deploy.update_config.as_ref(), UpdateConfig::safe()),
            rollback: self.update(
                &format!("{path}.deploy.rollback_config"),
                deploy.rollback_config.as_ref(),
                UpdateConfig::safe_rollback(),
            ),
            settings: Settings { release: Some(deploy::release_policy(&deploy)), ..Settings::default() },
            ports: self.ports(&path, service),
            endpoint: deploy::endpoint(&deploy),
            depends_on: self.dependencies(service),
            routes: self.routes(&path, service),
            ..ServiceSpec::default()
        };
        self.apply_extensions(&path, service, &mut spec);
        if spec.mode.is_job() {
            deploy::drop_update_defaults(&mut spec, &deploy);
        }
        let container = &mut spec.task.container;
        container.values.extend(self.loaded.stored.mounts(&serde_json::to_string(container).unwrap_or_default()));
        let networks = self.attachments(&path, key, service);
        let spec = routes::mark_portless(spec);
        self.stack.services.push(StackService {
            key: key.to_owned(),
            is_background_job: deploy.mode.is_empty()
                && spec.mode.is_job()
                && spec.schedule.is_none()
                && !self.is_awaited_to_complete(&path),
            volumes_from: self.volume_sources(service).map(|(key, _, is_read_only)| (self.name(key), is_read_only)).collect(),
            has_build: build.is_some()
                || !service.image.is_empty()
                    && self.loaded.project.services.values().any(|it| it.build.is_some() && it.image == service.image),
            spec,
            networks,
            keeps_scale,
            build,
        });
    }

    /// Returns a service's name in the cluster.
    fn name(&self, key: &str) -> String {
        service_name(&self.loaded.project.name, key)
    }

    /// Reports keys that map to the same name, such as `web_1` and `web-1`.
    fn check_name_collisions(&mut self) {
        let mut keys: BTreeMap<String, String> = BTreeMap::new();
        let services: Vec<(String, String)> =
            self.stack.services.iter().map(|service| (service.key.clone(), service.spec.name.clone())).collect();
        for (key, name) in services {
            if let Some(other) = keys.insert(name.clone(), key.clone()) {
                self.error(
                    &format!("services.{key}"),
                    format!("the services {key} and {other} would both be named {name} in the cluster"),
                    "rename one of them",
                );
            }
        }
    }
}

/// Returns the name in the cluster of a project's service.
#[must_use]
pub fn service_name(project: &str, key: &str) -> String {
    dns_label(&format!("{project}-{key}"))
}
