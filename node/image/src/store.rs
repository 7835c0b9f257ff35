//! The image store: a directory with blobs by digest, unpacked layers and an index.
//!
//! An image only becomes visible when it is complete. Content is verified, unpacked into a
//! temporary directory, synced and renamed, and the index is written last. Anything that the index
//! does not reference is deleted when the store is opened.

mod blobs;
mod built;
mod cache;
mod disk;
mod disk_usage;
mod gc;
mod index;
mod ingest;
mod reclaim;
mod remote;
mod unsynced;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use cluster_async::compile_once;
use cluster_oci::Digest;
use cluster_types::ImageRef;

use crate::archive;
use crate::error::ImageError;
use crate::image::Image;
use crate::pull::{self, Clients, CompressedLayers, LoginProvider, ManifestCache, Mirror, PullProgress, Pulls};

pub use blobs::{LayerSink, LocalBlob};
pub use built::{BaseImage, BuiltImage, HistoryEntry};
use cache::BuildCache;
pub use cache::Layer;
pub(crate) use disk::Disk;
use index::Index;
pub(crate) use ingest::Candidate;
pub use reclaim::Removed;
use unsynced::UnsyncedPaths;

/// The configuration of an image store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreConfig {
    /// Registries, as `host[:port]` or as subnets, whose certificates are not verified and that may
    /// use plain HTTP. All others need HTTPS, except on loopback.
    pub insecure: Vec<String>,
    /// The token servers that may receive a registry's password, as pairs of registry and token
    /// server. Both are given as `host[:port]`.
    pub token_servers: Vec<(String, String)>,
    /// Mirrors, in the order in which they are tried.
    pub mirrors: Vec<Mirror>,
    /// Directories with one subdirectory of certificates for each registry, like Docker's
    /// `/etc/docker/certs.d`.
    pub certificate_dirs: Vec<PathBuf>,
    /// The delay before the first retry of a request. It doubles with each further attempt.
    pub retry_pause: Duration,
    /// The timeout for a registry's response, and for each further 64 KiB of a download.
    pub stall_timeout: Duration,
    /// The size limit of the build cache in bytes, excluding layers that belong to images. Defaults
    /// to a tenth of the disk, up to 20 GiB.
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
    layer_sink: OnceLock<LayerSink>,
    pub(crate) logins: OnceLock<LoginProvider>,
    /// The address of the cluster registry on this host.
    pub(crate) own_registry: OnceLock<String>,
    /// Whether this host's instance of the cluster registry is about to start.
    pub(crate) awaits_registry: tokio::sync::watch::Sender<bool>,
    /// Held while layers are unpacked or deleted, so that these operations never see each other's
    /// partial state.
    building: Mutex<()>,
    /// Held while the build cache file is written.
    saving: Mutex<()>,
    /// The paths that may not have been synced to disk yet.
    fresh: UnsyncedPaths,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    index: Index,
    cache: BuildCache,
    /// Reference counts of blobs that belong to a running import or pull and are not in the index
    /// yet.
    pins: BTreeMap<Digest, usize>,
    /// The number of leases on each image, by manifest digest.
    holds: BTreeMap<Digest, usize>,
}

/// A guard that marks an image as in use. The image cannot be removed until the lease is dropped.
#[derive(Debug)]
pub struct Lease {
    store: ImageStore,
    digest: Digest,
}

impl ImageStore {
    /// Opens the store in `dir` with the default configuration, which requires HTTPS for
    /// registries. Creates `dir` with mode 0700 if it is missing.
    ///
    /// # Errors
    /// Returns [`ImageError::Locked`] if another process has the store open, or [`ImageError::Io`]
    /// on a disk error.
    pub fn open(dir: &Path) -> Result<Self, ImageError> {
        Self::open_with(dir, StoreConfig::default())
    }

