//! The user's contexts: named cluster addresses, each with an optional access token. Every context
//! is a separate file, so that concurrent commands cannot overwrite each other's changes. Only the
//! file's owner can access it. `cluster context` writes the files, and the `target` module reads
//! them.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use cluster_api::status::code;
use cluster_client::{Exit, Failure, Host, suggest};
use cluster_types::AccessToken;
use serde::{Deserialize, Serialize};

/// The built-in context, which refers to the local daemon.
pub(crate) const DEFAULT: &str = "default";

/// A cluster's address and access token.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Context {
    pub(crate) host: Host,
    pub(crate) token: Option<AccessToken>,
}

/// The serialized form of a context.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ContextFile {
    host: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    token: Option<String>,
}

/// The on-disk store of contexts.
#[derive(Debug, Clone)]
pub(crate) struct Contexts {
    directory: PathBuf,
    /// The file that holds the name of the current context.
    used: PathBuf,
}

impl Contexts {
    /// Locates the current user's contexts.
    pub(crate) fn for_current_user() -> Result<Self, Failure> {
        let directory = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let directory = directory("XDG_CONFIG_HOME").or_else(|| directory("HOME").map(|home| home.join(".config")));
        let missing = || Failure::usage("cannot locate contexts: neither $XDG_CONFIG_HOME nor $HOME is set");
        directory.map(|directory| Self::in_config_dir(&directory)).ok_or_else(missing)
    }

    fn in_config_dir(directory: &Path) -> Self {
        Self { directory: directory.join("cluster/contexts"), used: directory.join("cluster/context") }
    }

    /// Returns the names of all contexts, sorted.
    pub(crate) fn names(&self) -> Result<Vec<String>, Failure> {
        let files = match fs::read_dir(&self.directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            files => files.and_then(Iterator::collect).map_err(io_failure(&self.directory))?,
        };
        let name = |file: fs::DirEntry| file.file_name().into_string().ok().filter(|name| validate_name(name).is_ok());
        let mut names: Vec<String> = files.into_iter().filter_map(name).chain([DEFAULT.to_owned()]).collect();
        names.sort();
        Ok(names)
    }

    /// Loads a context.
    pub(crate) fn get(&self, name: &str) -> Result<Context, Failure> {
        if name == DEFAULT {
            return Ok(Context::default());
        }
        let path = self.directory.join(validate_name(name)?);
        let text = read(&path)?.ok_or_else(|| self.not_found(name))?;
        let damaged = |why: String| {
            let failure = Failure::new("E0902", format!("the context `{name}` is corrupt: {}", path.display())).cause(why);
            failure.fix(format!("remove it, then create it again: cluster context rm --force {name}"))
        };
        let written: ContextFile = serde_json::from_str(&text).map_err(|error| damaged(error.to_string()))?;
        let token = written.token.map(|token| token.parse::<AccessToken>()).transpose();
        Ok(Context { host: written.host.parse().map_err(damaged)?, token: token.map_err(|error| damaged(error.to_string()))? })
    }

    /// Saves a new context.
    pub(crate) fn create(&self, name: &str, context: &Context) -> Result<(), Failure> {
        let taken = |fix: &str| {
            let failure = Failure::new(code::NAME_TAKEN, format!("a context named `{name}` already exists")).exit(Exit::Conflict);
            Err(failure.fix(fix).note("Nothing was changed."))
        };
        let path = self.directory.join(validate_name(name)?);
        if name == DEFAULT {
            return taken("choose another name: this one is reserved for the local daemon");
        }
        let written = ContextFile { host: context.host.to_string(), token: context.token.as_ref().map(ToString::to_string) };
        let text = serde_json::to_string(&written).map_err(io::Error::other)?;
        match write(&path, &text, true) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => taken(&format!("remove it first: cluster context rm {name}")),
            kept => kept.map_err(io_failure(&path)),
        }
    }

    /// Removes a context. Removing the current one requires `force` and switches to the default
    /// context.
    pub(crate) fn remove(&self, name: &str, force: bool) -> Result<(), Failure> {
        let used = self.current()?.as_deref() == Some(name);
        if name == DEFAULT || (used && !force) {
            let failure = Failure::new(
                code::PRECONDITION,
                format!("the context `{name}` {}", if used { "is in use" } else { "is built in and cannot be removed" }),
            );
            return Err(if used {
                failure.fix(format!("switch to another context first: cluster context use {DEFAULT}     or pass --force"))
            } else {
                failure
            });
        }
        let path = self.directory.join(validate_name(name)?);
        match fs::remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(self.not_found(name)),
            removed => removed.map_err(io_failure(&path))?,
        }
        if used { self.set_current(DEFAULT) } else { Ok(()) }
    }

    /// Returns the name of the current context, or `None` if it is the default.
    pub(crate) fn current(&self) -> Result<Option<String>, Failure> {
        Ok(read(&self.used)?.map(|name| name.trim().to_owned()).filter(|name| !name.is_empty() && name != DEFAULT))
    }

    /// Sets the current context. The context must exist, but its file is not parsed, so it may be
    /// corrupt.
    pub(crate) fn set_current(&self, name: &str) -> Result<(), Failure> {
        if !self.names()?.iter().any(|known| known == name) {
            return Err(self.not_found(name));
        }
        write(&self.used, name, false).map_err(io_failure(&self.used))
    }

    fn not_found(&self, name: &str) -> Failure {
        let failure = Failure::new(code::NOT_FOUND, format!("there is no context `{name}`")).exit(Exit::NotFound);
        suggest::with_suggestions(failure, name, self.names().unwrap_or_default(), "list contexts: cluster context ls")
    }
}

