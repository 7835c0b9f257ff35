//! What the steps of builds have made, by what they depend on: a step that was done before has its layer here.
//!
//! Layers are folders of the store like those of images, and are given up before any image is, those that were unused for longest first. Only what
//! no image has counts against the cap. A file of its own says what is here. Whatever of it is lost, or does not fit together, is a step that runs again.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};

use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::admit::chain;
use super::index::{Index, LayerRecord};
use super::reclaim::{self, Removed};
use super::{ImageStore, Inner, State, blocking, release};
use crate::digest::Digest;
use crate::error::ImageError;
use crate::layer::{self, Measure};

/// The form of the file that this program writes and reads.
const VERSION: u32 = 2;
/// What the cache may have when nothing else is said: this part of the disk, and not more than is enough.
const PART: u64 = 10;
const ENOUGH: u64 = 20 << 30;
/// What a step costs beside its files.
const STEP_BYTES: u64 = 1 << 10;

/// The cache of a store.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Cache {
    version: u32,
    /// By the key of the step.
    steps: BTreeMap<Digest, Step>,
    /// All layers that are kept for steps or builds, by the name of their folder.
    layers: BTreeMap<Digest, LayerRecord>,
    /// How many builds work with each layer.
    #[serde(skip)]
    users: BTreeMap<Digest, usize>,
    /// Counts the uses of steps.
    clock: u64,
    /// It is another one than on the disk. Uses alone are written with the next step.
    #[serde(skip)]
    is_changed: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Step {
    digest: Digest,
    folder: Digest,
    created: String,
    /// Its turn among all uses of steps.
    used: u64,
}

/// A layer that a build has. It stays in the store as long as this lives.
#[derive(Debug, Clone)]
pub struct Layer {
    pub(super) digest: Digest,
    pub(super) folder: Digest,
    pub(super) record: LayerRecord,
    created: String,
    path: PathBuf,
    _use: Option<Arc<Use>>,
}

#[derive(Debug)]
struct Use {
    store: ImageStore,
    folder: Digest,
}

impl Drop for Use {
    fn drop(&mut self) {
        release(&mut self.store.inner.state().cache.users, &self.folder);
    }
}

impl Layer {
    /// One of an image that somebody holds.
    pub(super) fn of_image(digest: Digest, folder: Digest, record: LayerRecord, path: PathBuf) -> Self {
        Self { digest, folder, record, created: String::new(), path, _use: None }
    }

    /// The digest of its uncompressed tar, `sha256:…`.
    #[must_use]
    pub fn digest(&self) -> &str {
        self.digest.as_str()
    }

    /// Its folder. Nobody may write there.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// When it was made, by RFC 3339.
    #[must_use]
    pub fn created(&self) -> &str {
        &self.created
    }
}

impl ImageStore {
    /// Takes a folder that a step wrote on top of other layers, lowest first. Times after `latest`, in seconds, become that.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn take_layer(&self, written: PathBuf, below: Vec<Layer>, latest: Option<i64>, created: String) -> Result<Layer, ImageError> {
        let store = self.clone();
        blocking(move || store.keep_layer(&written, &below, latest, created)).await
    }

    fn keep_layer(&self, written: &Path, below: &[Layer], latest: Option<i64>, created: String) -> Result<Layer, ImageError> {
        let paths: Vec<PathBuf> = below.iter().map(|layer| layer.path.clone()).collect();
        let measured = layer::measure(written, &paths, latest).map_err(|error| ImageError::io("read a layer that was built", error))?;
        let Measure { digest, packed, size, uses_lower } = measured;
        // What hides something below is another folder on top of other layers.
        let stack = below.iter().map(|layer| &layer.digest).chain([&digest]);
        let whole = stack.fold(None, |below, layer| Some(chain(below.as_ref(), layer)));
        let folder = whole.filter(|_| uses_lower).unwrap_or_else(|| digest.clone());
        let record = LayerRecord { size, copied: 0, uses_lower, packed };
        let trash = self.inner.disk.temp_dir()?;
        let mut state = self.inner.state();
        self.inner.place(&state, &folder, written, &trash)?;
        state.cache.layers.insert(folder.clone(), record);
        Ok(self.used(&mut state, digest, folder, record, created))
    }

    fn used(&self, state: &mut State, digest: Digest, folder: Digest, record: LayerRecord, created: String) -> Layer {
        *state.cache.users.entry(folder.clone()).or_default() += 1;
        let path = self.inner.disk.layer(&folder);
        let using = Use { store: self.clone(), folder: folder.clone() };
        Layer { digest, folder, record, created, path, _use: Some(Arc::new(using)) }
    }

    /// The layer of a step that was done before.
    #[must_use]
    pub fn recall(&self, key: &str) -> Option<Layer> {
        let key = Digest::parse(key).ok()?;
        let mut state = self.inner.state();
        let turn = state.cache.turn();
        let step = state.cache.steps.get_mut(&key)?;
        step.used = turn;
        let step = step.clone();
        let record = state.cache.layers.get(&step.folder).copied().filter(|_| self.inner.disk.layer(&step.folder).is_dir());
        let Some(record) = record else {
            // Somebody took it away behind our back.
            state.cache.steps.remove(&key);
            state.cache.is_changed = true;
            return None;
        };
        Some(self.used(&mut state, step.digest, step.folder, record, step.created))
    }

    /// Remembers what a step made.
    pub fn remember(&self, key: &str, layer: &Layer) {
        let Ok(key) = Digest::parse(key) else { return };
        let mut state = self.inner.state();
        let (used, Layer { digest, folder, created, .. }) = (state.cache.turn(), layer.clone());
        state.cache.steps.insert(key, Step { digest, folder, created, used });
        state.cache.is_changed = true;
    }

    /// Writes down what is remembered, and gives up what is too much. To be called when a build has ended.
    ///
    /// # Errors
    /// When the disk fails: what was remembered since is lost with this process.
    pub async fn settle(&self) -> Result<(), ImageError> {
        let inner = Arc::clone(&self.inner);
        blocking(move || reclaim::change(&inner, |_| Ok(Removed::default())).map(drop)).await
    }
}

