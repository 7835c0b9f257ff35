//! The index of images, their names and their layers. It is kept in memory and saved as one JSON
//! file.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use cluster_oci::Digest;
use cluster_types::{ImageRef, is_digest};
use serde::{Deserialize, Serialize};

use super::Disk;
use crate::error::ImageError;
use crate::image::{Image, ImageConfig};

/// The version of the index file format.
const VERSION: u32 = 1;

/// The metadata of all images in the store.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Index {
    version: u32,
    /// The images, by manifest digest.
    images: BTreeMap<Digest, ImageRecord>,
    /// The manifest digest for each full image name.
    names: BTreeMap<String, Digest>,
    /// The unpacked layers, by directory name.
    layers: BTreeMap<Digest, LayerRecord>,
}

/// One image.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ImageRecord {
    pub(crate) id: Digest,
    pub(crate) digest: Digest,
    pub(crate) index: Option<Digest>,
    pub(crate) created: Option<String>,
    pub(crate) config: ImageConfig,
    /// The layers, lowest first.
    pub(crate) layers: Vec<LayerRef>,
    /// Whether the image came from a registry and can therefore be pulled again.
    #[serde(default)]
    pub(crate) fetched: bool,
    /// Whether the cluster's registry has received this image, which was made on this host.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) published: bool,
}

/// A layer of an image.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LayerRef {
    /// The digest of the original, possibly compressed blob. The blob itself is not kept.
    pub(crate) blob: Digest,
    /// The name of the directory that the layer was unpacked into.
    #[serde(rename = "folder")]
    pub(crate) directory: Digest,
}

/// An unpacked layer.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct LayerRecord {
    /// The total size of its files in bytes.
    pub(crate) size: u64,
    /// The part of `size` that was copied from lower layers.
    #[serde(default)]
    pub(crate) copied: u64,
    /// Whether the layer depends on its lower layers and is only valid on top of them.
    pub(crate) uses_lower: bool,
    /// The size of its tar in bytes if the layer was built locally, or else 0.
    #[serde(default)]
    pub(crate) packed: u64,
}

impl Default for Index {
    fn default() -> Self {
        Self { version: VERSION, images: BTreeMap::new(), names: BTreeMap::new(), layers: BTreeMap::new() }
    }
}

/// Loads the index, or returns an empty one if the file does not exist.
pub(crate) fn load(disk: &Disk) -> Result<Index, ImageError> {
    let bytes = match std::fs::read(disk.index()) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Index::default()),
        Err(error) => return Err(ImageError::io("failed to read the image index", error)),
    };
    let damaged = |reason: String| {
        let advice = format!("{} is corrupt ({reason}); remove it, then import or pull the images again", disk.index().display());
        ImageError::io("failed to read the image index", io::Error::new(io::ErrorKind::InvalidData, advice))
    };
    let index: Index = serde_json::from_slice(&bytes).map_err(|error| damaged(error.to_string()))?;
    if index.version != VERSION {
        return Err(damaged(format!("it has format version {}, expected {VERSION}", index.version)));
    }
    Ok(index)
}

impl Index {
    /// Writes the index to the disk.
    pub(crate) fn save(&self, disk: &Disk) -> Result<(), ImageError> {
        let bytes = serde_json::to_vec(self).map_err(|error| ImageError::io("failed to write the image index", io::Error::other(error)))?;
        disk.replace(&disk.index(), &bytes)
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = &ImageRecord> {
        self.images.values()
    }

    pub(crate) fn layer(&self, directory: &Digest) -> Option<&LayerRecord> {
        self.layers.get(directory)
    }

    /// Finds an image by digest, name, ID or unique ID prefix, in that order.
    pub(crate) fn find(&self, reference: &str) -> Result<&ImageRecord, ImageError> {
        let missing = || ImageError::Missing(reference.chars().take(256).collect());
        if is_digest(reference) {
            return self.by_digest(reference).ok_or_else(missing);
        }
        if let Ok(image) = reference.parse::<ImageRef>() {
            let named = |image: &ImageRef| self.names.get(&image.to_string()).and_then(|digest| self.images.get(digest));
            let found = match &image.digest {
                // Fall back to looking up the name `repository@digest`. A record stores only one
                // index digest, which is replaced if the same image is pulled through another
                // index, but the name keeps the old digest.
                Some(digest) => self.by_digest(digest).or_else(|| named(&ImageRef { tag: None, ..image.clone() })),
                None => named(&image),
            };
            if let Some(record) = found {
                return Ok(record);
            }
        }
        self.by_prefix(reference)?.ok_or_else(missing)
    }

    fn by_digest(&self, digest: &str) -> Option<&ImageRecord> {
        let is = |found: &Digest| found.as_str() == digest;
        self.images.values().find(|record| is(&record.digest) || is(&record.id) || record.index.as_ref().is_some_and(is))
    }

    fn by_prefix(&self, reference: &str) -> Result<Option<&ImageRecord>, ImageError> {
        let prefix = reference.strip_prefix("sha256:").unwrap_or(reference);
        if prefix.is_empty() || !prefix.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')) {
            return Ok(None);
        }
        let mut fitting = self.images.values().filter(|record| record.id.hex().starts_with(prefix));
        let Some(first) = fitting.next() else { return Ok(None) };
        // Two manifests with the same configuration are the same image, so they are not ambiguous.
        if fitting.any(|other| other.id != first.id) {
            return Err(ImageError::Ambiguous(prefix.to_owned()));
        }
        Ok(Some(first))
    }

