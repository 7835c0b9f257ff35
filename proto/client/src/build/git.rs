//! Checks out a Git repository as a build context. The client runs `git`, so that the user's
//! credentials and configuration apply.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use cluster_async::compile_once;
use cluster_compose::stack::is_git_url;
use cluster_dockerfile::{abbreviate, redact_credentials};
use tempfile::TempDir;

use crate::Failure;

/// The directory of a build context. A checkout is deleted when this value is dropped.
#[derive(Debug)]
pub struct ContextDirectory {
    /// The path of the directory.
    pub path: PathBuf,
    checkout: Option<TempDir>,
}

impl ContextDirectory {
    /// Opens a local directory, or checks out a repository given as `URL#REFERENCE:DIRECTORY`.
    #[compile_once]
    pub async fn open(location: &Path) -> Result<Self, Failure> {
        let Some(url) = location.to_str().filter(|url| is_git_url(url) && !location.exists()).map(str::to_owned) else {
            return Ok(Self { path: location.to_owned(), checkout: None });
        };
        let name = redact_credentials(&url);
        let result = cluster_async::spawn_blocking(move || check_out(&url)).await.unwrap_or_else(|error| Err(error.to_string()));
        result.map_err(|reason| Failure::usage(format!("cannot check out the build context {name}: {}", abbreviate(&reason))))
    }

    /// Returns true if the directory is the checkout of a repository.
    #[must_use]
    pub fn is_checkout(&self) -> bool {
        self.checkout.is_some()
    }
}

fn check_out(location: &str) -> Result<ContextDirectory, String> {
    let (url, fragment) = location.split_once('#').unwrap_or((location, ""));
    let (reference, subdirectory) = fragment.split_once(':').unwrap_or((fragment, ""));
    let url = if url.starts_with("github.com/") { format!("https://{url}") } else { url.to_owned() };
    // The checkout is one level down, because the temporary directory has a restrictive mode.
    let checkout = tempfile::tempdir().map_err(|error| error.to_string())?;
    git(checkout.path(), &["init", "--quiet", "repository"])?;
    let root = checkout.path().join("repository").canonicalize().map_err(|error| error.to_string())?;
    git(&root, &["remote", "add", "origin", &url])?;
    git(&root, &["fetch", "--quiet", "--depth=1", "--", "origin", if reference.is_empty() { "HEAD" } else { reference }])?;
    git(&root, &["checkout", "--quiet", "--detach", "FETCH_HEAD"])?;
    git(&root, &["submodule", "--quiet", "update", "--init", "--recursive", "--depth=1"])?;
    std::fs::remove_dir_all(root.join(".git")).map_err(|error| error.to_string())?;
    let path = root.join(subdirectory.trim_start_matches('/')).canonicalize().ok().filter(|path| path.starts_with(&root) && path.is_dir());
    Ok(ContextDirectory { path: path.ok_or_else(|| format!("the repository has no directory {subdirectory}"))?, checkout: Some(checkout) })
}

fn git(directory: &Path, arguments: &[&str]) -> Result<(), String> {
    let mut command = Command::new("git");
    // A Git hook that deploys has these set, and they would select the hook's own repository.
    command.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE").env_remove("GIT_INDEX_FILE");
    let output = command.args(arguments).current_dir(directory).stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("cannot start git: {error}"))?;
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_and_a_subdirectory_are_checked_out() {
        let origin = tempfile::tempdir().unwrap();
        let run = |command: &str| git(origin.path(), &command.split(' ').collect::<Vec<_>>()).unwrap();
        run("init");
        std::fs::create_dir(origin.path().join("app")).unwrap();
        for version in ["v1", "v2"] {
            std::fs::write(origin.path().join("app/f"), version).unwrap();
            run("add .");
            run("-c user.name=a -c user.email=a@example.org commit -m a");
            run(&format!("tag {version}"));
        }
        let open = |fragment: &str| check_out(&format!("file://{}{fragment}", origin.path().display()));
        let (latest, first) = (open("").unwrap(), open("#v1:app").unwrap());
        assert_eq!([latest.path.join("app/f"), first.path.join("f")].map(|path| std::fs::read_to_string(path).unwrap()), ["v2", "v1"]);
        assert!(!latest.path.join(".git").exists());
        assert!(open("#v1:..").unwrap_err().contains("no directory") && open("#v3").unwrap_err().contains("v3"));
    }
}
