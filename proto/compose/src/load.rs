//! The entry point of the loader, which runs the passes in order.

use crate::assembly::{Assembly, Scope};
use crate::check::check;
use crate::complete::complete;
use crate::disk::Disk;
use crate::environment::read_files;
use crate::model::Project;
use crate::node::Node;
use crate::places::Places;
use crate::problem::{Place, Problem, Problems};
use crate::report::Report;
use crate::request::{Folder, Request};
use crate::select::{prune, restrict, select};
use crate::setting::Setting;

/// A project, with its warnings and source information.
#[derive(Debug, Clone)]
pub struct Loaded {
    /// The merged project.
    pub project: Project,
    /// The warnings.
    pub warnings: Vec<Problem>,
    /// The project directory, against which relative paths are resolved.
    pub folder: String,
    /// The files that were requested or discovered, excluding those that they include.
    pub files: Vec<String>,
    places: Places,
}

impl Loaded {
    /// Returns the source location of a path such as `services.web.ports[0]`, or of its nearest
    /// ancestor that has one.
    #[must_use]
    pub fn place(&self, path: &str) -> Option<&Place> {
        self.places.get(path)
    }

    /// Creates a diagnostic at the source location of `path`, for errors found after loading.
    #[must_use]
    pub fn problem(&self, path: &str, what: impl Into<String>) -> Problem {
        Problem::new(what).at(self.place(path).cloned()).of(path)
    }
}

/// Loads a project as `docker compose config` does.
///
/// # Errors
///
/// Returns all the errors that can be found in one run.
pub fn load(request: &Request, folder: &dyn Folder) -> Result<Loaded, Problems> {
    let mut report = Report::default();
    let loaded = project(request, &Disk { files: folder, folder: request.folder.clone() }, &mut report);
    match loaded {
        Some(loaded) if report.problems.is_empty() => Ok(Loaded { warnings: Problems::sorted(report.warnings).0, ..loaded }),
        _ => Err(report.into_problems()),
    }
}

fn project(request: &Request, disk: &Disk<'_>, report: &mut Report) -> Option<Loaded> {
    let setting = Setting::find(request, disk, report);
    let mut assembly = Assembly::new(disk, report);
    let name = assembly.name(request.name.as_deref(), &setting)?;
    let mut variables = setting.variables;
    variables.insert("COMPOSE_PROJECT_NAME".to_owned(), name.clone());

    let scope = Scope { base: setting.base, variables, asked: None, chain: Vec::new() };
    let Some(model) = assembly.model(&setting.files, &scope) else {
        if report.problems.is_empty() {
            report.problem(Problem::new("the Compose file is empty"));
        }
        return None;
    };
    let mut places = Places::of(&model);
    let mut project = typed(&model, report)?;
    project.name = name;
    complete(&mut project, &scope.variables, &mut places);
    select(&mut project, setting.profiles, &request.services, report);
    check(&project, &places, report);
    restrict(&mut project, &request.services);
    read_files(&mut project, &scope.variables, disk, &places, report);
    prune(&mut project);
    Some(Loaded { project, warnings: Vec::new(), folder: scope.base.folder, files: setting.files, places })
}

/// Deserializes the tree into the typed model. The schema guarantees that this succeeds, unless an
/// invalid value was dropped.
fn typed(model: &Node, report: &mut Report) -> Option<Project> {
    let project = serde_json::from_value(model.to_json());
    if let (Err(fault), true) = (&project, report.problems.is_empty()) {
        report.problem(Problem::new(format!("a value does not match the model: {fault}")));
    }
    project.ok()
}
