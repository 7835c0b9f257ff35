//! Fetches git repositories with the host's `git`, which supports all protocols and URL forms.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use cluster_dockerfile::redact_credentials;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// The timeout of one git command.
const GIT_TIMEOUT: Duration = Duration::from_secs(1800);
/// The allowed protocols. `file` is excluded so that a build cannot read the host's paths.
const PROTOCOLS: &str = "git:http:https:ssh";

/// A git source of the form `URL#REFERENCE:DIRECTORY`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct GitSource {
    url: String,
    reference: Option<String>,
    directory: String,
}

/// Kills a child's whole process group when dropped.
struct ProcessGroup(Child);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // `id` returns `None` once the child has been reaped, so a reused PID is never signaled.
        if let Some(pid) = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process_group(pid, Signal::KILL);
        }
    }
}

impl GitSource {
    /// Parses a source if it is a repository, which is recognized by its scheme or a `.git` suffix.
    pub(super) fn read(source: &str) -> Option<Self> {
        let (url, fragment) = source.split_once('#').unwrap_or((source, ""));
        let is_git = ["git://", "ssh://", "git@"].into_iter().any(|begin| url.starts_with(begin));
        let is_web = ["http://", "https://"].into_iter().any(|begin| url.starts_with(begin)) && url.trim_end_matches('/').ends_with(".git");
        let (reference, directory) = fragment.split_once(':').unwrap_or((fragment, ""));
        let reference = Some(reference).filter(|reference| !reference.is_empty()).map(str::to_owned);
        (is_git || is_web).then(|| Self { url: url.to_owned(), reference, directory: directory.trim_matches('/').to_owned() })
    }

    /// Fetches the repository into a directory. Returns the relative path of the requested
    /// subdirectory.
    pub(super) async fn fetch(&self, checksum: Option<&str>, keeps_git: bool, into: &Path) -> Result<String, String> {
        let place = into.join("repository");
        let wanted = self.reference.as_deref().unwrap_or("HEAD");
        if wanted.starts_with('-') {
            return Err(format!("invalid branch, tag or commit {wanted}"));
        }
        git(into, &["init", "--quiet", "repository"]).await?;
        git(&place, &["remote", "add", "origin", &self.url]).await?;
        let quick = git(&place, &["fetch", "--quiet", "--depth=1", "--no-tags", "origin", wanted]).await;
        let found = match quick {
            Ok(_) => "FETCH_HEAD".to_owned(),
            // Servers only accept full commit hashes, so fetch everything to resolve an abbreviated
            // one.
            Err(why) if wanted.len() >= 4 && wanted.bytes().all(|digit| digit.is_ascii_hexdigit()) => {
                git(&place, &["fetch", "--quiet", "--tags", "origin", "+refs/heads/*:refs/remotes/origin/*"]).await.map_err(|_| why)?;
                wanted.to_owned()
            }
            Err(why) => return Err(why),
        };
        git(&place, &["checkout", "--quiet", "--detach", &found]).await?;
        git(&place, &["submodule", "--quiet", "update", "--init", "--recursive", "--depth=1"]).await?;
        let commit = git(&place, &["rev-parse", "HEAD"]).await?;
        if let Some(checksum) = checksum.filter(|checksum| !commit.starts_with(checksum)) {
            return Err(format!("{}: {wanted} is commit {commit}, which does not match --checksum {checksum}", self.url));
        }
        let time = git(&place, &["log", "-1", "--format=%ct"]).await?.parse().unwrap_or_default();
        let failed = |error: std::io::Error| format!("{}: {error}", self.url);
        if keeps_git {
            // The repository's configuration becomes part of the image.
            git(&place, &["remote", "set-url", "origin", &redact_credentials(&self.url).replacen("://***@", "://", 1)]).await?;
        } else {
            std::fs::remove_dir_all(place.join(".git")).map_err(failed)?;
        }
        super::set_times_recursively(&place, time).map_err(failed)?;
        Ok(if self.directory.is_empty() { "repository".to_owned() } else { format!("repository/{}", self.directory) })
    }
}

/// Runs git in a directory and returns its output. Prompts are disabled and the host's git
/// configuration is ignored.
async fn git(directory: &Path, arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new("git");
    command.args(["-c", "core.hooksPath=/dev/null", "-c", "http.lowSpeedLimit=1000", "-c", "http.lowSpeedTime=60"]).args(arguments);
    command.current_dir(directory).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
    for (name, value) in [
        ("GIT_TERMINAL_PROMPT", "0"),
        ("GIT_CONFIG_NOSYSTEM", "1"),
        ("GIT_CONFIG_GLOBAL", "/dev/null"),
        ("GIT_ALLOW_PROTOCOL", PROTOCOLS),
        ("GIT_SSH_COMMAND", "ssh -oBatchMode=yes"),
        ("LC_ALL", "C"),
    ] {
        command.env(name, value);
    }
    let mut group = ProcessGroup(command.spawn().map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => "ADD of a git repository requires git on this host: install the package `git`".to_owned(),
        _ => format!("cannot start git: {error}"),
    })?);
    let (output, errors) = (group.0.stdout.take(), group.0.stderr.take());
    let all = async { tokio::join!(text(output), text(errors), group.0.wait()) };
    let (output, errors, ended) = timeout(GIT_TIMEOUT, all).await.map_err(|_| "git timed out".to_owned())?;
    match ended {
        Ok(code) if code.success() => Ok(output.trim().to_owned()),
        Ok(_) => Err(format!("git {}: {}", arguments.first().unwrap_or(&""), errors.trim())),
        Err(error) => Err(format!("git: {error}")),
    }
}

async fn text(stream: Option<impl tokio::io::AsyncRead + Unpin>) -> String {
    use tokio::io::AsyncReadExt as _;
    let mut bytes = Vec::new();
    if let Some(stream) = stream {
        // Ignore read errors and return the output read so far.
        let _ = stream.take(1 << 16).read_to_end(&mut bytes).await;
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn git_sources_are_recognized_and_parsed_from_urls() {
        let source = |text| GitSource::read(text).map(|source| (source.url, source.reference, source.directory));
        let text = |text: &str| text.to_owned();
        assert_eq!(source("https://a.example/b.git#v1:docs"), Some((text("https://a.example/b.git"), Some(text("v1")), text("docs"))));
        assert_eq!(source("git@a.example:b#:docs/"), Some((text("git@a.example:b"), None, text("docs"))));
        assert_eq!(source("git://a.example/b"), Some((text("git://a.example/b"), None, String::new())));
        assert_eq!((source("https://a.example/b.tgz"), source("dir.git"), source("/a#b")), (None, None, None));
    }
}
