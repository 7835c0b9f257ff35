//! The flags that select Compose files, and the loading of those files.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use cluster_client::{Client, Failure, ServiceView, releases, variables};
use cluster_compose::model::Service;
use cluster_compose::stack::{service_name, stack_beside};
use cluster_compose::{Diagnostic, Diagnostics, FileSystem, LoadRequest, LoadedProject, StoredVariables, load};
use cluster_types::stack_of;

use super::disk::LocalDisk;
use super::selection::Application;
use crate::print;
use crate::project::Outline;

/// The Compose files to load, and the options for loading them.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct ComposeFiles {
    /// Path to a Compose file, or - for standard input. Later files override earlier ones [default:
    /// search the current directory and its parents]
    #[arg(short, long, value_name = "FILE")]
    file: Vec<String>,
    /// Name of the stack [default: the name in the Compose file, or the directory name]
    #[arg(short, long, value_name = "NAME")]
    project_name: Option<String>,
    /// Read variables from this file instead of .env
    #[arg(long, value_name = "FILE")]
    env_file: Vec<String>,
    /// Enable the services of a profile
    #[arg(long, value_name = "NAME")]
    profile: Vec<String>,
    /// Base directory for relative paths
    #[arg(long, value_name = "DIR")]
    project_directory: Option<String>,
    /// Whether to omit the notes about the conversion.
    #[arg(skip)]
    is_quiet: bool,
    /// The name of the preview as which the project is loaded.
    #[arg(skip)]
    preview: Option<String>,
    /// The variables that the cluster stores, by stack.
    #[arg(skip)]
    stored: BTreeMap<String, StoredVariables>,
    /// The project of each preview in the cluster.
    #[arg(skip)]
    previews: BTreeMap<String, String>,
}

impl ComposeFiles {
    /// Creates the selection for `stack deploy` and `stack config`, which require explicit files.
    pub(crate) fn new(file: Vec<String>, name: Option<String>) -> Self {
        Self { file, project_name: name, ..Self::default() }
    }

    /// Omits the notes about the conversion, which concern a deploy.
    pub(crate) fn quiet(self) -> Self {
        Self { is_quiet: true, ..self }
    }

    /// Loads the project as the preview with this name, if there is one.
    pub(crate) fn with_preview(self, preview: Option<String>) -> Self {
        Self { preview, ..self }
    }

    /// Fetches the stored variables. If the project's name is that of a preview, it is loaded as that preview,
    /// which must never get the project's own variables or volumes.
    pub(crate) async fn in_cluster(mut self, client: &Client) -> Result<Self, Failure> {
        self.stored = variables::for_loading(client).await?;
        self.previews = releases::previews(client).await?.into_iter().map(|preview| (preview.name, preview.content.project)).collect();
        Ok(self)
    }

    /// Returns whether a flag selects the project.
    pub(crate) fn is_explicit(&self) -> bool {
        !self.file.is_empty() || !self.env_file.is_empty() || self.project_name.is_some() || self.project_directory.is_some()
    }

    /// Loads the project of the current directory, without printing anything or reading stdin.
    pub(crate) fn outline() -> Result<Outline, Failure> {
        // The files may need stored variables, which do not affect the names.
        let (name, keys) =
            cluster_compose::outline(&Self::default().request(Vec::new())?, &WithoutStdin).map_err(|problems| failure(&problems))?;
        Ok(Outline { name, keys })
    }

    /// Loads the files and prints any warnings to stderr.
    pub(crate) fn load(self) -> Result<LoadedProject, Failure> {
        let loaded = self.read(Vec::new(), &LocalDisk)?;
        loaded.warnings.iter().for_each(warn);
        Ok(loaded)
    }

    fn read(self, services: Vec<String>, disk: &dyn FileSystem) -> Result<LoadedProject, Failure> {
        load(&self.request(services)?, disk).map_err(|problems| failure(&problems))
    }

    fn request(self, services: Vec<String>) -> Result<LoadRequest, Failure> {
        let directory = std::env::current_dir()?.to_string_lossy().into_owned();
        let variables: BTreeMap<String, String> =
            std::env::vars_os().filter_map(|(key, value)| Some((key.into_string().ok()?, value.into_string().ok()?))).collect();
        Ok(LoadRequest {
            directory,
            files: self.file,
            project_directory: self.project_directory,
            name: self.project_name,
            env_files: self.env_file,
            profiles: self.profile,
            services,
            home: variables.get("HOME").cloned(),
            variables,
            stored: self.stored,
            preview: self.preview,
            previews: self.previews,
        })
    }

