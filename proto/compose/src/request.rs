//! What a caller gives: which files, the variables, and a way to read.

use std::collections::BTreeMap;

/// What is to be loaded, as `docker compose` takes it from its flags and its environment.
#[derive(Debug, Clone, Default)]
pub struct Request {
    /// The folder where the user is, from `/`.
    pub folder: String,
    /// The files (`-f`), of which later ones override earlier ones. Without any they are looked for.
    pub files: Vec<String>,
    /// Where relative paths begin (`--project-directory`), when it is not the folder of the first file.
    pub project_directory: Option<String>,
    /// The name of the project (`-p`).
    pub name: Option<String>,
    /// Files with variables (`--env-file`), instead of the project's `.env`.
    pub env_files: Vec<String>,
    /// The profiles whose services are on (`--profile`); `*` is all.
    pub profiles: Vec<String>,
    /// The services that are wanted, with those that they depend on. None is all. Their profiles are on.
    pub services: Vec<String>,
    /// The environment. It beats what files say.
    pub variables: BTreeMap<String, String>,
    /// The user's home, for `~`.
    pub home: Option<String>,
}

/// Reads files for the loader, which touches no disk itself.
pub trait Folder {
    /// The text of the file at a path, which begins with `/` or is `-`; nothing when there is no such file.
    ///
    /// # Errors
    ///
    /// When there is one and it cannot be read, such as a folder: why.
    fn read(&self, path: &str) -> Result<Option<String>, String>;
}
