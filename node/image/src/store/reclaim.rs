//! Removes images and deletes unreferenced blobs and layers.

use std::path::PathBuf;

use cluster_oci::Digest;
use cluster_types::ImageRef;

use super::index::Index;
use super::{Inner, State};
use crate::TempTree;
use crate::error::ImageError;

/// The result of a removal.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Removed {
    /// The names that were removed.
    pub names: Vec<String>,
    /// The manifest digests of the removed images. Empty if only a name was removed.
    pub digests: Vec<String>,
    /// The size of the removed layers in bytes.
    pub freed: u64,
}

/// Removes a name or an image.
pub(super) fn remove(inner: &Inner, reference: &str) -> Result<Removed, ImageError> {
    change(inner, |state| remove_reference(state, reference))
}

/// Removes a name but keeps the image.
pub(super) fn untag(inner: &Inner, name: String) -> Result<Removed, ImageError> {
    change(inner, |state| Ok(Removed { names: state.index.remove_name(&name).then_some(name).into_iter().collect(), ..Removed::default() }))
}

/// Removes build cache entries whose layers belong to no image.
pub(super) fn prune_build_cache(inner: &Inner, bytes: Option<u64>, stays: impl Fn(&str) -> bool) -> Result<Removed, ImageError> {
    change(inner, |State { index, cache, .. }| {
        let freed = match bytes {
            Some(bytes) => cache.evict(index, bytes, 0, stays),
            None => cache.clear(index, stays),
        };
        Ok(Removed { freed, ..Removed::default() })
    })
}

/// Removes unused images (only untagged ones, unless `all` is set) and build cache entries whose
/// layers belong to no image.
pub(super) fn prune(inner: &Inner, all: bool) -> Result<Removed, ImageError> {
    change(inner, |state| {
        let unused = state.index.records().map(|record| record.digest.clone()).filter(|digest| !state.holds.contains_key(digest));
        let going: Vec<Digest> = unused.filter(|digest| all || !state.index.is_tagged(digest)).collect();
        let mut removed = remove_images(state, &going);
        removed.freed += state.cache.clear(&state.index, |_| false);
        Ok(removed)
    })
}

/// Applies a change to the index, trims the build cache to its limit, and deletes any content that
/// is no longer referenced.
pub(super) fn change(inner: &Inner, change: impl FnOnce(&mut State) -> Result<Removed, ImageError>) -> Result<Removed, ImageError> {
    let building = inner.building();
    let before = inner.state().index.clone();
    let (removed, after) = {
        let mut state = inner.state();
        let mut removed = change(&mut state)?;
        let State { index, cache, .. } = &mut *state;
        removed.freed += cache.trim(index, inner.cache_limit());
        (removed, index.clone())
    };
    if removed == Removed::default() {
        return inner.save_cache().map(|()| removed);
    }
    // The in-memory index was updated first, so that nothing starts to use a removed image. It is
    // restored if saving fails.
    let trash = match inner.save(&after) {
        Ok(()) => Some(discard(inner)?),
        // There is no space even for the index, so delete the content first. After a crash here,
        // the next sweep removes any image whose layers are missing.
        Err(error) if error.is_disk_full() => {
            discard(inner).and_then(delete)?;
            inner.save(&after)?;
            None
        }
        Err(error) => {
            inner.state().index = before;
            return Err(error);
        }
    };
    inner.save_cache()?;
    drop(building);
    trash.map_or(Ok(()), delete).map(|()| removed)
}

fn remove_reference(state: &mut State, reference: &str) -> Result<Removed, ImageError> {
    let digest = state.index.find(reference)?.digest.clone();
    let names = state.index.names_of(&digest);
    let name = reference.parse::<ImageRef>().map(|image| image.to_string()).ok().filter(|name| names.contains(name));
    if let Some(name) = &name
        && names.len() > 1
    {
        state.index.remove_name(name);
        return Ok(Removed { names: vec![name.clone()], ..Removed::default() });
    }
    if let Some(users) = state.holds.get(&digest) {
        return Err(ImageError::InUse { image: reference.to_owned(), users: *users });
    }
    Ok(remove_images(state, &[digest]))
}

/// Removes unused images from the index, along with the layers that no other image uses.
pub(super) fn remove_images(state: &mut State, going: &[Digest]) -> Removed {
    let names = going.iter().flat_map(|digest| state.index.names_of(digest)).collect();
    going.iter().for_each(|digest| state.index.remove_image(digest));
    let gone = state.index.remove_unused_layers();
    let freed = gone.iter().filter(|(directory, _)| state.cache.layer(directory).is_none()).map(|(_, layer)| layer.size).sum();
    Removed { names, digests: going.iter().map(Digest::to_string).collect(), freed }
}

impl Inner {
    /// Syncs the content that the index references, then writes the index.
    pub(super) fn save(&self, index: &Index) -> Result<(), ImageError> {
        self.fresh.flush(&self.disk).and_then(|()| index.save(&self.disk))
    }

    /// Deletes the blobs and layers that no image or running pull references, and removes images
    /// whose layers are missing.
    pub(crate) fn sweep(&self) -> Result<(), ImageError> {
        let building = self.building();
        let lost = images_with_missing_layers(self, &self.state());
        if !lost.is_empty() {
            tracing::warn!(images = ?lost, "layers of these images are missing from the store; import or pull the images again");
            let mut index = self.state().index.clone();
            lost.iter().for_each(|digest| index.remove_image(digest));
            let _ = index.remove_unused_layers();
            self.save(&index)?;
            self.state().index = index;
        }
        let trash = discard(self)?;
        drop(building);
        delete(trash)
    }
}

fn images_with_missing_layers(inner: &Inner, state: &State) -> Vec<Digest> {
    let whole = |directory: &Digest| state.index.layer(directory).is_some() && inner.disk.layer(directory).is_dir();
    let records = state.index.records().filter(|record| !record.layers.iter().all(|layer| whole(&layer.directory)));
    records.map(|record| record.digest.clone()).collect()
}

/// Moves unreferenced content into a trash directory. Deleting it can take minutes, so that is done
/// after the locks are released.
fn discard(inner: &Inner) -> Result<TempTree, ImageError> {
    let trash = inner.disk.temp_dir()?;
    let state = inner.state();
    for path in unused(inner, &state)? {
        inner.disk.discard(&path, &trash)?;
    }
    Ok(trash)
}

fn delete(trash: TempTree) -> Result<(), ImageError> {
    trash.close().map_err(|error| ImageError::io("failed to delete unused image data", error))
}

fn unused(inner: &Inner, state: &State) -> Result<Vec<PathBuf>, ImageError> {
    let needed = state.index.blobs();
    let blobs = inner.disk.entries("blobs/sha256")?.into_iter();
    let blobs = blobs.filter(|digest| !needed.contains(digest) && !state.pins.contains_key(digest)).map(|digest| inner.disk.blob(&digest));
    let layers = inner
        .disk
        .entries("layers")?
        .into_iter()
        .filter(|directory| state.index.layer(directory).is_none() && state.cache.layer(directory).is_none());
    Ok(blobs.chain(layers.map(|directory| inner.disk.layer(&directory))).collect())
}
