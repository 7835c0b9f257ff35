//! Combines the files of a project into one tree. Each file is read, its `extends` and `include`
//! entries are resolved, and it is merged over the earlier files.

mod extends;
mod include;
mod name;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::diagnostic::{Diagnostic, Location};
use crate::file_loader::{FileKind, FileLoader};
use crate::limits::{MAX_FILES, MAX_PROJECT_SIZE, Size};
use crate::merge::merge;
use crate::model::StringMap;
use crate::node::{Map, Node, Value};
use crate::path::PathBase;
use crate::read::Reader;
use crate::report::Report;
use crate::schema::{PROJECT, Schema};
use crate::yaml;

/// The schema of a whole file.
pub(crate) const FILE_SCHEMA: Schema = Schema::Object(&PROJECT);

/// Reads and combines the files of one project.
pub(crate) struct Resolver<'a> {
    pub(crate) disk: &'a FileLoader<'a>,
    pub(crate) report: &'a mut Report,
    /// The project's `.env` file, if an included project must not read it because this is a preview.
    pub(crate) withheld_env_file: Option<String>,
    /// The parsed documents of each file read so far.
    documents: BTreeMap<String, Arc<Vec<Node>>>,
    /// The number of files opened so far. A file counts again each time it is opened.
    files: usize,
    /// The total size of `documents`. It includes services that nothing extends.
    parsed: Size,
}

/// The context for loading a set of files: the project's own, or those of an `include`.
#[derive(Clone)]
pub(crate) struct Scope {
    pub(crate) base: PathBase,
    pub(crate) variables: Arc<StringMap>,
    /// The location of the reference to these files in another file, for error messages. `None` for
    /// the project's own files.
    pub(crate) asked: Option<Location>,
    /// The chain of files that included these, for cycle detection.
    pub(crate) chain: Vec<String>,
}

impl<'a> Resolver<'a> {
    pub(crate) fn new(disk: &'a FileLoader<'a>, report: &'a mut Report) -> Self {
        Self { disk, report, withheld_env_file: None, documents: BTreeMap::new(), files: 0, parsed: Size::default() }
    }

    /// Loads `files` into one tree. Later files override earlier ones.
    pub(crate) fn load_merged(&mut self, files: &[String], scope: &Scope) -> Option<Node> {
        let mut model: Option<Node> = None;
        for file in files {
            let documents = self.open(file, scope.asked.as_ref())?;
            for document in documents.iter().filter(|document| document.value != Value::Null) {
                let read = self.document(document.clone(), file, scope);
                model = Some(match model {
                    Some(earlier) => merge(earlier, read, &FILE_SCHEMA),
                    None => read,
                });
            }
        }
        let mut model = model?;
        self.reader(scope).finalize(&mut model, &FILE_SCHEMA, "");
        resolve_environment(&mut model, &scope.variables, self.report);
        Some(model)
    }

    /// Returns the documents of a file, parsing it only once.
    pub(crate) fn open(&mut self, path: &str, asked: Option<&Location>) -> Option<Arc<Vec<Node>>> {
        if self.report.is_too_large() || self.parsed.excess(MAX_PROJECT_SIZE).is_some() {
            return None;
        }
        self.files += 1;
        if self.files > MAX_FILES {
            self.report.error(Diagnostic::new(format!("the project has more than {MAX_FILES} files")));
            return None;
        }
        if let Some(known) = self.documents.get(path) {
            return Some(known.clone());
        }
        let source = self.disk.open(path, FileKind::Yaml).map_err(|problem| self.report.error(problem.at(asked.cloned()))).ok()?;
        let documents = Arc::new(yaml::documents(&source, self.report)?);
        self.parsed = self.parsed + documents.iter().map(Node::size).sum::<Size>();
        if let Some(limit) = self.parsed.excess(MAX_PROJECT_SIZE) {
            self.report.error(Diagnostic::new(format!("the project's files expand to more than {limit}")).at(asked.cloned()));
            return None;
        }
        self.documents.insert(path.to_owned(), documents.clone());
        Some(documents)
    }

    fn document(&mut self, document: Node, file: &str, scope: &Scope) -> Node {
        if !self.report.charge(document.size(), &document) {
            return document.with(Value::Invalid);
        }
        let mut read = self.reader(scope).read(document, &FILE_SCHEMA, "");
        if let Value::Map(map) = &mut read.value {
            if let Some(version) = map.remove("version") {
                self.report.warning(Diagnostic::new("\"version\" is obsolete and is ignored").at(version.key));
            }
            self.extend(map, file, scope);
            self.include(map, file, scope);
        }
        read
    }

    fn reader<'s>(&'s mut self, scope: &'s Scope) -> Reader<'s> {
        Reader { report: self.report, variables: &scope.variables, base: scope.base.clone() }
    }
}

/// Fills in environment variables that have no value, and the content of secrets and configs that
/// come from a variable.
fn resolve_environment(model: &mut Node, variables: &StringMap, report: &mut Report) {
    let mut lookup = |name: &str, node: &Node| {
        report.inputs.unset.extend((!variables.contains_key(name)).then(|| name.to_owned()));
        variables.get(name).filter(|value| report.charge(Size::text(value.len()), node))
    };
    for service in model.entry("services").into_iter().flat_map(Map::values_mut) {
        for (name, variable) in service.entry("environment").into_iter().flatten().filter(|(_, variable)| variable.value == Value::Null) {
            variable.value = lookup(name, variable).map_or(Value::Null, |value| Value::Text(value.clone()));
        }
        // Build arguments are filled in with the defaults, but their size must be counted first.
        let arguments = service.get("build").and_then(|build| build.get("args")?.map());
        for (name, argument) in arguments.into_iter().flatten().filter(|(_, argument)| argument.value == Value::Null) {
            lookup(name, argument);
        }
    }
    for key in ["secrets", "configs"] {
        for object in model.entry(key).into_iter().flat_map(Map::values_mut) {
            let text = object.get("environment").and_then(Node::text).and_then(|name| lookup(name, object));
            let Some(content) = text.map(|text| object.child(Value::Text(text.clone()))) else { continue };
            object.map_mut().into_iter().for_each(|map| drop(map.insert("content".to_owned(), content.clone())));
        }
    }
}
