//! Tracks what a project takes from environment files. A later deploy from a machine that lacks one of those files
//! can then be refused, instead of removing the variables and services that came from it.

use std::collections::{BTreeMap, BTreeSet};

use cluster_types::release::LocalInputs;
use cluster_types::{Mount, MountKind, ServiceSpec};

use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::load::LoadedProject;
use crate::path::relative;
use crate::stack::{Stack, service_name};

const SELECTION_ADVICE: &str = "put the line for COMPOSE_FILE back into .env, or name the files that you mean with -f";

/// The variables of each file, by its absolute path.
type NamesByFile = BTreeMap<String, BTreeSet<String>>;

/// What the passes have found in environment files, and what they have missed.
#[derive(Debug, Clone, Default)]
pub(crate) struct Inputs {
    /// How the Compose files were chosen.
    pub(crate) selection: Selection,
    /// The files that were read for interpolation, with the variables that the shell did not override.
    pub(crate) interpolated: NamesByFile,
    /// The `env_file`s that were read, with the variables that services got from them.
    pub(crate) env_files: NamesByFile,
    /// The `env_file`s that do not exist, each with the keys of the services that name it.
    pub(crate) absent: NamesByFile,
    /// The variables that the Compose files refer to, and that are not set.
    pub(crate) unset: BTreeSet<String>,
    /// Those variables by the interpolated texts that lack their values.
    pub(crate) unset_in_text: BTreeMap<String, BTreeSet<String>>,
}

impl Inputs {
    /// Records the variables that were not set when interpolation produced `text`.
    pub(crate) fn note_unset(&mut self, names: BTreeSet<String>, text: &str) {
        if !names.is_empty() {
            self.unset.extend(names.iter().cloned());
            self.unset_in_text.entry(text.to_owned()).or_default().extend(names);
        }
    }
}

/// The ways to choose the Compose files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Selection {
    /// The user has named them with `-f`.
    #[default]
    Flags,
    /// `COMPOSE_FILE` lists them.
    Variable,
    /// They have the default names.
    Search,
}

impl LoadedProject {
    /// Returns what a release of this project takes from environment files. What the `earlier` release took from a
    /// file still counts if this one has it from the flags or the shell, because the next deploy may lack those too.
    #[must_use]
    pub fn local_inputs(&self, earlier: &LocalInputs) -> LocalInputs {
        let mut compose_files = self.relative_files();
        compose_files.retain(|file| self.inputs.selection == Selection::Variable || earlier.compose_files.contains(file));
        LocalInputs {
            compose_files,
            interpolated: self.with_unread(&self.inputs.interpolated, &earlier.interpolated),
            env_files: self.with_unread(&self.inputs.env_files, &earlier.env_files),
        }
    }

    /// Returns the variables of the files that were read, and those of `earlier` files that nothing has replaced.
    fn with_unread(&self, read: &NamesByFile, earlier: &NamesByFile) -> NamesByFile {
        let mut all = self.needed(read);
        let is_replaced = |name: &String| self.stored.has(name) || read.values().any(|names| names.contains(name));
        for (file, names) in earlier {
            let is_read = read.keys().any(|path| relative(&self.directory, path) == *file);
            let names = BTreeSet::from_iter(names.iter().filter(|name| !is_replaced(name)).cloned());
            if !is_read && !names.is_empty() {
                all.insert(file.clone(), names);
            }
        }
        all
    }

    /// Leaves out the variables that the cluster stores, and the settings of the command itself.
    fn needed(&self, files: &NamesByFile) -> NamesByFile {
        let mut needed = NamesByFile::new();
        for (path, names) in files {
            for name in names.iter().filter(|name| !self.stored.has(name) && !name.starts_with("COMPOSE_")) {
                needed.entry(relative(&self.directory, path)).or_default().insert(name.clone());
            }
        }
        needed
    }

    fn relative_files(&self) -> BTreeSet<String> {
        self.files.iter().filter(|path| *path != "-").map(|path| relative(&self.directory, path)).collect()
    }

    /// Like [`Self::check_inputs`], for a release that has no record of its inputs. Unless the user has named the
    /// files, `stack` must then take nothing away from the `deployed` services.
    ///
    /// # Errors
    /// Names the variables, services, ports and mounts that a missing file may have supplied.
    pub fn check_deployed(&self, stack: &Stack, deployed: &[&ServiceSpec]) -> Result<(), Diagnostics> {
        self.check_inputs(&self.assumed_inputs(deployed))?;
        let is_inactive = |spec: &ServiceSpec| self.project.disabled.keys().any(|key| service_name(&stack.name, key) == spec.name);
        // The managers adapt the settings of a preview, and a user who has `.env` changes them on purpose.
        let compares_settings = stack.preview_of.is_none() && !self.has_read(".env");
        let mut lost = Vec::new();
        for old in deployed.iter().filter(|old| !is_inactive(old)) {
            match stack.services.iter().find(|new| new.spec.name == old.name) {
                None => lost.push(old.name.clone()),
                Some(new) if compares_settings => {
                    lost.extend(settings(old).difference(&settings(&new.spec)).map(|setting| format!("{setting} of {}", old.name)));
                }
                Some(_) => {}
            }
        }
        if self.inputs.selection != Selection::Search || lost.is_empty() {
            return Ok(());
        }
        let what =
            format!("COMPOSE_FILE is not set, and may have named a file without which {} would lose {}", stack.name, lost.join(", "));
        Err(Diagnostics(vec![Diagnostic::new(what).help(SELECTION_ADVICE.to_owned())]))
    }

