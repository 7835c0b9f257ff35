//! The variables that the cluster stores for a stack. The loader does not know the value of one that is secret.
//! It interpolates a placeholder, which only a node can replace, and only in what it passes to a process.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_types::FileMount;
use cluster_types::release::Preview;
use cluster_types::variable::{names_in, placeholder};

use crate::diagnostic::{Diagnostic, Diagnostics, SourceFile};
use crate::file_loader::FileLoader;
use crate::model::{Project, StringMap};
use crate::report::Report;
use crate::request::{LoadRequest, StoredVariables};
use crate::source_map::SourceMap;

/// The keys of a service in which a placeholder works.
const PROCESS_KEYS: [&str; 6] = ["environment", "command", "entrypoint", "healthcheck", "post_start", "pre_stop"];
/// The keys below which such a name is only a part of a user's own key.
const FREE_KEYS: [&str; 5] = ["labels", "build", "logging", "annotations", "deploy"];

/// The stored variables that apply to one project.
#[derive(Debug, Clone, Default)]
pub(crate) struct Stored {
    /// The stack under whose name they are stored.
    stack: String,
    variables: StoredVariables,
}

impl Stored {
    pub(crate) fn of(request: &LoadRequest, project: &str, is_preview: bool) -> Self {
        let stack = if is_preview { Preview::variables_of(project) } else { project.to_owned() };
        Self { variables: request.stored.get(&stack).cloned().unwrap_or_default(), stack }
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.variables.contains_key(name)
    }

    fn texts(&self) -> impl Iterator<Item = (String, String)> {
        self.variables.iter().map(|(name, value)| (name.clone(), value.clone().unwrap_or_else(|| placeholder(name))))
    }

    /// Lets the stored variables override the others, so that a deploy is the same from every machine.
    pub(crate) fn apply(&self, variables: &mut StringMap, request: &LoadRequest, report: &mut Report) {
        for (name, text) in self.texts() {
            if request.variables.get(&name).is_some_and(|own| *own != text) {
                let warning = Diagnostic::new(format!("the stored variable {name} is used instead of the one in your environment"));
                report.warning(warning.help(format!("to change it: cluster env set -p {} {name}=VALUE", self.stack)));
            }
            variables.insert(name, text);
        }
        report.secret_names = self.variables.iter().filter(|(_, value)| value.is_none()).map(|(name, _)| name.clone()).collect();
    }

    /// Gives all stored variables to the services that name the project's `.env` as an `env_file`. That file
    /// may then be missing, and a preview never reads it.
    pub(crate) fn replace_env_file(&self, project: &mut Project, path: &str, is_preview: bool, disk: &FileLoader<'_>) {
        let is_replaced = is_preview || !self.variables.is_empty() && !disk.exists(path);
        for service in project.services.values_mut().filter(|service| service.env_file.iter().any(|file| file.path == path)) {
            self.texts().for_each(|(name, text)| _ = service.environment.entry(name).or_insert(Some(text)));
            service.env_file.retain(|file| !is_replaced || file.path != path);
        }
    }

    /// Reports the secret variables that a build or a config takes by their names.
    pub(crate) fn check_uses(&self, project: &Project, places: &SourceMap, report: &mut Report) {
        let mut uses = Vec::from_iter(project.configs.iter().map(|(key, config)| (format!("configs.{key}"), config.content.as_str())));
        for (key, build) in project.services.iter().filter_map(|(key, service)| Some((key, service.build.as_ref()?))) {
            let secrets = build.secrets.iter().filter_map(|reference| project.secrets.get(&reference.source)?.content.as_deref());
            uses.extend(
                build.args.values().flatten().map(String::as_str).chain(secrets).map(|text| (format!("services.{key}.build"), text)),
            );
        }
        for (path, text) in uses {
            misuse(&report.secret_names, text, &path).into_iter().for_each(|problem| report.error(problem.at(places.get(&path).cloned())));
        }
    }

    /// Returns the mount of each secret variable whose placeholder is in a text.
    pub(crate) fn mounts(&self, text: &str) -> Vec<FileMount> {
        let names = BTreeSet::from_iter(names_in(text).filter(|name| self.variables.get(*name) == Some(&None)));
        names.into_iter().map(|name| FileMount::of_variable(&self.stack, name)).collect()
    }

    /// Returns the name of the secret that holds a variable, if that is stored and secret.
    pub(crate) fn secret_of(&self, name: &str) -> Option<String> {
        self.mounts(&placeholder(name)).pop().map(|mount| mount.name)
    }
}

/// Returns an error if the text at `path` has the placeholder of a secret variable, and no node would replace it there.
pub(crate) fn misuse(secret_names: &BTreeSet<String>, text: &str, path: &str) -> Option<Diagnostic> {
    let name = names_in(text).find(|name| secret_names.contains(*name))?;
    let mut keys = path.split('.').map(|key| key.split('[').next().unwrap_or_default());
    let is_allowed = match keys.next() {
        Some("services") => keys
            .skip(1)
            .find(|key| PROCESS_KEYS.contains(key) || FREE_KEYS.contains(key) || key.starts_with("x-"))
            .is_some_and(|key| PROCESS_KEYS.contains(&key)),
        // Environment files have no path, and anchors are checked where they are used.
        first => first.is_none_or(|key| key.is_empty() || key.starts_with("x-")),
    };
    let help = format!("if its value is no secret, store it as plain text: cluster env set --plain {name}=VALUE");
    (!is_allowed).then(|| {
        Diagnostic::new(format!("the stored variable {name} is secret, so it cannot be used in {path}")).help(help).with_path(path)
    })
}

/// Reads the variables of an environment file. Its values may refer to each other and to `environment`.
///
/// # Errors
/// The file is invalid, or refers to a variable that is not set.
pub fn read_env_file(name: &str, bytes: &[u8], environment: &StringMap) -> Result<StringMap, Diagnostics> {
    let (mut report, mut found) = (Report::default(), StringMap::new());
    let too_large = || format!("the file is larger than {} MiB", crate::MAX_FILE_BYTES >> 20);
    match if bytes.len() > crate::MAX_FILE_BYTES { Err(too_large()) } else { crate::encoding::decode_env(bytes) } {
        Ok(text) => {
            let source = Arc::new(SourceFile { name: name.to_owned(), text });
            crate::env_file::read(&source, &mut found, &|name| environment.get(name).cloned(), &mut report);
        }
        Err(reason) => report.error(Diagnostic::new(format!("cannot read {name}: {reason}"))),
    }
    // A stored value cannot be read again, so a damaged one would go unnoticed.
    std::mem::take(&mut report.warnings).into_iter().for_each(|warning| report.error(warning));
    if report.problems.is_empty() { Ok(found) } else { Err(report.into_errors()) }
}
