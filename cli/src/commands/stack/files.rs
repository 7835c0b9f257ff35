//! The flags that select Compose files, and the loading of those files.

use std::collections::BTreeMap;

use clap::Args;
use cluster_client::Failure;
use cluster_compose::stack::{Stack, stack};
use cluster_compose::{Diagnostic, Diagnostics, LoadRequest, LoadedProject, load};

use super::disk::LocalDisk;
use crate::print;

/// The Compose files to load, and the options for loading them.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct ComposeFiles {
    /// Path to a Compose file, or - for standard input. Later files override earlier ones [default:
    /// search the current directory and its parents]
    #[arg(short, long, value_name = "FILE")]
    file: Vec<String>,
    /// Name of the stack [default: the name in the Compose file, or the directory name]
    #[arg(short, long, value_name = "NAME")]
    project_name: Option<String>,
    /// Read variables from this file instead of .env
    #[arg(long, value_name = "FILE")]
    env_file: Vec<String>,
    /// Enable the services of a profile
    #[arg(long, value_name = "NAME")]
    profile: Vec<String>,
    /// Base directory for relative paths
    #[arg(long, value_name = "DIR")]
    project_directory: Option<String>,
}

impl ComposeFiles {
    /// Creates the selection for `stack deploy` and `stack config`, which require explicit files.
    pub(crate) fn new(file: Vec<String>, name: Option<String>) -> Self {
        Self { file, project_name: name, ..Self::default() }
    }

    /// Loads the files and prints any warnings to stderr.
    pub(crate) fn load(self) -> Result<LoadedProject, Failure> {
        let directory = std::env::current_dir()?.to_string_lossy().into_owned();
        let variables: BTreeMap<String, String> =
            std::env::vars_os().filter_map(|(key, value)| Some((key.into_string().ok()?, value.into_string().ok()?))).collect();
        let request = LoadRequest {
            directory,
            files: self.file,
            project_directory: self.project_directory,
            name: self.project_name,
            env_files: self.env_file,
            profiles: self.profile,
            home: variables.get("HOME").cloned(),
            variables,
            ..LoadRequest::default()
        };
        let loaded = load(&request, &LocalDisk).map_err(|problems| failure(&problems))?;
        loaded.warnings.iter().for_each(warn);
        Ok(loaded)
    }

    /// Loads the files and converts them to a stack.
    pub(crate) fn stack(self) -> Result<Stack, Failure> {
        let loaded = self.load()?;
        let stack = stack(&loaded, &LocalDisk).map_err(|problems| failure(&problems))?;
        stack.notes.iter().for_each(note);
        Ok(stack)
    }
}

fn warn(problem: &Diagnostic) {
    print::status(&format!("warning: {problem}"));
}

/// Prints a note on a single line, because notes are informational and there can be many.
fn note(problem: &Diagnostic) {
    let place = problem.place.as_ref().map(|place| format!(" ({}:{})", place.source.name, place.line)).unwrap_or_default();
    print::status(&format!("note: {}{place}", problem.what));
}

fn failure(problems: &Diagnostics) -> Failure {
    Failure::new("E0201", problems.to_string()).exit(cluster_client::Exit::Usage).note("Nothing was changed.")
}