    /// Returns the deployed variables that the files which are missing now may have supplied.
    fn assumed_inputs(&self, deployed: &[&ServiceSpec]) -> LocalInputs {
        let variables = |key: &str| {
            let name = service_name(&self.project.name, key);
            let environment = deployed.iter().filter(move |spec| spec.name == name).flat_map(|spec| &spec.task.container.env);
            environment.filter_map(|entry| entry.split_once('=')).filter(|(name, _)| !name.starts_with("COMPOSE_"))
        };
        let mut assumed = LocalInputs::default();
        for (path, keys) in &self.inputs.absent {
            let names = keys.iter().flat_map(|key| variables(key)).map(|(name, _)| name.to_owned());
            assumed.env_files.insert(relative(&self.directory, path), names.collect());
        }
        let unset_in = |text: &String| self.inputs.unset_in_text.get(text);
        let missed = assumed.interpolated.entry(".env".to_owned()).or_default();
        for (key, service) in &self.project.services {
            for (name, before) in variables(key) {
                match service.environment.get(name).and_then(Option::as_deref) {
                    Some(now) if now == before => {}
                    Some(now) => missed.extend([now.to_owned(), format!("{name}={now}")].iter().filter_map(unset_in).flatten().cloned()),
                    None => missed.extend(self.inputs.unset.get(name).cloned()),
                }
            }
        }
        assumed
    }

    /// Checks that nothing that the running release took from an environment file is missing because that file is.
    ///
    /// # Errors
    /// Names the variables and the Compose files that a deploy would drop.
    pub fn check_inputs(&self, earlier: &LocalInputs) -> Result<(), Diagnostics> {
        let mut problems = Vec::from_iter(self.lost_files(earlier));
        problems.extend(earlier.interpolated.iter().filter_map(|(file, names)| self.lost_in_interpolation(file, names)));
        problems.extend(earlier.env_files.iter().filter_map(|(file, names)| self.lost_in_services(file, names)));
        if problems.is_empty() { Ok(()) } else { Err(Diagnostics(problems)) }
    }

    fn lost_files(&self, earlier: &LocalInputs) -> Option<Diagnostic> {
        let loaded = self.relative_files();
        let lost = Vec::from_iter(earlier.compose_files.difference(&loaded).map(String::as_str));
        if self.inputs.selection != Selection::Search || lost.is_empty() {
            return None;
        }
        let what = format!("COMPOSE_FILE is not set, so {} would lose the services and settings of {}", self.project.name, lost.join(", "));
        Some(Diagnostic::new(what).help(SELECTION_ADVICE.to_owned()))
    }

    /// Returns whether a file has supplied variables for interpolation.
    fn has_read(&self, file: &str) -> bool {
        self.inputs.interpolated.keys().any(|path| relative(&self.directory, path) == file)
    }

    fn lost_in_interpolation(&self, file: &str, names: &BTreeSet<String>) -> Option<Diagnostic> {
        let lost = Vec::from_iter(names.intersection(&self.inputs.unset).map(String::as_str));
        if self.has_read(file) || lost.is_empty() {
            return None;
        }
        let what = format!("{file} is missing or not selected, so {} would lose the values of {}", self.project.name, lost.join(", "));
        let selection = if file == ".env" { String::new() } else { format!("if you have the file, add --env-file {file}; otherwise ") };
        Some(Diagnostic::new(what).help(format!("{selection}{}; to deploy without them, use an empty {file}", self.advice(file))))
    }

    fn lost_in_services(&self, file: &str, names: &BTreeSet<String>) -> Option<Diagnostic> {
        let (_, keys) = self.inputs.absent.iter().find(|(path, _)| relative(&self.directory, path) == file)?;
        keys.iter().find_map(|key| {
            let environment = &self.project.services.get(key)?.environment;
            let lost = Vec::from_iter(names.iter().filter(|name| !environment.contains_key(*name)).map(String::as_str));
            let what = format!("file not found: {file}; the service {key} would lose the variables {}", lost.join(", "));
            let help = format!("{}; to deploy without them, create an empty {file}", self.advice(file));
            (!lost.is_empty()).then(|| self.diagnostic(&format!("services.{key}.env_file"), what).help(help))
        })
    }

    fn advice(&self, file: &str) -> String {
        format!("provide {file}, or store its variables from a machine that has it: cluster env import -p {} {file}", self.project.name)
    }
}

/// Describes a service's variables, ports and mounts of data, without those that the managers add.
fn settings(spec: &ServiceSpec) -> BTreeSet<String> {
    let container = &spec.task.container;
    let has_data = |mount: &&Mount| match &mount.kind {
        MountKind::Volume(volume) => !volume.name.is_empty() && !volume.is_anonymous() && container.upload(&mount.target).is_none(),
        MountKind::Bind { .. } => true,
        MountKind::Tmpfs { .. } => false,
    };
    let names = container.env.iter().filter_map(|entry| entry.split('=').next()).filter(|name| !name.starts_with("COMPOSE_"));
    let variables = names.map(|name| format!("the variable {name}"));
    let ports = spec.ports.iter().map(|port| format!("the port {}", port.target));
    let mounts = container.mounts.iter().filter(has_data).map(|mount| format!("the mount {}", mount.target));
    variables.chain(ports).chain(mounts).collect()
}