    /// Opens the store in `dir` with the given configuration.
    ///
    /// # Errors
    /// See [`ImageStore::open`].
    pub fn open_with(dir: &Path, config: StoreConfig) -> Result<Self, ImageError> {
        let disk = Disk::open(dir)?;
        let index = index::load(&disk)?;
        let state = Mutex::new(State { index, ..State::default() });
        let (building, saving, fresh) = (Mutex::new(()), Mutex::new(()), UnsyncedPaths::default());
        let inner = Inner {
            disk,
            config,
            clients: Clients::default(),
            manifests: ManifestCache::default(),
            compressed: CompressedLayers::default(),
            pulls: Pulls::default(),
            layer_sink: OnceLock::new(),
            logins: OnceLock::new(),
            own_registry: OnceLock::new(),
            awaits_registry: tokio::sync::watch::Sender::new(false),
            building,
            saving,
            fresh,
            state,
        };
        inner.load_cache();
        inner.sweep()?;
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Imports every image from an OCI or `docker save` archive, which may be compressed. If `name`
    /// is given, it replaces the name in the archive, which must then contain exactly one image.
    ///
    /// # Errors
    /// Fails if the archive, a layer or a digest is invalid. No partial image is visible
    /// afterwards.
    pub async fn import(&self, reader: impl Read + Send + 'static, name: Option<&str>) -> Result<Vec<Image>, ImageError> {
        let name = name.map(str::parse::<ImageRef>).transpose()?;
        let inner = Arc::clone(&self.inner);
        blocking(move || archive::import(&inner, reader, name.as_ref())).await
    }

    /// Pulls an image, even if one with that name is already present. Concurrent pulls of the same
    /// image with the same credentials are merged. `progress` is called on async worker threads and
    /// must not block.
    ///
    /// # Errors
    /// Returns [`ImageError::NotAuthorized`], [`ImageError::NotFound`],
    /// [`ImageError::Unreachable`], [`ImageError::Registry`], or the reason why the content is
    /// invalid. No partial image is visible afterwards.
    pub async fn pull(
        &self,
        image: &ImageRef,
        credentials: Option<(String, String)>,
        progress: impl Fn(PullProgress) + Send + Sync + 'static,
    ) -> Result<Image, ImageError> {
        pull::pull(&self.inner, image, credentials, Arc::new(progress)).await
    }

    /// Returns an image and a lease on it, and pulls the image first if it is missing. No registry
    /// is contacted if the image is present.
    ///
    /// # Errors
    /// See [`ImageStore::pull`].
    #[compile_once]
    pub async fn ensure(&self, reference: &str) -> Result<(Image, Lease), ImageError> {
        if let Ok(found) = self.lease_image(reference) {
            return Ok(found);
        }
        let pulled = self.pull(&reference.parse()?, None, |_| {}).await?;
        self.lease_image(&pulled.digest)
    }

    fn lease_image(&self, reference: &str) -> Result<(Image, Lease), ImageError> {
        let hold = self.lease(reference)?;
        let state = self.inner.state();
        let image = state.index.image(state.index.find(hold.digest.as_str())?, &self.inner.disk);
        drop(state);
        Ok((image, hold))
    }

    /// Returns the digest that a tag currently points to in its registry. If an image was imported
    /// under this name, returns its ID without contacting a registry.
    ///
    /// # Errors
    /// Fails if the registry lookup fails.
    #[compile_once]
    pub async fn resolve_tag(&self, image: &ImageRef) -> Result<String, ImageError> {
        let imported =
            self.inner.state().index.find(&image.to_string()).ok().filter(|found| !found.fetched).map(|found| found.id.to_string());
        match imported {
            Some(id) => Ok(id),
            None => pull::resolve_tag(&self.inner, image).await,
        }
    }

    /// Finds a local image by name (normalized as in Docker), digest, ID or unique ID prefix. Never
    /// contacts a registry.
    #[must_use]
    pub fn resolve(&self, reference: &str) -> Option<Image> {
        let state = self.inner.state();
        let record = state.index.find(reference).ok()?;
        Some(state.index.image(record, &self.inner.disk))
    }

    /// Returns all images, ordered by ID.
    #[must_use]
    pub fn list(&self) -> Vec<Image> {
        let state = self.inner.state();
        let mut images: Vec<_> = state.index.records().map(|record| state.index.image(record, &self.inner.disk)).collect();
        images.sort_by(|a, b| (&a.id, &a.digest).cmp(&(&b.id, &b.digest)));
        images
    }

    /// Returns the total size in bytes of the unpacked layers and the build cache. Shared layers
    /// are counted once.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let state = self.inner.state();
        state.index.bytes() + state.cache.bytes(&state.index)
    }

    /// Marks an image as in use until the lease is dropped. After an agent restart, the runtime
    /// acquires a new lease for each container that it recovers.
    ///
    /// # Errors
    /// Returns [`ImageError::Missing`] or [`ImageError::Ambiguous`].
    pub fn lease(&self, reference: &str) -> Result<Lease, ImageError> {
        let mut state = self.inner.state();
        let digest = state.index.find(reference)?.digest.clone();
        Ok(self.inner.lease(&mut state, digest))
    }

