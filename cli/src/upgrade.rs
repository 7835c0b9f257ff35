//! Finds the binary to install on a host: in the user's files, in a release on a web server, or in
//! the running executable. The upgrade itself is in `cluster_client::upgrade`.

use std::path::{Path, PathBuf};

use cluster_client::upgrade::{Binaries, Binary};
use cluster_client::{Exit, Failure};
use tokio::sync::Mutex;

use crate::release::Release;

pub(crate) const OWN_VERSION: &str = env!("CARGO_PKG_VERSION");
/// Where `install.sh` records the URL of its release, relative to the parent of the binary's directory.
const RECORDED_URL_PATH: &str = "share/cluster/release-url";

/// The sources of binaries. A file takes precedence over the release, from which each architecture is
/// downloaded once, when the first host needs it.
pub(crate) struct BinarySources {
    loaded: Mutex<Binaries>,
    pub(crate) release: Option<Release>,
}

impl BinarySources {
    /// Opens the files and the URL that the user passed.
    pub(crate) async fn open(arguments: &[PathBuf]) -> Result<Self, Failure> {
        let (urls, files): (Vec<PathBuf>, Vec<PathBuf>) = arguments.iter().cloned().partition(|argument| is_url(argument));
        let loaded = Mutex::new(Binaries::read(&files)?);
        let release = match urls.as_slice() {
            [] => None,
            [url] => Some(Release::open(&url.to_string_lossy()).await?),
            _ => return Err(Failure::usage("more than one URL was given").fix("pass one release, which covers all architectures")),
        };
        Ok(Self { loaded, release })
    }

    /// Opens the sources for setting up hosts, which need the client's own version. The default is the
    /// running executable or, for a client-only one, the release from which it was installed.
    pub(crate) async fn for_setup(arguments: &[PathBuf]) -> Result<Self, Failure> {
        let has_daemon = cfg!(feature = "daemon");
        let mut sources =
            if arguments.is_empty() && !has_daemon { Self::open(&[recorded_url()?]).await } else { Self::open(arguments).await }?;
        let loaded = sources.loaded.get_mut();
        match &sources.release {
            Some(release) if release.version != OWN_VERSION => return Err(other_version(release)),
            None if has_daemon && loaded.find(std::env::consts::ARCH).is_none() => {
                loaded.add_if_missing(Binary::read(Path::new("/proc/self/exe"))?);
            }
            Some(_) | None => {}
        }
        Ok(sources)
    }

    /// Returns the binary for an architecture, named as by `uname -m`.
    pub(crate) async fn find(&self, architecture: &str) -> Result<Option<Binary>, Failure> {
        let mut loaded = self.loaded.lock().await;
        if let Some(release) = self.release.as_ref().filter(|_| loaded.find(architecture).is_none()) {
            loaded.add_if_missing(release.binary(architecture).await?);
        }
        Ok(loaded.find(architecture).cloned())
    }

    /// Returns the binaries from files, and those that have been downloaded.
    pub(crate) async fn loaded(&self) -> Binaries {
        self.loaded.lock().await.clone()
    }
}

/// Returns the command that installs the client of a release.
pub(crate) fn install_command(release: &Release) -> String {
    format!("curl -fsSL {0}/install.sh | sh -s {0}", release.url)
}

fn is_url(argument: &Path) -> bool {
    let text = argument.to_string_lossy().to_lowercase();
    text.starts_with("https://") || text.starts_with("http://")
}

fn recorded_url() -> Result<PathBuf, Failure> {
    let read =
        || std::fs::read_to_string(std::env::current_exe().ok()?.canonicalize().ok()?.parent()?.parent()?.join(RECORDED_URL_PATH)).ok();
    read().map(|url| url.trim().into()).ok_or_else(|| {
        Failure::usage("the client-only binary cannot set up or uninstall a host by itself")
            .fix("specify the URL of this version's release, or the full Linux binary, with --binary URL or --binary FILE")
            .note("Nothing was changed.")
    })
}

fn other_version(release: &Release) -> Failure {
    Failure::new("E0211", format!("the release at {} has version {}, but this client has {OWN_VERSION}", release.url, release.version))
        .exit(Exit::Usage)
        .fix(format!("install that release's client: {}", install_command(release)))
        .fix(format!("or pass the release of version {OWN_VERSION} with --binary URL"))
        .note("Nothing was changed.")
}