    /// Loads the files and converts them to a stack. The profiles of the `wanted` services are
    /// activated. The other services are loaded too, because they affect how a service is converted.
    pub(crate) async fn application(self, client: &Client, wanted: &[String]) -> Result<Application, Failure> {
        let files = self.in_cluster(client).await?;
        let mut loaded = files.clone().load()?;
        let project = &loaded.project;
        let keys = project.services.keys().chain(project.disabled.keys()).cloned().collect();
        let is_wanted = |key: &&String| wanted.contains(key) || wanted.contains(&service_name(&project.name, key));
        let inactive: Vec<&String> = project.disabled.keys().filter(is_wanted).collect();
        if !inactive.is_empty() {
            let services = project.services.keys().chain(inactive).cloned().collect();
            loaded = files.clone().read(services, &WithoutStdin)?;
        }
        let earlier = releases::local_inputs(client, &loaded.project.name).await?;
        earlier.iter().try_for_each(|earlier| loaded.check_inputs(earlier)).map_err(|problems| failure(&problems))?;
        let needs_services = earlier.is_none() || !loaded.project.disabled.is_empty();
        let deployed = if needs_services { client.all::<ServiceView>().await? } else { Vec::new() };
        let names: Vec<String> = deployed.iter().map(|view| view.name().to_owned()).collect();
        let stack = stack_beside(&loaded, &LocalDisk, &names).map_err(|problems| failure(&problems))?;
        if earlier.is_none() {
            let own =
                deployed.iter().map(|view| &**view.spec()).filter(|it| stack_of(&it.labels) == Some(&stack.name) && !it.is_internal());
            loaded.check_deployed(&stack, &Vec::from_iter(own)).map_err(|problems| failure(&problems))?;
        }
        stack.notes.iter().filter(|_| !files.is_quiet).for_each(note);
        let services = loaded.project.services.iter();
        let public_variables = services.map(|(key, service)| (service_name(&stack.name, key), inline_variables(service))).collect();
        let (directory, inputs) = (loaded.directory.clone(), loaded.local_inputs(&earlier.unwrap_or_default()));
        Ok(Application { stack, keys, is_partial: false, public_variables, directory, inputs, source: Some(loaded) })
    }
}

/// The local file system without standard input, which has been read or belongs to a container.
struct WithoutStdin;

impl FileSystem for WithoutStdin {
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, String> {
        if path == "-" { Err("standard input cannot be used here; pass the path of a file".to_owned()) } else { LocalDisk.read(path) }
    }
}

/// Returns the names of a service's variables that none of its `env_file`s sets.
fn inline_variables(service: &Service) -> BTreeSet<String> {
    let mut names: BTreeSet<String> = service.environment.keys().cloned().collect();
    for file in &service.env_file {
        // A pipe, for example, cannot be read a second time.
        let path = std::path::Path::new(&file.path);
        if path.exists() && !path.is_file() {
            return BTreeSet::new();
        }
        let Ok(bytes) = LocalDisk.read(&file.path) else { return BTreeSet::new() };
        // Dropping the zero bytes is enough to find the names in a UTF-16 file.
        let text = String::from_utf8_lossy(&bytes.unwrap_or_default()).replace(['\0', '\u{feff}', '\u{fffd}'], "");
        for line in text.split(['\n', '\r']) {
            line.split(['=', ':']).next().unwrap_or_default().split_whitespace().for_each(|word| _ = names.remove(word));
        }
    }
    names
}

fn warn(problem: &Diagnostic) {
    print::status(&format!("warning: {problem}"));
}

/// Prints a note on a single line, because notes are informational and there can be many.
fn note(problem: &Diagnostic) {
    // A note with a hint reports a likely mistake.
    if problem.help.is_some() {
        return warn(problem);
    }
    let place = problem.place.as_ref().map(|place| format!(" ({}:{})", place.source.name, place.line)).unwrap_or_default();
    print::status(&format!("note: {}{place}", problem.what));
}

pub(crate) fn failure(problems: &Diagnostics) -> Failure {
    Failure::new("E0201", problems.to_string()).exit(cluster_client::Exit::Usage).note("Nothing was changed.")
}
