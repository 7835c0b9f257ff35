//! The store itself: a folder with content by digest, unpacked layers and one index, and what may be asked of it.
//!
//! Nothing is visible before it is whole: content is checked, unpacked in a temporary folder, flushed and renamed, and the index, written
//! last, is what makes an image exist. Everything that the index does not refer to is swept away when the store is opened.

mod admit;
mod built;
mod cache;
mod disk;
mod fresh;
mod holdings;
mod index;
mod outside;
mod parts;
mod reclaim;
mod room;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use cluster_types::ImageRef;

use crate::archive;
use crate::digest::Digest;
use crate::error::ImageError;
use crate::image::Image;
use crate::pull::{self, Clients, CompressedLayers, Logins, ManifestCache, Mirror, PullProgress, Pulls};

pub(crate) use admit::Candidate;
pub use built::{Built, Foundation, HistoryEntry};
use cache::Cache;
pub use cache::Layer;
pub(crate) use disk::Disk;
use fresh::Fresh;
use index::Index;
pub use parts::{Heir, Part};
pub use reclaim::Removed;

/// How a store behaves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreConfig {
    /// Registries, as `host[:port]` or as subnets, whose certificates are not verified and that may use plain HTTP. All others need
    /// HTTPS, except on loopback.
    pub insecure: Vec<String>,
    /// Pairs of a registry and a token server, both as `host[:port]`, to which that registry's password may be sent.
    pub token_servers: Vec<(String, String)>,
    /// Mirrors, in the order in which they are tried.
    pub mirrors: Vec<Mirror>,
    /// Directories with one subdirectory of certificates for each registry, like Docker's `/etc/docker/certs.d`.
    pub certificate_dirs: Vec<PathBuf>,
    /// The pause before the second attempt of a request. It doubles with each further attempt.
    pub retry_pause: Duration,
    /// How long a registry may take for an answer, and for each further 64 KiB of a download. One that is slower is given up.
    pub stall_timeout: Duration,
    /// Bytes that builds may remember beyond what images have. A tenth of the disk when absent, and 20 GiB at most.
    pub cache: Option<u64>,
}

impl Default for StoreConfig {
    fn default() -> Self {
        Self {
            insecure: Vec::new(),
            token_servers: Vec::new(),
            mirrors: Vec::new(),
            certificate_dirs: Vec::new(),
            retry_pause: Duration::from_millis(250),
            stall_timeout: Duration::from_secs(60),
            cache: None,
        }
    }
}

/// The images of one node. Clones share the same store.
#[derive(Clone)]
pub struct ImageStore {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) disk: Disk,
    pub(crate) config: StoreConfig,
    pub(crate) clients: Clients,
    pub(crate) manifests: ManifestCache,
    pub(crate) compressed: CompressedLayers,
    pub(crate) pulls: Pulls,
    heir: OnceLock<Heir>,
    pub(crate) logins: OnceLock<Logins>,
    /// Where the registry of this host's cluster answers.
    pub(crate) own_registry: OnceLock<String>,
    /// Held while layers are unpacked or swept: one at a time, so that neither sees the other half-way.
    building: Mutex<()>,
    /// Held while the cache's file is written.
    saving: Mutex<()>,
    /// What may not be on the disk yet.
    fresh: Fresh,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    index: Index,
    cache: Cache,
    /// Content that an import or pull in progress has brought and the index does not refer to yet.
    pins: BTreeMap<Digest, usize>,
    /// Containers of each image, by its manifest's digest.
    holds: BTreeMap<Digest, usize>,
}

/// A promise that a container uses an image: while it lives, the image cannot be removed.
#[derive(Debug)]
pub struct Hold {
    store: ImageStore,
    digest: Digest,
}

impl ImageStore {
    /// Opens the store in `dir`, which is made (mode 0700) where missing, with HTTPS for every registry.
    ///
    /// # Errors
    /// [`ImageError::Locked`] when another process has it open; [`ImageError::Io`] when the disk fails.
    pub fn open(dir: &Path) -> Result<Self, ImageError> {
        Self::open_with(dir, StoreConfig::default())
    }

