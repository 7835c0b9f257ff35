//! The last step of an import or pull: checks that an image's blobs are consistent, unpacks the new
//! layers and adds the image to the index.

use std::path::PathBuf;
use std::sync::Arc;

use cluster_oci::Digest;

use super::index::{ImageRecord, Index, LayerRecord, LayerRef};
use super::{Inner, Lease};
use crate::TempTree;
use crate::config::{self, ParsedConfig};
use crate::error::ImageError;
use crate::image::Image;
use crate::limits::{MAX_CONFIG_BYTES, RATIO_EXEMPT_BYTES};
use crate::manifest::{self, Document, Manifest};
use crate::unpack::{self, UnpackError};

/// An image whose blobs are in the store and pinned.
pub(crate) struct Candidate {
    /// The raw manifest.
    pub(crate) manifest: Vec<u8>,
    /// The digest of the index that the manifest was selected from.
    pub(crate) index: Option<Digest>,
    /// The full names to assign to the image.
    pub(crate) names: Vec<String>,
    /// Whether the image was pulled from a registry.
    pub(crate) fetched: bool,
}

/// A layer that has been unpacked but not yet moved into place.
struct StagedLayer {
    directory: Digest,
    record: LayerRecord,
    temp: TempTree,
}

/// The layers of the image that have been processed so far.
#[derive(Default)]
struct LayerStack {
    uses: Vec<LayerRef>,
    paths: Vec<PathBuf>,
    fresh: Vec<StagedLayer>,
    chain: Option<Digest>,
    /// `brought` is the number of bytes that came from the layers' own archives, and `copied` is
    /// the number of bytes that the layers copied from lower layers.
    brought: u64,
    copied: u64,
}

impl LayerStack {
    /// Returns how many bytes the next layer may copy from lower layers. The total copied by all
    /// layers is limited to the size of their own content, plus a fixed allowance.
    fn copy_budget(&self) -> u64 {
        self.brought.saturating_add(RATIO_EXEMPT_BYTES).saturating_sub(self.copied)
    }
}

impl Inner {
    /// For each layer of an image, lowest first, returns a lease if the layer is already unpacked
    /// and does not need to be downloaded.
    pub(crate) fn lease_unpacked_layers(self: &Arc<Self>, diff_ids: &[Digest]) -> Vec<Option<Lease>> {
        let (mut state, mut below) = (self.state(), None);
        let mut found = Vec::new();
        for diff_id in diff_ids {
            let chain = chain_id(below.as_ref(), diff_id);
            let directory = reusable(&state.index, &chain, diff_id);
            let holder = directory.and_then(|directory| Some(state.index.with_layer(&directory)?.digest.clone()));
            found.push(holder.map(|digest| self.lease(&mut state, digest)));
            below = Some(chain);
        }
        found
    }

    /// Creates the image. It only becomes visible if every check passes.
    pub(crate) fn ingest(&self, candidate: &Candidate) -> Result<Image, ImageError> {
        let Document::Manifest(manifest) = manifest::parse(&candidate.manifest)? else {
            return Err(ImageError::Manifest { what: "manifest", reason: "expected an image manifest, got an index".to_owned() });
        };
        let config = config::parse(&self.disk.get(&manifest.config.digest, MAX_CONFIG_BYTES)?)?;
        if config.diff_ids.len() != manifest.layers.len() {
            let reason = format!("it has {} layers, but the configuration has {}", manifest.layers.len(), config.diff_ids.len());
            return Err(ImageError::Manifest { what: "manifest", reason });
        }
        let _building = self.building();
        let known = self.state().index.clone();
        let stack = self.stack(&manifest, &config, &known)?;
        self.commit(candidate, &manifest, config, stack)
    }

