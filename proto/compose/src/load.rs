//! The entry point of the loader, which runs the passes in order.

use std::sync::Arc;

use crate::check::check;
use crate::defaults::apply_defaults;
use crate::diagnostic::{Diagnostic, Diagnostics, Location};
use crate::environment::{note_absent_files, read_files};
use crate::file_loader::FileLoader;
use crate::inputs::Inputs;
use crate::model::Project;
use crate::node::Node;
use crate::options::ProjectOptions;
use crate::report::Report;
use crate::request::{FileSystem, LoadRequest};
use crate::resolve::{Resolver, Scope};
use crate::select::{prune, restrict, select, unused};
use crate::source_map::SourceMap;
use crate::stored::Stored;

/// A project, with its warnings and source information.
#[derive(Debug, Clone)]
pub struct LoadedProject {
    /// The merged project.
    pub project: Project,
    /// The warnings.
    pub warnings: Vec<Diagnostic>,
    /// The project directory, against which relative paths are resolved.
    pub directory: String,
    /// The files that were requested or discovered, excluding those that they include.
    pub files: Vec<String>,
    /// If the project was loaded as a preview, its own name.
    pub preview_of: Option<String>,
    /// The values in `.env`, or in the files that replace it.
    pub env_file_values: Vec<String>,
    /// The stored variables that apply to the project.
    pub(crate) stored: Stored,
    /// The kinds and keys of the resources that no service of any profile uses.
    pub(crate) unused: Vec<(&'static str, String)>,
    /// What the project has taken from environment files.
    pub(crate) inputs: Inputs,
    places: SourceMap,
}

impl LoadedProject {
    /// Returns the source location of a path such as `services.web.ports[0]`, or of its nearest
    /// ancestor that has one.
    #[must_use]
    pub fn location(&self, path: &str) -> Option<&Location> {
        self.places.get(path)
    }

    /// Returns whether the files have exactly this path.
    pub(crate) fn has_key(&self, path: &str) -> bool {
        self.places.contains(path)
    }

    /// Creates a diagnostic at the source location of `path`, for errors found after loading.
    #[must_use]
    pub fn diagnostic(&self, path: &str, what: impl Into<String>) -> Diagnostic {
        Diagnostic::new(what).at(self.location(path).cloned()).with_path(path)
    }
}

/// Loads a project as `docker compose config` does.
///
/// # Errors
///
/// Returns all the errors that can be found in one run.
pub fn load(request: &LoadRequest, directory: &dyn FileSystem) -> Result<LoadedProject, Diagnostics> {
    let mut report = Report::default();
    let loaded = run_passes(request, &FileLoader::new(directory, request.directory.clone()), &mut report);
    match loaded {
        Some(loaded) if report.problems.is_empty() => Ok(LoadedProject { warnings: Diagnostics::sorted(report.warnings).0, ..loaded }),
        _ => Err(report.into_errors()),
    }
}

/// Returns the name of a project and the keys of its services, even if variables that it needs are not set.
///
/// # Errors
///
/// Returns the errors that leave the name or the services unknown.
pub fn outline(request: &LoadRequest, directory: &dyn FileSystem) -> Result<(String, Vec<String>), Diagnostics> {
    let (disk, mut report) = (FileLoader::new(directory, request.directory.clone()), Report::default());
    let setting = ProjectOptions::find(request, &disk, &mut report);
    let mut assembly = Resolver::new(&disk, &mut report);
    let name = assembly.name(request.name.as_deref(), &setting).filter(|_| assembly.report.problems.is_empty());
    let scope = Scope { base: setting.base, variables: Arc::new(setting.variables), asked: None, chain: Vec::new() };
    let model = name.as_ref().and_then(|_| assembly.load_merged(&setting.files, &scope));
    let keys = model.as_ref().and_then(|model| model.get("services")?.map()).map(|services| services.keys().cloned().collect());
    match name.zip(keys) {
        Some(outline) => Ok(outline),
        None => load(request, directory).map(|loaded| (loaded.project.name, Vec::new())),
    }
}

fn run_passes(request: &LoadRequest, disk: &FileLoader<'_>, report: &mut Report) -> Option<LoadedProject> {
    let setting = ProjectOptions::find(request, disk, report);
    let mut assembly = Resolver::new(disk, report);
    let (name, preview) = request.project_and_preview(assembly.name(request.name.as_deref(), &setting)?);
    let preview_of = preview.as_ref().map(|_| name.clone());
    let (stored, name) = (Stored::of(request, &name, preview.is_some()), preview.unwrap_or(name));
    assembly.withheld_env_file = preview_of.as_ref().map(|_| setting.base.absolute(".env"));
    let env_file_values =
        setting.variables.iter().filter(|(name, _)| !setting.shell.contains_key(*name)).map(|(_, it)| it.clone()).collect();
    // The `.env` file may have selected the files and the name, but its values are not for previews.
    let mut variables = if preview_of.is_some() && request.env_files.is_empty() { setting.shell } else { setting.variables };
    if preview_of.is_some() && request.env_files.is_empty() {
        assembly.report.inputs.interpolated.clear();
    }
    stored.apply(&mut variables, request, assembly.report);
    variables.insert("COMPOSE_PROJECT_NAME".to_owned(), name.clone());

    let scope = Scope { base: setting.base, variables: Arc::new(variables), asked: None, chain: Vec::new() };
    let Some(model) = assembly.load_merged(&setting.files, &scope) else {
        if report.problems.is_empty() {
            report.error(Diagnostic::new("the Compose file is empty"));
        }
        return None;
    };
    if report.is_too_large() {
        return None;
    }
    let mut places = SourceMap::of(&model);
    let mut project = to_typed_model(&model, report)?;
    project.name = name;
    preview_of.iter().for_each(|original| crate::preview::isolate(&mut project, original));
    apply_defaults(&mut project, &scope.variables, &mut places);
    let unused = unused(&project);
    select(&mut project, setting.profiles, &request.services, report);
    check(&project, &places, report);
    restrict(&mut project, &request.services);
    note_absent_files(&project, disk, report);
    stored.replace_env_file(&mut project, &scope.base.absolute(".env"), preview_of.is_some(), disk);
    read_files(&mut project, &scope.variables, disk, &places, report);
    stored.check_uses(&project, &places, report);
    prune(&mut project);
    Some(LoadedProject {
        project,
        warnings: Vec::new(),
        directory: scope.base.directory,
        files: setting.files,
        preview_of,
        env_file_values,
        stored,
        unused,
        inputs: std::mem::take(&mut report.inputs),
        places,
    })
}

/// Deserializes the tree into the typed model. The schema guarantees that this succeeds, unless an
/// invalid value was dropped.
fn to_typed_model(model: &Node, report: &mut Report) -> Option<Project> {
    let project = serde_json::from_value(model.to_json());
    if let (Err(fault), true) = (&project, report.problems.is_empty()) {
        report.error(Diagnostic::new(format!("a value does not match the model: {fault}")));
    }
    project.ok()
}
