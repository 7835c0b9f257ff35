//! The build cache, which maps the cache key of a build step to the layer that the step produced.
//!
//! Cached layers are stored like image layers. They are evicted before any image, least recently
//! used first. Only layers that belong to no image count against the size limit. The cache has its
//! own index file; if an entry is lost or inconsistent, the step simply runs again.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};

use cluster_async::compile_once;
use cluster_oci::Digest;
use serde::{Deserialize, Serialize};

use super::index::{Index, LayerRecord};
use super::ingest::chain_id;
use super::reclaim::{self, Removed};
use super::{ImageStore, Inner, State, blocking, release};
use crate::TempTree;
use crate::error::ImageError;
use crate::layer::{self, LayerInfo};

/// The version of the cache file format.
const VERSION: u32 = 2;
/// By default, the cache is limited to the disk size divided by this number, up to
/// [`MAX_DEFAULT_BYTES`].
const DEFAULT_DISK_DIVISOR: u64 = 10;
const MAX_DEFAULT_BYTES: u64 = 20 << 30;
/// The size that each cached step counts toward the cache limit in addition to its files.
const STEP_OVERHEAD_BYTES: u64 = 1 << 10;

/// The build cache of a store.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct BuildCache {
    version: u32,
    /// The cached steps, by cache key.
    steps: BTreeMap<Digest, CachedStep>,
    /// All layers that cached steps or running builds use, by directory name.
    layers: BTreeMap<Digest, LayerRecord>,
    /// The number of builds that use each layer.
    #[serde(skip)]
    users: BTreeMap<Digest, usize>,
    /// A logical clock that advances each time a step is used.
    clock: u64,
    /// Whether the cache needs to be saved. Cache hits alone do not set this; they are saved with
    /// the next change.
    #[serde(skip)]
    is_changed: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct CachedStep {
    digest: Digest,
    #[serde(rename = "folder")]
    directory: Digest,
    created: String,
    /// The value of the logical clock when the step was last used.
    used: u64,
}

/// A layer that a build uses. It stays in the store until this value is dropped.
#[derive(Debug, Clone)]
pub struct Layer {
    pub(super) digest: Digest,
    pub(super) directory: Digest,
    pub(super) record: LayerRecord,
    created: String,
    path: PathBuf,
    _use: Option<Arc<LayerGuard>>,
}

#[derive(Debug)]
struct LayerGuard {
    store: ImageStore,
    directory: Digest,
}

impl Drop for LayerGuard {
    fn drop(&mut self) {
        release(&mut self.store.inner.state().cache.users, &self.directory);
    }
}

impl Layer {
    /// Creates a handle to a layer of an image on which the caller holds a lease.
    pub(super) fn of_image(digest: Digest, directory: Digest, record: LayerRecord, path: PathBuf) -> Self {
        Self { digest, directory, record, created: String::new(), path, _use: None }
    }

    /// Returns the digest of the uncompressed tar, `sha256:…`.
    #[must_use]
    pub fn digest(&self) -> &str {
        self.digest.as_str()
    }

    /// Returns the layer's directory, which must not be modified.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the creation time, in RFC 3339 format.
    #[must_use]
    pub fn created(&self) -> &str {
        &self.created
    }
}

impl ImageStore {
    /// Stores the directory that a build step wrote as a layer on top of `below` (lowest first).
    /// Timestamps after `latest`, in seconds, are clamped to `latest`.
    ///
    /// # Errors
    /// Fails on a disk error.
    #[compile_once]
    pub async fn add_layer(&self, written: PathBuf, below: Vec<Layer>, latest: Option<i64>, created: String) -> Result<Layer, ImageError> {
        let store = self.clone();
        blocking(move || store.add_layer_blocking(&written, &below, latest, created)).await
    }

