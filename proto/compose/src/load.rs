//! The way from files to a project, pass by pass.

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

/// A project, and what is known of the way to it.
#[derive(Debug, Clone)]
pub struct Loaded {
    /// All files together.
    pub project: Project,
    /// What the author should know, although nothing is wrong.
    pub warnings: Vec<Problem>,
    /// The project's folder, where its relative paths begin.
    pub folder: String,
    /// The files that were asked for or found, without those that they include.
    pub files: Vec<String>,
    places: Places,
}

impl Loaded {
    /// Where a part of the project is written, such as `services.web.ports[0]`, or else what is around it.
    #[must_use]
    pub fn place(&self, path: &str) -> Option<&Place> {
        self.places.get(path)
    }

    /// A problem with a part of the project that a later step has, with its place.
    #[must_use]
    pub fn problem(&self, path: &str, what: impl Into<String>) -> Problem {
        Problem::new(what).at(self.place(path).cloned()).of(path)
    }
}

/// Loads a project as `docker compose config` does.
///
/// # Errors
///
/// All that is wrong with the files, as far as one look at them finds it.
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

/// The typed model of a tree that was read. The tables let nothing through that does not fit, unless something was left out.
fn typed(model: &Node, report: &mut Report) -> Option<Project> {
    let project = serde_json::from_value(model.to_json());
    if let (Err(fault), true) = (&project, report.problems.is_empty()) {
        report.problem(Problem::new(format!("a value does not fit: {fault}")));
    }
    project.ok()
}
