//! Consistency checks of a project: undefined references, mutually exclusive keys, and conflicting
//! values.

mod cycle;
mod service;

use crate::diagnostic::Diagnostic;
use crate::model::{Project, StringMap};
use crate::report::Report;
use crate::source_map::SourceMap;

/// Checks the enabled services and the top-level resources.
pub(crate) fn check(project: &Project, places: &SourceMap, report: &mut Report) {
    let mut checker = Checker { project, places, report };
    for (name, service) in &project.services {
        if !checker.report.is_full() {
            checker.service(name, service);
        }
    }
    checker.container_names();
    checker.top_level_resources();
    checker.cycles();
}

struct Checker<'a> {
    project: &'a Project,
    places: &'a SourceMap,
    report: &'a mut Report,
}

impl Checker<'_> {
    fn error(&mut self, path: &str, what: String, help: impl Into<Option<String>>) {
        self.report.error(Diagnostic::new(what).at(self.places.get(path).cloned()).help(help).with_path(path));
    }

    fn container_names(&mut self) {
        let mut known = StringMap::new();
        for (name, service) in self.project.services.iter().filter(|(_, service)| !service.container_name.is_empty()) {
            if let Some(other) = known.insert(service.container_name.clone(), name.clone()) {
                let path = format!("services.{name}.container_name");
                self.error(&path, format!("the container name \"{}\" is already used by services.{other}", service.container_name), None);
            }
        }
    }

    /// Checks that secrets and configs have exactly one source, and that external volumes have no
    /// options.
    fn top_level_resources(&mut self) {
        for (name, secret) in &self.project.secrets {
            let sources = [("file", !secret.file.is_empty()), ("environment", !secret.environment.is_empty())];
            self.source(&format!("secrets.{name}"), &sources, secret.external || !secret.driver.is_empty());
        }
        for (name, config) in &self.project.configs {
            let content = !config.content.is_empty() && config.environment.is_empty();
            let sources = [("file", !config.file.is_empty()), ("environment", !config.environment.is_empty()), ("content", content)];
            self.source(&format!("configs.{name}"), &sources, config.external);
        }
        for (name, volume) in self.project.volumes.iter().filter(|(_, volume)| volume.external) {
            let path = format!("volumes.{name}");
            for (key, used) in [
                ("driver", !volume.driver.is_empty()),
                ("driver_opts", !volume.driver_opts.is_empty()),
                ("labels", !volume.labels.is_empty()),
            ] {
                if used {
                    self.error(&format!("{path}.{key}"), format!("{path} is external, so it cannot set \"{key}\""), None);
                }
            }
        }
    }

    fn source(&mut self, path: &str, sources: &[(&str, bool)], elsewhere: bool) {
        let all = sources.iter().map(|(key, _)| *key).collect::<Vec<_>>().join(", ");
        match sources.iter().filter(|(_, used)| *used).count() {
            0 if !elsewhere && !self.report.has_error_under(path) => {
                self.error(path, format!("{path} has no source"), format!("set one of {all}, or external: true"))
            }
            0 | 1 => {}
            _ => self.error(path, format!("{path} has more than one source"), format!("set only one of {all}")),
        }
    }
}