impl Cache {
    fn turn(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    pub(super) fn layer(&self, folder: &Digest) -> Option<&LayerRecord> {
        self.layers.get(folder)
    }

    /// The layers that no image has, their bytes, and whether a build works with them.
    pub(super) fn beyond(&self, index: &Index) -> impl Iterator<Item = (&Digest, u64, bool)> {
        let layers = self.layers.iter().filter(|(folder, _)| index.layer(folder).is_none());
        layers.map(|(folder, layer)| (folder, layer.size, self.users.contains_key(folder)))
    }

    /// Bytes of layers that no image has.
    pub(super) fn bytes(&self, index: &Index) -> u64 {
        self.beyond(index).map(|(_, size, _)| size).sum()
    }

    /// What it has beyond a cap, given up. Bytes of files that are free with that.
    pub(super) fn trim(&mut self, index: &Index, cap: u64) -> u64 {
        let free = self.forget_layers(index);
        let all = self.bytes(index) + self.steps.len() as u64 * STEP_BYTES;
        free + if all > cap { self.give_up(index, all - cap, STEP_BYTES) } else { 0 }
    }

    /// Gives up steps, those first that were unused for longest, until so many bytes are free. Bytes of files that are.
    pub(super) fn give_up(&mut self, index: &Index, bytes: u64, for_a_step: u64) -> u64 {
        let mut steps: Vec<(u64, Digest)> = self.steps.iter().map(|(key, step)| (step.used, key.clone())).collect();
        steps.sort_unstable();
        let mut sharing: BTreeMap<Digest, usize> = BTreeMap::new();
        self.steps.values().for_each(|step| *sharing.entry(step.folder.clone()).or_default() += 1);
        let (mut given, mut free) = (0, 0);
        for (_, key) in steps {
            if given + free >= bytes {
                break;
            }
            let Some(Step { folder, .. }) = self.steps.remove(&key) else { continue };
            (given, self.is_changed) = (given + for_a_step, true);
            release(&mut sharing, &folder);
            if !sharing.contains_key(&folder) && !self.users.contains_key(&folder) {
                let layer = self.layers.remove(&folder).filter(|_| index.layer(&folder).is_none());
                free += layer.map_or(0, |layer| layer.size);
            }
        }
        free
    }

    /// Gives up all that no image has, but for what builds work with, and what stays for the time that it was made. Bytes that are free with that.
    pub(super) fn clear(&mut self, index: &Index, stays: impl Fn(&str) -> bool) -> u64 {
        self.steps.retain(|_, step| index.layer(&step.folder).is_some() || stays(&step.created));
        self.is_changed = true;
        self.forget_layers(index)
    }

    /// Forgets the layers that no step and no build has; the bytes of those that no image has either.
    fn forget_layers(&mut self, index: &Index) -> u64 {
        let known: BTreeSet<&Digest> = self.steps.values().map(|step| &step.folder).collect();
        let users = &self.users;
        let gone = self.layers.extract_if(.., |folder, _| !known.contains(folder) && !users.contains_key(folder));
        gone.filter(|(folder, _)| index.layer(folder).is_none()).map(|(_, layer)| layer.size).sum()
    }
}

impl Inner {
    /// Bytes that the cache may have.
    pub(super) fn cap(&self) -> u64 {
        let usual = || self.disk.space().map_or(0, |(_, size)| (size / PART).min(ENOUGH));
        self.config.cache.unwrap_or_else(usual)
    }

    /// Reads what an earlier process remembered. A step without its layer is forgotten.
    pub(super) fn load_cache(&self) {
        let read = std::fs::read(self.disk.cache()).ok().and_then(|bytes| serde_json::from_slice::<Cache>(&bytes).ok());
        let Some(mut cache) = read.filter(|cache| cache.version == VERSION) else { return };
        cache.layers.retain(|folder, _| self.disk.layer(folder).is_dir());
        cache.steps.retain(|_, step| cache.layers.contains_key(&step.folder));
        self.state().cache = cache;
    }

    /// Writes what is remembered, when that is another than on the disk.
    pub(super) fn save_cache(&self) -> Result<(), ImageError> {
        let _saving = self.saving.lock().unwrap_or_else(PoisonError::into_inner);
        let mut state = self.state();
        if !std::mem::take(&mut state.cache.is_changed) {
            return Ok(());
        }
        state.cache.version = VERSION;
        let bytes = serde_json::to_vec(&state.cache);
        drop(state);
        let saved = bytes.map_err(|error| ImageError::io("write the cache of builds", io::Error::other(error)));
        let saved = saved.and_then(|bytes| self.fresh.flush(&self.disk).and_then(|()| self.disk.replace(&self.disk.cache(), &bytes)));
        saved.inspect_err(|_| self.state().cache.is_changed = true)
    }

    /// Puts the folder of a layer where it belongs, unless it is there.
    pub(super) fn place(&self, state: &State, folder: &Digest, from: &Path, trash: &TempDir) -> Result<(), ImageError> {
        if state.index.layer(folder).is_some() || state.cache.layer(folder).is_some() {
            return Ok(());
        }
        let place = self.disk.layer(folder);
        // A leftover of an attempt that failed right here; nobody knows it.
        self.disk.discard(&place, trash)?;
        std::fs::rename(from, &place).map_err(|error| ImageError::io(format!("store layer {folder}"), error))?;
        self.fresh.add(place);
        Ok(())
    }
}
