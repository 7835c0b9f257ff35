//! Loads the `env_file` and `label_file` entries of services.

use std::collections::BTreeSet;

use crate::diagnostic::Diagnostic;
use crate::env_file::{read, read_raw};
use crate::file_loader::{FileKind, FileLoader};
use crate::model::{EnvFile, Project, Service, StringMap};
use crate::report::Report;
use crate::source_map::SourceMap;

/// Notes the `env_file`s that do not exist. Some are optional, and stored variables can stand in for `.env`.
pub(crate) fn note_absent_files(project: &Project, disk: &FileLoader<'_>, report: &mut Report) {
    for (key, service) in &project.services {
        for file in service.env_file.iter().filter(|file| !disk.exists(&file.path)) {
            report.inputs.absent.entry(file.path.clone()).or_default().insert(key.clone());
        }
    }
}

/// Reads the files of all enabled services.
pub(crate) fn read_files(project: &mut Project, variables: &StringMap, disk: &FileLoader<'_>, places: &SourceMap, report: &mut Report) {
    for (name, service) in &mut project.services {
        let mut found: StringMap = service.environment.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))).collect();
        let files = service.env_file.clone();
        for (index, file) in files.iter().enumerate() {
            let known = BTreeSet::from_iter(found.keys().cloned());
            read_file(file, &mut found, service, variables, disk, report)
                .unwrap_or_else(|problem| report.error(locate(problem, places, &format!("services.{name}.env_file[{index}]"))));
            let added = found.keys().filter(|name| !known.contains(*name));
            report.inputs.env_files.entry(file.path.clone()).or_default().extend(added.cloned());
        }
        let mut environment: crate::model::Variables = found.into_iter().map(|(name, value)| (name, Some(value))).collect();
        environment.append(&mut service.environment);
        service.environment = environment;

        let mut labels = StringMap::new();
        for (index, file) in service.label_file.iter().enumerate() {
            match disk.open(file, FileKind::Env) {
                Ok(source) => read(&source, &mut labels, &|_| None, report),
                Err(problem) => report.error(locate(problem, places, &format!("services.{name}.label_file[{index}]"))),
            }
        }
        labels.append(&mut service.labels);
        service.labels = labels;
    }
}

fn locate(problem: Diagnostic, places: &SourceMap, path: &str) -> Diagnostic {
    problem.at(places.get(path).cloned()).with_path(path)
}

/// Adds a file's variables to `found`. Its values may refer to the project's variables and to the
/// service's environment.
fn read_file(
    file: &EnvFile,
    found: &mut StringMap,
    service: &Service,
    variables: &StringMap,
    disk: &FileLoader<'_>,
    report: &mut Report,
) -> Result<(), Diagnostic> {
    let own = |name: &str| variables.get(name).cloned().or_else(|| service.environment.get(name).cloned().flatten());
    let Some(source) = disk.find(&file.path, FileKind::Env)? else {
        let missing = Diagnostic::new(format!("file not found: {}", disk.display_name(&file.path)));
        return if file.required { Err(missing.help("set \"required: false\" to make it optional".to_owned())) } else { Ok(()) };
    };
    match file.format.as_str() {
        "" | ".env" => read(&source, found, &own, report),
        "raw" => read_raw(&source, found, &own, report),
        other => {
            return Err(
                Diagnostic::new(format!("unsupported env_file format \"{other}\"")).help("use `raw`, or omit the format".to_owned())
            );
        }
    }
    Ok(())
}
