//! Resolves `include`: imports the services, networks and other resources of other projects. Each
//! is loaded with its own directory and variables.

use std::sync::Arc;

use super::{Resolver, Scope};
use crate::diagnostic::Diagnostic;
use crate::limits::{MAX_INCLUDE_DEPTH, Size};
use crate::node::{Map, Node, Value};
use crate::options::with_env_files;
use crate::path::parent;

/// The sections imported from an included project. Its name and its `x-` keys are not imported.
const SECTIONS: [&str; 6] = ["services", "networks", "volumes", "secrets", "configs", "models"];
/// The approximate memory that a variable needs in addition to its name and value.
const BYTES_PER_VARIABLE: usize = 64;

impl Resolver<'_> {
    /// Adds the resources of the projects that a file includes.
    pub(super) fn include(&mut self, file: &mut Map, path: &str, scope: &Scope) {
        let Some(includes) = file.remove("include") else { return };
        for include in includes.list() {
            if self.report.is_full() {
                return;
            }
            let texts = |key: &str| -> Vec<String> {
                include.get(key).map(Node::list).unwrap_or_default().iter().filter_map(Node::text).map(ToOwned::to_owned).collect()
            };
            let files = texts("path");
            let chain: Vec<String> = scope.chain.iter().cloned().chain([path.to_owned()]).collect();
            if chain.len() > MAX_INCLUDE_DEPTH || files.iter().any(|file| chain.contains(file)) {
                self.report.error(
                    Diagnostic::new("include cycle detected, or includes are nested too deeply")
                        .at(include.location())
                        .with_path("include"),
                );
                continue;
            }
            let Some(first) = files.first() else { continue };
            let directory = include.get("project_directory").and_then(Node::text).map_or_else(|| parent(first), ToOwned::to_owned);
            let beside = Some(scope.base.with_dir(directory.clone()).absolute(".env")).filter(|file| self.disk.exists(file));
            let mut env_files = if include.get("env_file").is_some() { texts("env_file") } else { beside.into_iter().collect() };
            env_files.retain(|file| Some(file) != self.withheld_env_file.as_ref());
            let asked = Some(include.location());
            let variables = if env_files.is_empty() {
                scope.variables.clone()
            } else {
                let copied = scope.variables.iter().map(|(name, value)| Size::text(name.len() + value.len() + BYTES_PER_VARIABLE));
                if !self.report.charge(copied.sum(), include) {
                    return;
                }
                Arc::new(with_env_files(&scope.variables, &env_files, asked.as_ref(), self.disk, self.report))
            };
            let inner = Scope { base: scope.base.with_dir(directory), variables, asked, chain };
            if let Some(mut included) = self.load_merged(&files, &inner) {
                SECTIONS.iter().for_each(|section| self.import(file, &mut included, section));
            }
        }
    }

    fn import(&mut self, file: &mut Map, included: &mut Node, section: &str) {
        let Some(from) = included.map_mut().and_then(|map| map.remove(section)) else { return };
        let to = file.entry(section.to_owned()).or_insert_with(|| from.child(Value::Map(Map::new())));
        let (Value::Map(from), Some(to)) = (from.value, to.map_mut()) else { return };
        for (name, node) in from {
            let Some(own) = to.get(&name).filter(|own| **own != node) else {
                to.insert(name, node);
                continue;
            };
            let place = node.location();
            let what = format!("{section}.{name} conflicts with a different definition in an included file");
            let help = format!("the other definition is at {}:{}; use an override file to change it", place.source.name, place.line);
            self.report.error(Diagnostic::new(what).at(own.location()).help(help).with_path(&format!("{section}.{name}")));
        }
    }
}
