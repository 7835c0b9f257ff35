//! The file system of a stage: the layers of its base image, plus one directory per step.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use cluster_dockerfile::limits::check_depth;
use cluster_image::TempTree;
use cluster_runtime::overlay;

use crate::rooted_dir::RootedDir;

/// Makes directory names unique within the process.
static NEXT_DIR_NUMBER: AtomicUsize = AtomicUsize::new(0);

/// The layer stack of a stage. Adding a layer to a clone does not affect the original.
#[derive(Clone)]
pub(crate) struct StageLayers {
    workshop: Arc<TempTree>,
    /// The layer directories, lowest first.
    layers: Vec<PathBuf>,
}

impl StageLayers {
    pub(crate) fn new(workshop: &Arc<TempTree>, layers: Vec<PathBuf>) -> Self {
        Self { workshop: Arc::clone(workshop), layers }
    }

    pub(crate) fn layers(&self) -> &[PathBuf] {
        &self.layers
    }

    /// Removes and returns the last step's layer, so that it can be moved into the store.
    pub(crate) fn take_last(&mut self) -> Option<PathBuf> {
        self.layers.pop()
    }

    /// Puts a layer from the store on top of the stack. An overlay cannot contain the same
    /// directory twice, so any earlier occurrence of the layer is removed. That does not change the
    /// merged view.
    pub(crate) fn put(&mut self, layer: &Path) {
        self.layers.retain(|other| other != layer);
        self.layers.push(layer.to_owned());
    }

    /// Creates an empty directory in the build's working directory.
    pub(crate) fn create_dir(&self, what: &str) -> std::io::Result<PathBuf> {
        let directory = self.workshop.path().join(format!("{what}-{}", NEXT_DIR_NUMBER.fetch_add(1, Ordering::Relaxed)));
        std::fs::create_dir(&directory)?;
        Ok(directory)
    }

    /// Adds the directory that a step wrote as the next layer.
    pub(crate) fn add(&mut self, written: &Path) -> std::io::Result<()> {
        check_tree_depth(written)?;
        let place = self.create_dir("layer")?;
        std::fs::rename(written, &place)?;
        self.layers.push(place);
        Ok(())
    }

    /// Runs `step` on a writable view and adds its changes as the next layer. With `is_alone`, the
    /// lower layers are not visible.
    pub(crate) fn change(&mut self, is_alone: bool, step: impl FnOnce(&RootedDir) -> Result<(), String>) -> Result<(), String> {
        let (upper, work) = (self.scratch_dir("upper")?, self.scratch_dir("work")?);
        let failed = |error: std::io::Error| format!("cannot mount the stage's layers: {error}");
        let below = if is_alone { &[] } else { self.layers.as_slice() };
        let place = RootedDir::new(overlay::writable(below, &upper, &work).map_err(failed)?);
        step(&place)?;
        drop(place);
        self.add(&upper).map_err(|error| error.to_string())
    }

    /// Opens a read-only view of the current files.
    pub(crate) fn open_read_only(&self) -> Result<RootedDir, String> {
        overlay::readable(&self.layers).map(RootedDir::new).map_err(|error| error.to_string())
    }

    fn scratch_dir(&self, what: &str) -> Result<PathBuf, String> {
        self.create_dir(what).map_err(|error| error.to_string())
    }
}

/// Rejects a tree that is too deep for the code that packs layers, which recurses.
fn check_tree_depth(root: &Path) -> std::io::Result<()> {
    let mut open = vec![std::fs::read_dir(root)?];
    while let Some(directory) = open.last_mut() {
        match directory.next().transpose()? {
            None => drop(open.pop()),
            Some(entry) if entry.file_type()?.is_dir() => {
                check_depth(open.len()).map_err(std::io::Error::other)?;
                open.push(std::fs::read_dir(entry.path())?);
            }
            Some(_) => {}
        }
    }
    Ok(())
}