    /// Returns the names of an image, sorted.
    pub(crate) fn names_of(&self, digest: &Digest) -> Vec<String> {
        self.names.iter().filter(|(_, named)| *named == digest).map(|(name, _)| name.clone()).collect()
    }

    /// Converts a record to the public [`Image`] type.
    pub(crate) fn image(&self, record: &ImageRecord, disk: &Disk) -> Image {
        let size = record.layers.iter().filter_map(|layer| self.layers.get(&layer.directory)).map(|layer| layer.size).sum();
        Image {
            id: record.id.to_string(),
            names: self.names_of(&record.digest),
            digest: record.digest.to_string(),
            index: record.index.as_ref().map(Digest::to_string),
            created: record.created.clone(),
            size,
            config: record.config.clone(),
            layers: stack(&record.layers).into_iter().map(|directory| disk.layer(directory)).collect(),
        }
    }

    /// Adds an image. Any of its names that belong to other images are moved to it.
    pub(crate) fn add(&mut self, mut record: ImageRecord, names: &[String], layers: &[(Digest, LayerRecord)]) {
        self.layers.extend(layers.iter().cloned());
        for name in names {
            self.names.insert(name.clone(), record.digest.clone());
        }
        if let Some(known) = self.images.get(&record.digest) {
            record.index = record.index.or_else(|| known.index.clone());
            record.fetched |= known.fetched;
            record.published |= known.published;
        }
        self.images.insert(record.digest.clone(), record);
    }

    /// Removes a name. Returns whether it existed.
    pub(crate) fn remove_name(&mut self, name: &str) -> bool {
        self.names.remove(name).is_some()
    }

    /// Removes an image and its names.
    pub(crate) fn remove_image(&mut self, digest: &Digest) {
        self.images.remove(digest);
        self.names.retain(|_, named| named != digest);
    }

    /// Removes and returns the layers that no image uses.
    pub(crate) fn remove_unused_layers(&mut self) -> Vec<(Digest, LayerRecord)> {
        let used: BTreeSet<_> = self.images.values().flat_map(|record| record.layers.iter().map(|layer| layer.directory.clone())).collect();
        self.layers.extract_if(.., |directory, _| !used.contains(directory)).collect()
    }

    /// Returns the total size of all layers in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.layers.values().map(|layer| layer.size).sum()
    }

    /// Returns the blobs that images need in addition to their unpacked layers: configurations and
    /// manifests.
    pub(crate) fn blobs(&self) -> BTreeSet<Digest> {
        self.images.values().flat_map(|record| [record.id.clone(), record.digest.clone()]).collect()
    }

    /// Returns an image that contains this layer.
    pub(crate) fn with_layer(&self, directory: &Digest) -> Option<&ImageRecord> {
        self.images.values().find(|record| record.layers.iter().any(|layer| layer.directory == *directory))
    }

    /// Returns whether an image has a tag. Digest references do not count.
    pub(crate) fn is_tagged(&self, digest: &Digest) -> bool {
        self.names.iter().any(|(name, named)| named == digest && !name.contains('@'))
    }
}

/// Returns the layer directories for overlayfs, lowest first. overlayfs rejects duplicates, and
/// keeping only the uppermost occurrence gives the same result.
fn stack(layers: &[LayerRef]) -> Vec<&Digest> {
    let mut seen = BTreeSet::new();
    let mut stack: Vec<_> = layers.iter().rev().map(|layer| &layer.directory).filter(|directory| seen.insert(*directory)).collect();
    stack.reverse();
    stack
}