    /// Removes a name, and the image too if that was its last name. Given an ID or digest, removes
    /// the image and all its names. Layers that are shared with other images are kept.
    ///
    /// # Errors
    /// Returns [`ImageError::InUse`] while containers use the image, [`ImageError::Missing`] or
    /// [`ImageError::Ambiguous`].
    #[compile_once]
    pub async fn remove(&self, reference: &str) -> Result<Removed, ImageError> {
        let inner = Arc::clone(&self.inner);
        let reference = reference.to_owned();
        blocking(move || reclaim::remove(&inner, &reference)).await
    }

    /// Removes a name, if it exists. The image is kept even if that was its last name.
    ///
    /// # Errors
    /// Fails on a disk error.
    #[compile_once]
    pub async fn untag(&self, name: &ImageRef) -> Result<Removed, ImageError> {
        let (inner, name) = (Arc::clone(&self.inner), name.to_string());
        blocking(move || reclaim::untag(&inner, name)).await
    }

    /// Removes build cache entries whose layers belong to no image, except those for which `stays`
    /// returns true. `stays` receives the entry's creation time in RFC 3339 format. With `bytes`, it
    /// removes the least recently used entries until that much has been freed.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub async fn prune_build_cache(
        &self,
        bytes: Option<u64>,
        stays: impl Fn(&str) -> bool + Send + 'static,
    ) -> Result<Removed, ImageError> {
        let inner = Arc::clone(&self.inner);
        blocking(move || reclaim::prune_build_cache(&inner, bytes, stays)).await
    }

    /// Returns the free space of the store's file system in bytes, or 0 if it cannot be read.
    #[must_use]
    pub fn free_bytes(&self) -> u64 {
        self.inner.disk.space().map_or(0, |(free, _)| free)
    }

    /// Removes unused, untagged images and the build cache entries whose layers belong to no image.
    /// With `all`, also removes unused tagged images.
    ///
    /// # Errors
    /// Fails on a disk error.
    #[compile_once]
    pub async fn prune(&self, all: bool) -> Result<Removed, ImageError> {
        let inner = Arc::clone(&self.inner);
        blocking(move || reclaim::prune(&inner, all)).await
    }

    /// Removes unused images, least recently used first, while the disk is nearly full. Only images
    /// that can be pulled again are removed.
    ///
    /// # Errors
    /// Fails on a disk error.
    #[compile_once]
    pub async fn free_space(&self) -> Result<Removed, ImageError> {
        let inner = Arc::clone(&self.inner);
        blocking(move || inner.free_space(0)).await
    }
}

impl std::fmt::Debug for ImageStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ImageStore").field("dir", &self.inner.disk.root()).finish_non_exhaustive()
    }
}

impl Drop for Lease {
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

    /// Acquires a lease on an image that is in the index.
    fn lease(self: &Arc<Self>, state: &mut State, digest: Digest) -> Lease {
        *state.holds.entry(digest.clone()).or_default() += 1;
        Lease { store: ImageStore { inner: Arc::clone(self) }, digest }
    }

    /// Creates an empty set of pins for blobs that are not part of an image yet.
    pub(crate) fn pins(self: &Arc<Self>) -> Pins {
        Pins { inner: Arc::clone(self), digests: Vec::new() }
    }
}

/// A guard that protects blobs from deletion while an import or pull uses them.
pub(crate) struct Pins {
    inner: Arc<Inner>,
    digests: Vec<Digest>,
}

impl Pins {
    /// Pins a blob until `self` is dropped.
    pub(crate) fn add(&mut self, digest: &Digest) {
        *self.inner.state().pins.entry(digest.clone()).or_default() += 1;
        self.digests.push(digest.clone());
    }

    /// Releases the pins after the images have been added. Blobs that are no longer needed (the
    /// compressed layers) are passed to the [`LayerSink`] and removed, unless another pull has
    /// pinned them.
    pub(crate) fn finish(mut self) {
        let mut state = self.inner.state();
        let needed = state.index.blobs();
        let mut left = Vec::new();
        for digest in std::mem::take(&mut self.digests) {
            release(&mut state.pins, &digest);
            if !needed.contains(&digest) && !state.pins.contains_key(&digest) {
                left.extend(self.inner.disk.detach_blob(&digest).map(|file| (digest, file)));
            }
        }
        drop(state);
        if let Some(layer_sink) = self.inner.layer_sink.get() {
            left.iter().for_each(|(digest, file)| layer_sink(digest.as_str(), file));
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

/// Runs blocking disk I/O outside the async worker threads.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, ImageError> + Send + 'static) -> Result<T, ImageError> {
    let joined = cluster_async::spawn_blocking(work).await;
    joined.unwrap_or_else(|error| Err(ImageError::io("an image store operation was aborted", std::io::Error::other(error))))
}

#[cfg(test)]
mod tests;
