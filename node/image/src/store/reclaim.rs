//! Removes images, and sweeps away what no image needs.

use std::path::PathBuf;

use cluster_types::ImageRef;
use tempfile::TempDir;

use super::index::Index;
use super::{Inner, State};
use crate::digest::Digest;
use crate::error::ImageError;

/// What a removal took away.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Removed {
    /// Names that mean nothing now.
    pub names: Vec<String>,
    /// Digests of the manifests of images that are gone; empty when the image has other names.
    pub digests: Vec<String>,
    /// Bytes of the layers that went with them.
    pub freed: u64,
}

/// Removes a name or an image.
pub(super) fn remove(inner: &Inner, reference: &str) -> Result<Removed, ImageError> {
    change(inner, |state| take(state, reference))
}

/// Removes a name alone.
pub(super) fn untag(inner: &Inner, name: String) -> Result<Removed, ImageError> {
    change(inner, |state| Ok(Removed { names: state.index.unname(&name).then_some(name).into_iter().collect(), ..Removed::default() }))
}

/// Removes what builds have made that no image has.
pub(super) fn forget_steps(inner: &Inner, stays: impl Fn(&str) -> bool) -> Result<Removed, ImageError> {
    change(inner, |state| Ok(Removed { freed: state.cache.clear(&state.index, stays), ..Removed::default() }))
}

/// Removes what no container uses: images without a tag, or all, and what builds have made that no image has.
pub(super) fn prune(inner: &Inner, all: bool) -> Result<Removed, ImageError> {
    change(inner, |state| {
        let unused = state.index.records().map(|record| record.digest.clone()).filter(|digest| !state.holds.contains_key(digest));
        let going: Vec<Digest> = unused.filter(|digest| all || !state.index.is_tagged(digest)).collect();
        let mut removed = forget(state, &going);
        removed.freed += state.cache.clear(&state.index, |_| false);
        Ok(removed)
    })
}

/// Changes the index, keeps the cache below its cap, and sweeps away what nobody needs after that.
pub(super) fn change(inner: &Inner, change: impl FnOnce(&mut State) -> Result<Removed, ImageError>) -> Result<Removed, ImageError> {
    let building = inner.building();
    let before = inner.state().index.clone();
    let (removed, after) = {
        let mut state = inner.state();
        let mut removed = change(&mut state)?;
        let State { index, cache, .. } = &mut *state;
        removed.freed += cache.trim(index, inner.cap());
        (removed, index.clone())
    };
    if removed == Removed::default() {
        return inner.save_cache().map(|()| removed);
    }
    // Out of sight first, so that nobody begins to use it; back again when the disk does not take it.
    let trash = match inner.save(&after) {
        Ok(()) => Some(discard(inner)?),
        // No room even for the index: the content goes first then. Should we end here, an image without its layers is forgotten later.
        Err(error) if error.is_full() => {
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

fn take(state: &mut State, reference: &str) -> Result<Removed, ImageError> {
    let digest = state.index.find(reference)?.digest.clone();
    let names = state.index.names_of(&digest);
    let name = reference.parse::<ImageRef>().map(|image| image.to_string()).ok().filter(|name| names.contains(name));
    if let Some(name) = &name
        && names.len() > 1
    {
        state.index.unname(name);
        return Ok(Removed { names: vec![name.clone()], ..Removed::default() });
    }
    if let Some(users) = state.holds.get(&digest) {
        return Err(ImageError::InUse { image: reference.to_owned(), users: *users });
    }
    Ok(forget(state, &[digest]))
}

/// Forgets images that nobody uses, and the layers that were theirs alone.
pub(super) fn forget(state: &mut State, going: &[Digest]) -> Removed {
    let names = going.iter().flat_map(|digest| state.index.names_of(digest)).collect();
    going.iter().for_each(|digest| state.index.forget(digest));
    let gone = state.index.forget_layers();
    let freed = gone.iter().filter(|(folder, _)| state.cache.layer(folder).is_none()).map(|(_, layer)| layer.size).sum();
    Removed { names, digests: going.iter().map(Digest::to_string).collect(), freed }
}

impl Inner {
    /// Writes the index, after all that it names.
    pub(super) fn save(&self, index: &Index) -> Result<(), ImageError> {
        self.fresh.flush(&self.disk).and_then(|()| index.save(&self.disk))
    }

    /// Deletes content and layers that no image refers to and no pull is working on, and forgets images whose layers are lost.
    pub(crate) fn sweep(&self) -> Result<(), ImageError> {
        let building = self.building();
        let lost = lost(self, &self.state());
        if !lost.is_empty() {
            tracing::warn!(images = ?lost, "layers of these images are gone from the store: they must be imported or pulled again");
            let mut index = self.state().index.clone();
            lost.iter().for_each(|digest| index.forget(digest));
            let _ = index.forget_layers();
            self.save(&index)?;
            self.state().index = index;
        }
        let trash = discard(self)?;
        drop(building);
        delete(trash)
    }
}

fn lost(inner: &Inner, state: &State) -> Vec<Digest> {
    let whole = |folder: &Digest| state.index.layer(folder).is_some() && inner.disk.layer(folder).is_dir();
    let records = state.index.records().filter(|record| !record.layers.iter().all(|layer| whole(&layer.folder)));
    records.map(|record| record.digest.clone()).collect()
}

/// Puts what nobody needs out of the way. To delete it may take minutes, which nobody else is to wait for.
fn discard(inner: &Inner) -> Result<TempDir, ImageError> {
    let trash = inner.disk.temp_dir()?;
    let state = inner.state();
    for path in unused(inner, &state)? {
        inner.disk.discard(&path, &trash)?;
    }
    Ok(trash)
}

fn delete(trash: TempDir) -> Result<(), ImageError> {
    trash.close().map_err(|error| ImageError::io("delete what no image needs", error))
}

fn unused(inner: &Inner, state: &State) -> Result<Vec<PathBuf>, ImageError> {
    let needed = state.index.blobs();
    let blobs = inner.disk.entries("blobs/sha256")?.into_iter();
    let blobs = blobs.filter(|digest| !needed.contains(digest) && !state.pins.contains_key(digest)).map(|digest| inner.disk.blob(&digest));
    let layers = inner
        .disk
        .entries("layers")?
        .into_iter()
        .filter(|folder| state.index.layer(folder).is_none() && state.cache.layer(folder).is_none());
    Ok(blobs.chain(layers.map(|folder| inner.disk.layer(&folder))).collect())
}
