//! The inputs of the loader: the files to load, the variables, and access to the file system.

use std::collections::BTreeMap;

/// The options that `docker compose` takes from its flags and environment.
#[derive(Debug, Clone, Default)]
pub struct LoadRequest {
    /// The absolute path of the user's working directory.
    pub directory: String,
    /// The files (`-f`). Later ones override earlier ones. If empty, the default file names are
    /// searched for.
    pub files: Vec<String>,
    /// The base of relative paths (`--project-directory`). Defaults to the directory of the first
    /// file.
    pub project_directory: Option<String>,
    /// The project name (`-p`).
    pub name: Option<String>,
    /// The environment files (`--env-file`) to use instead of the project's `.env`.
    pub env_files: Vec<String>,
    /// The active profiles (`--profile`). `*` activates all.
    pub profiles: Vec<String>,
    /// The services to load, with their dependencies. If empty, all are loaded. Naming a service
    /// activates its profiles.
    pub services: Vec<String>,
    /// The process environment, which overrides variables from files.
    pub variables: BTreeMap<String, String>,
    /// The user's home directory, for `~`.
    pub home: Option<String>,
    /// The variables that the cluster stores, by stack and name. They override all others. One whose value is
    /// secret has `None`.
    pub stored: BTreeMap<String, StoredVariables>,
    /// The name of a preview. The project is loaded under that name, with the variables for previews instead of
    /// its `.env`, and with volumes and networks of its own.
    pub preview: Option<String>,
    /// The project of each preview that exists. A project that has the name of one is loaded as that preview.
    pub previews: BTreeMap<String, String>,
}

impl LoadRequest {
    /// Returns the project that a name stands for, and the preview as which it is loaded.
    pub(crate) fn project_and_preview(&self, name: String) -> (String, Option<String>) {
        match self.previews.get(&name) {
            Some(project) => (project.clone(), self.preview.clone().or(Some(name))),
            None => (name, self.preview.clone()),
        }
    }
}

/// The stored variables of one stack.
pub type StoredVariables = BTreeMap<String, Option<String>>;

/// Reads files on behalf of the loader, which does no I/O itself.
pub trait FileSystem {
    /// Returns the contents of a file, or `None` if it does not exist. `path` is absolute or `-`.
    /// Reading should stop one byte after [`MAX_FILE_BYTES`](crate::MAX_FILE_BYTES), because the
    /// loader rejects a larger file.
    ///
    /// # Errors
    ///
    /// Returns the reason if the path exists but cannot be read, for example because it is a
    /// directory.
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, String>;
}