/// Checks that a name is safe as a file name and as a command-line argument.
fn validate_name(name: &str) -> Result<&str, Failure> {
    let letters = name.len() <= 64 && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    if letters && name.starts_with(|c: char| c.is_ascii_alphanumeric()) {
        return Ok(name);
    }
    Err(Failure::usage(format!(
        "invalid context name `{name}`: use up to 64 letters, digits, `-`, `_` and `.`, starting with a letter or digit"
    )))
}

fn io_failure(path: &Path) -> impl FnOnce(io::Error) -> Failure {
    move |error| Failure::new("E0902", format!("{}: {error}", path.display()))
}

/// Reads a file, or returns `None` if it does not exist. Rejects a file that other users can
/// access, because access to a context file gives control of the cluster.
fn read(path: &Path) -> Result<Option<String>, Failure> {
    let mut file = match fs::File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file.map_err(io_failure(path))?,
    };
    let mode = file.metadata().map_err(io_failure(path))?.permissions().mode() & 0o777;
    if mode & 0o077 != 0 {
        let failure =
            Failure::new(code::DENIED, format!("{} is accessible by other users (mode {mode:o})", path.display())).exit(Exit::Denied);
        return Err(failure
            .cause("other users could read an access token from the file, or redirect your commands to another cluster")
            .fix(format!("chmod 600 {}", path.display())));
    }
    let mut text = String::new();
    file.read_to_string(&mut text).map_err(io_failure(path))?;
    Ok(Some(text))
}

/// Writes a file with mode 0600. With `new`, fails if the file exists.
fn write(path: &Path, text: &str, new: bool) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap_or(path))?;
    let mut options = fs::OpenOptions::new();
    options.write(true).truncate(true).mode(0o600);
    options.create(true).create_new(new).open(path)?.write_all(format!("{text}\n").as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store() -> (tempfile::TempDir, Contexts) {
        let home = tempfile::tempdir().unwrap();
        let contexts = Contexts::in_config_dir(home.path());
        (home, contexts)
    }

    fn context() -> Context {
        let token = AccessToken { access: cluster_types::AccessLevel::Deploy, ca_digest: [7; 32], secret: 9 };
        Context { host: "10.0.0.1".parse().unwrap(), token: Some(token) }
    }

    #[test]
    fn a_context_can_be_created_read_selected_and_removed() {
        let (_home, contexts) = store();
        assert_eq!((contexts.names().unwrap(), contexts.current().unwrap()), (vec!["default".to_owned()], None));
        contexts.create("prod", &context()).unwrap();
        assert_eq!(contexts.get("prod").unwrap(), context());
        assert_eq!(contexts.create("prod", &Context::default()).unwrap_err().exit, Exit::Conflict);
        assert_eq!(contexts.create("default", &context()).unwrap_err().exit, Exit::Conflict);
        contexts.set_current("prod").unwrap();
        assert_eq!(contexts.current().unwrap().as_deref(), Some("prod"));
        let missing = contexts.set_current("prdo").unwrap_err();
        assert_eq!((missing.exit, missing.fixes), (Exit::NotFound, vec!["did you mean `prod`?".to_owned()]));
        assert!(contexts.remove("prod", false).unwrap_err().what.ends_with("is in use"));
        contexts.remove("prod", true).unwrap();
        assert_eq!((contexts.names().unwrap(), contexts.current().unwrap()), (vec!["default".to_owned()], None));
        for wrong in ["", "../x", ".x", "-f", "a b", "a/b"] {
            assert_eq!(contexts.create(wrong, &context()).unwrap_err().exit, Exit::Usage, "{wrong}");
        }
    }

    #[test]
    fn context_files_accessible_to_other_users_are_rejected() {
        let (_home, contexts) = store();
        contexts.create("prod", &context()).unwrap();
        contexts.set_current("prod").unwrap();
        for (path, look) in [(contexts.directory.join("prod"), true), (contexts.used.clone(), false)] {
            let refused = || if look { contexts.get("prod").map(drop) } else { contexts.current().map(drop) };
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
            for mode in [0o640, 0o602] {
                fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
                assert_eq!(refused().unwrap_err().fixes, [format!("chmod 600 {}", path.display())]);
            }
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
            refused().unwrap();
        }
    }
}