    fn add_layer_blocking(&self, written: &Path, below: &[Layer], latest: Option<i64>, created: String) -> Result<Layer, ImageError> {
        let paths: Vec<PathBuf> = below.iter().map(|layer| layer.path.clone()).collect();
        let measured = layer::measure(written, &paths, latest).map_err(|error| ImageError::io("failed to read a built layer", error))?;
        let LayerInfo { digest, packed, size, uses_lower } = measured;
        // A layer with opaque directories depends on its lower layers, so it is stored under its
        // chain ID.
        let stack = below.iter().map(|layer| &layer.digest).chain([&digest]);
        let whole = stack.fold(None, |below, layer| Some(chain_id(below.as_ref(), layer)));
        let directory = whole.filter(|_| uses_lower).unwrap_or_else(|| digest.clone());
        let record = LayerRecord { size, copied: 0, uses_lower, packed };
        let trash = self.inner.disk.temp_dir()?;
        let mut state = self.inner.state();
        self.inner.install_layer(&state, &directory, written, &trash)?;
        state.cache.layers.insert(directory.clone(), record);
        Ok(self.acquire_layer(&mut state, digest, directory, record, created))
    }

    fn acquire_layer(&self, state: &mut State, digest: Digest, directory: Digest, record: LayerRecord, created: String) -> Layer {
        *state.cache.users.entry(directory.clone()).or_default() += 1;
        let path = self.inner.disk.layer(&directory);
        let using = LayerGuard { store: self.clone(), directory: directory.clone() };
        Layer { digest, directory, record, created, path, _use: Some(Arc::new(using)) }
    }

    /// Returns the cached layer of a step, if any.
    #[must_use]
    pub fn cached_step(&self, key: &str) -> Option<Layer> {
        let key = Digest::parse_sha256(key).ok()?;
        let mut state = self.inner.state();
        let turn = state.cache.tick();
        let step = state.cache.steps.get_mut(&key)?;
        step.used = turn;
        let step = step.clone();
        let record = state.cache.layers.get(&step.directory).copied().filter(|_| self.inner.disk.layer(&step.directory).is_dir());
        let Some(record) = record else {
            // The layer's directory was deleted externally.
            state.cache.steps.remove(&key);
            state.cache.is_changed = true;
            return None;
        };
        Some(self.acquire_layer(&mut state, step.digest, step.directory, record, step.created))
    }

    /// Adds a step's layer to the cache.
    pub fn cache_step(&self, key: &str, layer: &Layer) {
        let Ok(key) = Digest::parse_sha256(key) else { return };
        let mut state = self.inner.state();
        let (used, Layer { digest, directory, created, .. }) = (state.cache.tick(), layer.clone());
        state.cache.steps.insert(key, CachedStep { digest, directory, created, used });
        state.cache.is_changed = true;
    }

    /// Evicts entries above the size limit and saves the cache. Call this after each build.
    ///
    /// # Errors
    /// Fails on a disk error. Unsaved entries are then lost when the process exits.
    #[compile_once]
    pub async fn flush_build_cache(&self) -> Result<(), ImageError> {
        let inner = Arc::clone(&self.inner);
        blocking(move || reclaim::change(&inner, |_| Ok(Removed::default())).map(drop)).await
    }
}

impl BuildCache {
    fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    pub(super) fn layer(&self, directory: &Digest) -> Option<&LayerRecord> {
        self.layers.get(directory)
    }

    /// Returns each layer that belongs to no image, with its size and whether a build is using it.
    pub(super) fn cache_only_layers(&self, index: &Index) -> impl Iterator<Item = (&Digest, u64, bool)> {
        let layers = self.layers.iter().filter(|(directory, _)| index.layer(directory).is_none());
        layers.map(|(directory, layer)| (directory, layer.size, self.users.contains_key(directory)))
    }

    /// Returns the total size of the layers that belong to no image.
    pub(super) fn bytes(&self, index: &Index) -> u64 {
        self.cache_only_layers(index).map(|(_, size, _)| size).sum()
    }

    /// Evicts steps until the cache fits within `cap`. Returns the number of bytes freed.
    pub(super) fn trim(&mut self, index: &Index, cap: u64) -> u64 {
        let free = self.remove_unused_layers(index);
        let all = self.bytes(index) + self.steps.len() as u64 * STEP_OVERHEAD_BYTES;
        free + if all > cap { self.evict(index, all - cap, STEP_OVERHEAD_BYTES, |_| false) } else { 0 }
    }