    /// Opens the store in `dir` with other settings.
    ///
    /// # Errors
    /// As [`ImageStore::open`].
    pub fn open_with(dir: &Path, config: StoreConfig) -> Result<Self, ImageError> {
        let disk = Disk::open(dir)?;
        let index = index::load(&disk)?;
        let state = Mutex::new(State { index, ..State::default() });
        let (building, saving, fresh) = (Mutex::new(()), Mutex::new(()), Fresh::default());
        let inner = Inner {
            disk,
            config,
            clients: Clients::default(),
            manifests: ManifestCache::default(),
            compressed: CompressedLayers::default(),
            pulls: Pulls::default(),
            heir: OnceLock::new(),
            logins: OnceLock::new(),
            own_registry: OnceLock::new(),
            building,
            saving,
            fresh,
            state,
        };
        inner.load_cache();
        inner.sweep()?;
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Imports every image of an OCI archive or a `docker save` archive, plain, gzip or zstd. `name` replaces the name in the archive,
    /// which must then hold one image.
    ///
    /// # Errors
    /// Why the archive, a layer or a digest in it was refused; nothing of the archive is visible then.
    pub async fn import(&self, reader: impl Read + Send + 'static, name: Option<&str>) -> Result<Vec<Image>, ImageError> {
        let name = name.map(str::parse::<ImageRef>).transpose()?;
        let inner = Arc::clone(&self.inner);
        blocking(move || archive::import(&inner, reader, name.as_ref())).await
    }

    /// Pulls an image, also when one of that name is here already. Concurrent pulls of one image with the same credentials (name and
    /// password) are one pull. `progress` is called from async workers and must not block.
    ///
    /// # Errors
    /// The true cause: [`ImageError::NotAuthorised`], [`ImageError::NotFound`], [`ImageError::Unreachable`], [`ImageError::Registry`], or
    /// why the content was refused; nothing of the image is visible then.
    pub async fn pull(
        &self,
        image: &ImageRef,
        credentials: Option<(String, String)>,
        progress: impl Fn(PullProgress) + Send + Sync + 'static,
    ) -> Result<Image, ImageError> {
        pull::pull(&self.inner, image, credentials, Arc::new(progress)).await
    }

    /// The image that a reference means, pulled when it is not here, with the promise that it stays. An image that is here costs no call
    /// to a registry.
    ///
    /// # Errors
    /// As [`ImageStore::pull`].
    pub async fn ensure(&self, reference: &str) -> Result<(Image, Hold), ImageError> {
        if let Ok(found) = self.take(reference) {
            return Ok(found);
        }
        let pulled = self.pull(&reference.parse()?, None, |_| {}).await?;
        self.take(&pulled.digest)
    }

    fn take(&self, reference: &str) -> Result<(Image, Hold), ImageError> {
        let hold = self.hold(reference)?;
        let state = self.inner.state();
        let image = state.index.image(state.index.find(hold.digest.as_str())?, &self.inner.disk);
        drop(state);
        Ok((image, hold))
    }

    /// What a tag means now, as a digest that means it for ever: its registry's word. An image that was imported under this name is its own,
    /// so no registry is asked: its id.
    ///
    /// # Errors
    /// Why the registry does not say.
    pub async fn look_up(&self, image: &ImageRef) -> Result<String, ImageError> {
        let imported =
            self.inner.state().index.find(&image.to_string()).ok().filter(|found| !found.fetched).map(|found| found.id.to_string());
        match imported {
            Some(id) => Ok(id),
            None => pull::look_up(&self.inner, image).await,
        }
    }

    /// The image that a reference means here: a name (normalised as docker does), a digest, an id or a unique beginning of one. Never
    /// asks a registry.
    #[must_use]
    pub fn resolve(&self, reference: &str) -> Option<Image> {
        let state = self.inner.state();
        let record = state.index.find(reference).ok()?;
        Some(state.index.image(record, &self.inner.disk))
    }

    /// Every image, ordered by id.
    #[must_use]
    pub fn list(&self) -> Vec<Image> {
        let state = self.inner.state();
        let mut images: Vec<_> = state.index.records().map(|record| state.index.image(record, &self.inner.disk)).collect();
        images.sort_by(|a, b| (&a.id, &a.digest).cmp(&(&b.id, &b.digest)));
        images
    }

    /// Bytes of all unpacked layers, those that several images share counted once, and of what builds remember.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let state = self.inner.state();
        state.index.bytes() + state.cache.bytes(&state.index)
    }

    /// Marks an image as used by a container, until the promise is dropped. After a restart of the agent the runtime asks again for
    /// each container that it takes over.
    ///
    /// # Errors
    /// [`ImageError::Missing`] or [`ImageError::Ambiguous`].
    pub fn hold(&self, reference: &str) -> Result<Hold, ImageError> {
        let mut state = self.inner.state();
        let digest = state.index.find(reference)?.digest.clone();
        Ok(self.inner.hold(&mut state, digest))
    }

