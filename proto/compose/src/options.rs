//! Determines a project's files, directory, variables and profiles before any Compose file is read.

use crate::diagnostic::{Diagnostic, Location};
use crate::env_file;
use crate::file_loader::{FileKind, FileLoader};
use crate::inputs::Selection;
use crate::model::StringMap;
use crate::path::{PathBase, parent};
use crate::report::Report;
use crate::request::LoadRequest;

const DEFAULT_FILE_NAMES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDE_FILE_NAMES: [&str; 4] =
    ["compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml"];

/// The resolved options of a project.
pub(crate) struct ProjectOptions {
    /// The absolute paths of the Compose files.
    pub(crate) files: Vec<String>,
    /// The project directory, against which relative paths are resolved.
    pub(crate) base: PathBase,
    pub(crate) variables: StringMap,
    /// The variables without those of the environment files.
    pub(crate) shell: StringMap,
    pub(crate) profiles: Vec<String>,
}

impl ProjectOptions {
    /// Determines the options for a request. Environment files are read twice: before the Compose
    /// files are discovered, because a variable such as `COMPOSE_FILE` can select them, and
    /// afterwards, because there may be a `.env` file next to them.
    pub(crate) fn find(request: &LoadRequest, disk: &FileLoader<'_>, report: &mut Report) -> Self {
        let here = PathBase { directory: request.directory.clone(), home: request.home.clone() };
        let mut shell = request.variables.clone();
        shell.entry("PWD".to_owned()).or_insert_with(|| request.directory.clone());
        let mut setting =
            Self { files: Vec::new(), variables: shell.clone(), shell, profiles: request.profiles.clone(), base: here.clone() };
        setting.files = request.files.iter().map(|file| absolute_or_stdin(&here, file)).collect();
        setting.base.directory = setting.directory(request, &here);
        setting.read_variables(request, &here, disk, report);
        if setting.files.is_empty() {
            setting.find_files(&here, disk, report);
            setting.base.directory = setting.directory(request, &here);
            setting.read_variables(request, &here, disk, report);
        }
        if setting.profiles.is_empty() {
            let profiles = setting.variables.get("COMPOSE_PROFILES").map(String::as_str).unwrap_or_default();
            setting.profiles = profiles.split(',').map(|profile| profile.trim().to_owned()).collect();
        }
        setting
    }

    fn directory(&self, request: &LoadRequest, here: &PathBase) -> String {
        let first = || self.files.iter().find(|file| *file != "-").map(|file| parent(file));
        request
            .project_directory
            .as_ref()
            .map(|directory| here.absolute(directory))
            .or_else(first)
            .unwrap_or_else(|| here.directory.clone())
    }

    /// Reads the environment files. Variables that are already set take precedence.
    fn read_variables(&mut self, request: &LoadRequest, here: &PathBase, disk: &FileLoader<'_>, report: &mut Report) {
        let beside = self.base.absolute(".env");
        let is_off =
            self.variables.get("COMPOSE_DISABLE_ENV_FILE").is_some_and(|off| ["1", "t", "true"].contains(&off.to_lowercase().as_str()));
        let files = match request.env_files.as_slice() {
            [] if is_off || !disk.exists(&beside) => return,
            [] => vec![beside],
            files => files.iter().map(|file| here.absolute(file)).collect(),
        };
        self.variables = with_env_files(&self.variables, &files, None, disk, report);
    }

    fn find_files(&mut self, here: &PathBase, disk: &FileLoader<'_>, report: &mut Report) {
        let separator = self.variables.get("COMPOSE_PATH_SEPARATOR").filter(|text| !text.is_empty()).map_or(":", String::as_str);
        report.inputs.selection = Selection::Search;
        if let Some(files) = self.variables.get("COMPOSE_FILE") {
            report.inputs.selection = Selection::Variable;
            self.files = files.split(separator).map(|file| absolute_or_stdin(here, file)).collect();
            return;
        }
        let mut directory = self.base.directory.clone();
        while self.files.is_empty() {
            for names in [DEFAULT_FILE_NAMES, OVERRIDE_FILE_NAMES] {
                let found: Vec<String> =
                    names.iter().map(|name| here.with_dir(directory.clone()).absolute(name)).filter(|path| disk.exists(path)).collect();
                if let [first, _, ..] = found.as_slice() {
                    report.warning(Diagnostic::new(format!("found several Compose files: {}; using {first}", found.join(", "))));
                }
                let counts = names == DEFAULT_FILE_NAMES || !self.files.is_empty();
                self.files.extend(found.into_iter().next().filter(|_| counts));
            }
            if directory == "/" {
                break;
            }
            directory = parent(&directory);
        }
        if self.files.is_empty() {
            report.error(
                Diagnostic::new(format!("no Compose file found in {} or its parent directories", self.base.directory))
                    .help(format!("supported file names: {}", DEFAULT_FILE_NAMES.join(", "))),
            );
        }
    }
}

/// Returns `variables` plus those from `files` that are not already set.
pub(crate) fn with_env_files(
    variables: &StringMap,
    files: &[String],
    asked: Option<&Location>,
    disk: &FileLoader<'_>,
    report: &mut Report,
) -> StringMap {
    let mut found = StringMap::new();
    for file in files {
        let known = found.clone();
        match disk.open(file, FileKind::Env) {
            Ok(source) => env_file::read(&source, &mut found, &|name| variables.get(name).cloned(), report),
            Err(problem) => report.error(problem.at(asked.cloned())),
        }
        let added = found.keys().filter(|name| !known.contains_key(*name) && !variables.contains_key(*name));
        report.inputs.interpolated.entry(file.clone()).or_default().extend(added.cloned());
    }
    found.extend(variables.clone());
    found
}

fn absolute_or_stdin(here: &PathBase, file: &str) -> String {
    if file == "-" { file.to_owned() } else { here.absolute(file) }
}