    /// Evicts steps, least recently used first, until `bytes` are freed. Returns the size of the
    /// removed layers. `stays` exempts steps by the time of their creation.
    pub(super) fn evict(&mut self, index: &Index, bytes: u64, for_a_step: u64, stays: impl Fn(&str) -> bool) -> u64 {
        let mut steps: Vec<(u64, Digest)> =
            self.steps.iter().filter(|(_, step)| !stays(&step.created)).map(|(key, step)| (step.used, key.clone())).collect();
        steps.sort_unstable();
        let mut sharing: BTreeMap<Digest, usize> = BTreeMap::new();
        self.steps.values().for_each(|step| *sharing.entry(step.directory.clone()).or_default() += 1);
        let (mut given, mut free) = (0, 0);
        for (_, key) in steps {
            if given + free >= bytes {
                break;
            }
            let Some(CachedStep { directory, .. }) = self.steps.remove(&key) else { continue };
            (given, self.is_changed) = (given + for_a_step, true);
            release(&mut sharing, &directory);
            if !sharing.contains_key(&directory) && !self.users.contains_key(&directory) {
                let layer = self.layers.remove(&directory).filter(|_| index.layer(&directory).is_none());
                free += layer.map_or(0, |layer| layer.size);
            }
        }
        free
    }

    /// Removes the steps whose layers belong to no image, unless `stays` returns true for their
    /// creation time. Layers that builds are using are kept. Returns the number of bytes freed.
    pub(super) fn clear(&mut self, index: &Index, stays: impl Fn(&str) -> bool) -> u64 {
        self.steps.retain(|_, step| index.layer(&step.directory).is_some() || stays(&step.created));
        self.is_changed = true;
        self.remove_unused_layers(index)
    }

    /// Removes the layers that no cached step or running build uses. Returns the number of bytes
    /// freed, which excludes layers that an image still uses.
    fn remove_unused_layers(&mut self, index: &Index) -> u64 {
        let known: BTreeSet<&Digest> = self.steps.values().map(|step| &step.directory).collect();
        let users = &self.users;
        let gone = self.layers.extract_if(.., |directory, _| !known.contains(directory) && !users.contains_key(directory));
        gone.filter(|(directory, _)| index.layer(directory).is_none()).map(|(_, layer)| layer.size).sum()
    }
}

impl Inner {
    /// Returns the size limit of the cache in bytes.
    pub(super) fn cache_limit(&self) -> u64 {
        let usual = || self.disk.space().map_or(0, |(_, size)| (size / DEFAULT_DISK_DIVISOR).min(MAX_DEFAULT_BYTES));
        self.config.cache.unwrap_or_else(usual)
    }

    /// Loads the cache file. Steps whose layer is missing are dropped.
    pub(super) fn load_cache(&self) {
        let read = std::fs::read(self.disk.cache()).ok().and_then(|bytes| serde_json::from_slice::<BuildCache>(&bytes).ok());
        let Some(mut cache) = read.filter(|cache| cache.version == VERSION) else { return };
        cache.layers.retain(|directory, _| self.disk.layer(directory).is_dir());
        cache.steps.retain(|_, step| cache.layers.contains_key(&step.directory));
        self.state().cache = cache;
    }

    /// Saves the cache file if the cache has changed.
    pub(super) fn save_cache(&self) -> Result<(), ImageError> {
        let _saving = self.saving.lock().unwrap_or_else(PoisonError::into_inner);
        let mut state = self.state();
        if !std::mem::take(&mut state.cache.is_changed) {
            return Ok(());
        }
        state.cache.version = VERSION;
        let bytes = serde_json::to_vec(&state.cache);
        drop(state);
        let saved = bytes.map_err(|error| ImageError::io("failed to write the build cache", io::Error::other(error)));
        let saved = saved.and_then(|bytes| self.fresh.flush(&self.disk).and_then(|()| self.disk.replace(&self.disk.cache(), &bytes)));
        saved.inspect_err(|_| self.state().cache.is_changed = true)
    }

    /// Moves a layer's directory into the store, unless the layer is already present.
    pub(super) fn install_layer(&self, state: &State, directory: &Digest, from: &Path, trash: &TempTree) -> Result<(), ImageError> {
        if state.index.layer(directory).is_some() || state.cache.layer(directory).is_some() {
            return Ok(());
        }
        let place = self.disk.layer(directory);
        // Remove any unreferenced directory that an earlier failed attempt left behind.
        self.disk.discard(&place, trash)?;
        std::fs::rename(from, &place).map_err(|error| ImageError::io(format!("failed to store layer {directory}"), error))?;
        self.fresh.add(place);
        Ok(())
    }
}