    /// Removes a name, and the image with it when that was its last name; given by id or digest, the image with all its names.
    /// Layers that other images share stay.
    ///
    /// # Errors
    /// [`ImageError::InUse`] while containers use the image; [`ImageError::Missing`] or [`ImageError::Ambiguous`].
    pub async fn remove(&self, reference: &str) -> Result<Removed, ImageError> {
        let inner = Arc::clone(&self.inner);
        let reference = reference.to_owned();
        blocking(move || reclaim::remove(&inner, &reference)).await
    }

    /// Takes a name away, if an image has it. The image stays, also when that was its last one.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn untag(&self, name: &ImageRef) -> Result<Removed, ImageError> {
        let (inner, name) = (Arc::clone(&self.inner), name.to_string());
        blocking(move || reclaim::untag(&inner, name)).await
    }

    /// Gives up what builds remember beyond images, but for the steps that `stays` says it of. It is told when each was made, by RFC 3339.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn forget_steps(&self, stays: impl Fn(&str) -> bool + Send + 'static) -> Result<Removed, ImageError> {
        let inner = Arc::clone(&self.inner);
        blocking(move || reclaim::forget_steps(&inner, stays)).await
    }

    /// Removes the images that no container uses and no tag names, and what builds remember beyond images; with `all` also images that a tag
    /// names.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn prune(&self, all: bool) -> Result<Removed, ImageError> {
        let inner = Arc::clone(&self.inner);
        blocking(move || reclaim::prune(&inner, all)).await
    }

    /// Removes unused images while the disk is nearly full, the longest unused first. Only such as a registry has: they can come again.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn make_room(&self) -> Result<Removed, ImageError> {
        let inner = Arc::clone(&self.inner);
        blocking(move || inner.make_room(0)).await
    }
}

impl std::fmt::Debug for ImageStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ImageStore").field("dir", &self.inner.disk.root()).finish_non_exhaustive()
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.store.inner.disk.touch(&self.digest);
        release(&mut self.store.inner.state().holds, &self.digest);
    }
}

impl Inner {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn building(&self) -> MutexGuard<'_, ()> {
        self.building.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps an image that is in the index.
    fn hold(self: &Arc<Self>, state: &mut State, digest: Digest) -> Hold {
        *state.holds.entry(digest.clone()).or_default() += 1;
        Hold { store: ImageStore { inner: Arc::clone(self) }, digest }
    }

    /// Starts keeping content that is not part of an image yet.
    pub(crate) fn pins(self: &Arc<Self>) -> Pins {
        Pins { inner: Arc::clone(self), digests: Vec::new() }
    }
}

/// Content that must not be swept away while an import or pull works on it.
pub(crate) struct Pins {
    inner: Arc<Inner>,
    digests: Vec<Digest>,
}

impl Pins {
    /// Keeps this content as long as `self` lives.
    pub(crate) fn add(&mut self, digest: &Digest) {
        *self.inner.state().pins.entry(digest.clone()).or_default() += 1;
        self.digests.push(digest.clone());
    }

    /// The content is part of images now. What they do not need any more, their packed layers, goes, unless another pull works on it.
    pub(crate) fn settle(mut self) {
        let mut state = self.inner.state();
        let needed = state.index.blobs();
        let mut left = Vec::new();
        for digest in std::mem::take(&mut self.digests) {
            release(&mut state.pins, &digest);
            if !needed.contains(&digest) && !state.pins.contains_key(&digest) {
                left.extend(self.inner.disk.take_out(&digest).map(|file| (digest, file)));
            }
        }
        drop(state);
        if let Some(heir) = self.inner.heir.get() {
            left.iter().for_each(|(digest, file)| heir(digest.as_str(), file));
        }
    }
}

impl Drop for Pins {
    fn drop(&mut self) {
        let mut state = self.inner.state();
        for digest in &self.digests {
            release(&mut state.pins, digest);
        }
    }
}

fn release(counts: &mut BTreeMap<Digest, usize>, digest: &Digest) {
    match counts.get_mut(digest) {
        Some(count) if *count > 1 => *count -= 1,
        Some(_) | None => drop(counts.remove(digest)),
    }
}

/// Runs work that blocks on the disk away from the async workers.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, ImageError> + Send + 'static) -> Result<T, ImageError> {
    let joined = tokio::task::spawn_blocking(work).await;
    joined.unwrap_or_else(|error| Err(ImageError::io("image work was broken off", std::io::Error::other(error))))
}

#[cfg(test)]
mod tests;