    fn stack(&self, manifest: &Manifest, config: &ParsedConfig, known: &Index) -> Result<LayerStack, ImageError> {
        let mut stack = LayerStack::default();
        for (layer, diff_id) in manifest.layers.iter().zip(&config.diff_ids) {
            let chain = chain_id(stack.chain.as_ref(), diff_id);
            let already = stack.fresh.iter().map(|fresh| (&fresh.directory, &fresh.record)).find(|(directory, _)| *directory == diff_id);
            let already = already.filter(|(_, record)| !record.uses_lower).map(|(directory, _)| directory.clone());
            let directory = match already.or_else(|| reusable(known, &chain, diff_id)) {
                Some(directory) => directory,
                None => self.unpack(&layer.digest, diff_id, &chain, &mut stack)?,
            };
            let fresh = stack.fresh.iter().find(|fresh| fresh.directory == directory);
            if let Some(record) = fresh.map(|fresh| fresh.record).or_else(|| known.layer(&directory).copied()) {
                stack.brought = stack.brought.saturating_add(record.size.saturating_sub(record.copied));
                stack.copied = stack.copied.saturating_add(record.copied);
            }
            stack.paths.push(fresh.map_or_else(|| self.disk.layer(&directory), |fresh| fresh.temp.path().to_owned()));
            stack.uses.push(LayerRef { blob: layer.digest.clone(), directory });
            stack.chain = Some(chain);
        }
        Ok(stack)
    }

    fn unpack(&self, blob: &Digest, diff_id: &Digest, chain: &Digest, stack: &mut LayerStack) -> Result<Digest, ImageError> {
        let temp = self.disk.temp_dir()?;
        let (free, _) = self.disk.space().map_err(|error| ImageError::io("failed to check free disk space", error))?;
        let done =
            unpack::unpack(&self.disk.blob(blob), temp.path(), &stack.paths, stack.copy_budget(), free).map_err(
                |refusal| match refusal {
                    UnpackError::Invalid(reason) => ImageError::Layer { layer: blob.to_string(), reason },
                    UnpackError::Disk(what, error) => ImageError::io(format!("layer {blob}: {what}"), error),
                },
            )?;
        if done.diff_id != *diff_id {
            let what = format!("the uncompressed layer {blob}");
            return Err(ImageError::Digest { what, expected: diff_id.to_string(), found: done.diff_id.to_string() });
        }
        if !done.skipped.is_empty() {
            tracing::info!(layer = %blob, skipped = ?done.skipped, "skipped device nodes in a layer because containers get their own /dev");
        }
        let directory = if done.uses_lower { chain } else { diff_id }.clone();
        let record = LayerRecord { size: done.size, copied: done.copied, uses_lower: done.uses_lower, packed: 0 };
        stack.fresh.push(StagedLayer { directory: directory.clone(), record, temp });
        Ok(directory)
    }

    /// Moves the layers into place, syncs them, and updates the index, first on disk and then in
    /// memory. The index is only modified while `building` is held, so no update is lost and
    /// readers never wait for the disk.
    fn commit(&self, candidate: &Candidate, manifest: &Manifest, config: ParsedConfig, stack: LayerStack) -> Result<Image, ImageError> {
        let digest = self.disk.put(&candidate.manifest)?;
        self.fresh.add_unknown();
        let mut layers = Vec::new();
        let trash = self.disk.temp_dir()?;
        for fresh in stack.fresh {
            self.install_layer(&self.state(), &fresh.directory, fresh.temp.path(), &trash)?;
            layers.push((fresh.directory, fresh.record));
        }
        let id = manifest.config.digest.clone();
        let index = candidate.index.clone();
        let (created, fetched) = (config.created, candidate.fetched);
        let record = ImageRecord {
            id,
            digest: digest.clone(),
            index,
            created,
            config: config.config,
            layers: stack.uses,
            fetched,
            published: false,
        };
        let mut index = self.state().index.clone();
        index.add(record, &candidate.names, &layers);
        self.save(&index)?;
        let image = index.image(index.find(digest.as_str())?, &self.disk);
        self.state().index = index;
        Ok(image)
    }
}

/// Returns the directory of an already unpacked layer that can be reused on top of these lower
/// layers.
fn reusable(known: &Index, chain: &Digest, diff_id: &Digest) -> Option<Digest> {
    if known.layer(chain).is_some() {
        return Some(chain.clone());
    }
    known.layer(diff_id).is_some_and(|record| !record.uses_lower).then(|| diff_id.clone())
}

/// Computes the OCI chain ID, which identifies a layer together with all layers below it.
pub(super) fn chain_id(below: Option<&Digest>, diff_id: &Digest) -> Digest {
    below.map_or_else(|| diff_id.clone(), |below| Digest::sha256(format!("{below} {diff_id}").as_bytes()))
}
