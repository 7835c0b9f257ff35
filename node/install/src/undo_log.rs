//! What a setup has changed on this machine, so that it can be undone: the last change first.

use std::fs;
use std::path::{Path, PathBuf};

use cluster_api::pb;
use cluster_client::{Failure, answer};
use cluster_host::socket::GROUP;

use crate::{removal, service};
use cluster_client::setup::FRESH;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Begun(Vec<Change>);

/// One change.
#[derive(Debug)]
pub(crate) enum Change {
    /// A file is new, or in the place of one that is kept beside it.
    File(PathBuf),
    /// A folder or file that a daemon makes was not there, or empty.
    Made(PathBuf),
    /// Debian packages were not there.
    Packages(Vec<String>),
    /// The socket's group was created.
    Group,
    /// The daemon runs.
    Started,
    /// It is to run another build: noted before the files, which are to be back when it starts again.
    Restarted,
    /// The machine is a node.
    Entered,
}

impl Begun {
    /// Takes note of a change that is about to be made.
    pub(crate) fn note(&mut self, change: Change) {
        self.0.push(change);
    }

    /// Puts a file in its place, and keeps the one that was there until [`Begun::keep`].
    pub(crate) fn place(&mut self, from: &Path, to: &Path) -> std::io::Result<()> {
        if to.exists() {
            // One may be left of a setup that was killed.
            let _ = fs::remove_file(old(to));
            fs::hard_link(to, old(to))?;
        }
        self.note(Change::File(to.to_owned()));
        fs::rename(from, to)
    }

    /// Nothing of it is undone any more.
    pub(crate) fn keep(&mut self) {
        for change in self.0.drain(..) {
            if let Change::File(path) = change {
                // There is none where the file was new.
                let _ = fs::remove_file(old(&path));
            }
        }
    }

    /// Reverts all changes. A change that cannot be reverted does not keep the others from it; the error names each such change.
    pub(crate) async fn undo(&mut self) -> Result<(), Failure> {
        // There is none once it is in its place.
        let _ = fs::remove_file(FRESH);
        let mut left = Vec::new();
        while let Some(change) = self.0.pop() {
            if let Err(failure) = change.undo().await {
                left.push(format!("{change:?}: {}", failure.what));
            }
        }
        if left.is_empty() { Ok(()) } else { Err(Failure::new("E0206", left.join("; "))) }
    }
}

impl Change {
    async fn undo(&self) -> Result<(), Failure> {
        match self {
            Self::File(path) if old(path).exists() => Ok(fs::rename(old(path), path)?),
            Self::File(path) => Ok(fs::remove_file(path)?),
            Self::Made(path) if path.is_dir() => removal::clear_folder(path, "").map(drop),
            Self::Made(path) => removal::remove_path(path),
            Self::Packages(names) => {
                let words: Vec<&str> = ["purge", "--yes", "--quiet"].into_iter().chain(names.iter().map(String::as_str)).collect();
                service::run("apt-get", &words).await.map(drop)
            }
            Self::Group => service::run("groupdel", &[GROUP]).await.map(drop),
            Self::Started => removal::halt().await,
            Self::Restarted => service::restart().await.map(drop),
            Self::Entered => {
                let client = service::client().await?;
                // The change is noted before the join, which may have failed.
                if answer(client.local()?.status(pb::StatusRequest {})).await?.node_id.is_empty() {
                    return Ok(());
                }
                answer(client.local()?.leave(pb::LeaveRequest { force: true })).await.map(drop)
            }
        }
    }
}

/// Where a file is kept while another has its place.
fn old(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".old");
    name.into()
}
