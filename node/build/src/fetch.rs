//! Downloads the remote sources of `ADD`: files by URL, and git repositories. They are stored in a
//! build directory and then copied like local files.

mod git;
mod http;
mod namespace;

use std::path::{Path, PathBuf};

use cluster_dockerfile::{Copy, Step};
use reqwest::Url;

pub(crate) use namespace::NamespaceClient;

/// The directory of downloaded sources, which is overlaid on the build context.
pub(crate) const DOWNLOADS_DIR: &str = ".fetched-by-cluster";

/// Returns whether a path is in the downloads directory.
pub(crate) fn is_fetched(path: &str) -> bool {
    path.trim_start_matches('/').starts_with(DOWNLOADS_DIR)
}

/// A remote source.
enum Remote {
    File(http::RemoteFile),
    Repository(git::GitSource),
}

/// The remote sources of one instruction.
pub(crate) struct RemoteSources {
    copy: Copy,
    /// One entry per source, which is `None` if it is local.
    sources: Vec<Option<Remote>>,
    checksum: Option<String>,
}

impl RemoteSources {
    /// Returns `None` if the step has no remote sources.
    pub(crate) fn of(step: &Step) -> Result<Option<Self>, String> {
        let Step::Copy(copy) = step else { return Ok(None) };
        let sources: Vec<Option<Remote>> = copy.sources.iter().map(|source| remote(source)).collect::<Result<_, _>>()?;
        let checksum = flag(copy, "checksum").map(str::to_owned);
        if copy.transfer.is_add && sources.iter().any(Option::is_some) {
            return Ok(Some(Self { copy: copy.clone(), sources, checksum }));
        }
        match checksum {
            Some(_) => Err("--checksum applies only to remote sources".to_owned()),
            None => Ok(None),
        }
    }

    /// Makes the downloads use `client`. Repositories are rejected, because `git` runs on the host
    /// and can use its ssh keys.
    pub(crate) fn confine(&mut self, client: &NamespaceClient) -> Result<(), String> {
        for remote in self.sources.iter_mut().flatten() {
            let Remote::File(file) = remote else {
                return Err("ADD of a Git repository requires the operator role: use RUN git clone, or add an archive by URL".to_owned());
            };
            file.namespace = Some(client.clone());
        }
        Ok(())
    }

    /// Identifies a single remote file without downloading it, by its checksum or response headers.
    /// Returns `None` if that is not possible.
    pub(crate) async fn version(&mut self) -> Result<Option<String>, String> {
        let [Some(Remote::File(file))] = self.sources.as_mut_slice() else { return Ok(None) };
        file.version(self.checksum.as_deref()).await
    }

    /// Downloads all remote sources into a directory, and returns the instruction rewritten to use
    /// their local paths.
    pub(crate) async fn download(self, directory: &Path) -> Result<Copy, String> {
        let Self { mut copy, sources, checksum } = self;
        let keeps_git = flag(&copy, "keep-git-dir") == Some("true");
        for (number, (remote, source)) in sources.into_iter().zip(&mut copy.sources).enumerate() {
            let Some(remote) = remote else { continue };
            let place = PathBuf::from(DOWNLOADS_DIR).join(number.to_string());
            let into = directory.join(&place);
            std::fs::create_dir_all(&into).map_err(|error| error.to_string())?;
            let path = match remote {
                Remote::File(file) => place.join(file.fetch(checksum.as_deref(), &into).await?),
                Remote::Repository(from) => place.join(from.fetch(checksum.as_deref(), keeps_git, &into).await?),
            };
            *source = format!("/{}", path.display());
        }
        Ok(copy)
    }
}

fn flag<'a>(copy: &'a Copy, name: &str) -> Option<&'a str> {
    copy.transfer.flags.iter().rfind(|(flag, _)| flag == name).map(|(_, value)| value.as_str())
}

fn remote(source: &str) -> Result<Option<Remote>, String> {
    if let Some(repository) = git::GitSource::read(source) {
        return Ok(Some(Remote::Repository(repository)));
    }
    let is_url = ["http://", "https://"]
        .into_iter()
        .any(|scheme| source.get(..scheme.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(scheme)));
    if !is_url {
        return Ok(None);
    }
    Url::parse(source).map(|url| Some(Remote::File(http::RemoteFile::new(url)))).map_err(|error| format!("invalid URL {source}: {error}"))
}

/// Sets the times of all files below a path, so that they do not depend on when they were
/// downloaded.
fn set_times_recursively(path: &Path, seconds: i64) -> std::io::Result<()> {
    use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, utimensat};
    if path.symlink_metadata()?.is_dir() {
        for entry in std::fs::read_dir(path)? {
            set_times_recursively(&entry?.path(), seconds)?;
        }
    }
    let time = Timespec { tv_sec: seconds, tv_nsec: 0 };
    Ok(utimensat(CWD, path, &Timestamps { last_access: time, last_modification: time }, AtFlags::SYMLINK_NOFOLLOW)?)
}
