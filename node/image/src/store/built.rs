//! Adds a locally built image to the store. Its layers are already in the build cache
//! ([`super::cache`]), so only the configuration and manifest are written.

use std::path::PathBuf;

use cluster_async::compile_once;
use cluster_oci::Digest;
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::index::{ImageRecord, Index, LayerRecord, LayerRef};
use super::{ImageStore, Inner, Layer, blocking};
use crate::TempTree;
use crate::error::ImageError;
use crate::image::Image;
use crate::limits::{MAX_CONFIG_BYTES, MAX_LAYERS};
use crate::manifest::MANIFEST_TYPES;
use crate::{config, platform};

/// The result of a build.
#[derive(Debug, Clone, Default)]
pub struct BuiltImage {
    /// The digest of the base image. The caller must hold a lease on it.
    pub base: Option<String>,
    /// The new layers, lowest first.
    pub layers: Vec<Layer>,
    /// The `config` section of the image configuration, in Docker's format.
    pub settings: Value,
    /// The history entries added on top of the base image.
    pub history: Vec<HistoryEntry>,
    /// The creation time, in RFC 3339 format.
    pub created: String,
    /// The names to assign to the image.
    pub names: Vec<String>,
    /// The author, if specified.
    pub author: Option<String>,
}

/// One step in an image's history.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HistoryEntry {
    /// The instruction, formatted as in Docker.
    pub what: String,
    /// Whether the step created a layer.
    pub is_layer: bool,
    /// The creation time, in RFC 3339 format.
    pub created: String,
    /// The author's comment.
    pub comment: Option<String>,
}

/// The configuration and layers of a build's base image.
#[derive(Debug, Clone)]
pub struct BaseImage {
    /// The `config` section of the image configuration, in Docker's format.
    pub settings: Value,
    /// The layers, lowest first. They remain valid while the image is leased.
    pub layers: Vec<Layer>,
    /// The creation time, in RFC 3339 format.
    pub created: Option<String>,
}

/// The layers and history that an image inherits from its base image.
#[derive(Default)]
struct Inherited {
    diff_ids: Vec<Digest>,
    history: Vec<Value>,
    layers: Vec<Value>,
    uses: Vec<LayerRef>,
}

impl ImageStore {
    /// Creates a temporary build directory on the same file system as the layers. It is deleted
    /// when dropped.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn build_dir(&self) -> Result<TempTree, ImageError> {
        self.inner.disk.temp_dir()
    }

    /// Returns the directory for cache mounts, which persist between builds. The builder creates
    /// and manages it.
    #[must_use]
    pub fn cache_mounts(&self) -> PathBuf {
        self.inner.disk.root().join("cache-mounts")
    }

    /// Returns the configuration and layers of a base image.
    ///
    /// # Errors
    /// Fails if the image is missing, or on a disk error.
    pub fn base_image(&self, reference: &str) -> Result<BaseImage, ImageError> {
        let (record, index) = {
            let state = self.inner.state();
            (state.index.find(reference)?.clone(), state.index.clone())
        };
        let refuse = |reason: String| ImageError::Manifest { what: "configuration", reason };
        let config = self.inner.disk.get(&record.id, MAX_CONFIG_BYTES)?;
        let mut config: Value = serde_json::from_slice(&config).map_err(|error| refuse(error.to_string()))?;
        let digests: Vec<Digest> = Vec::deserialize(&config["rootfs"]["diff_ids"]).unwrap_or_default();
        let layer = |(digest, at): (Digest, &LayerRef)| {
            let known = index.layer(&at.directory).copied().ok_or_else(|| refuse(format!("layer {} is missing", at.directory)))?;
            Ok(Layer::of_image(digest, at.directory.clone(), known, self.inner.disk.layer(&at.directory)))
        };
        let layers = digests.into_iter().zip(&record.layers).map(layer).collect::<Result<_, ImageError>>()?;
        Ok(BaseImage { settings: config["config"].take(), layers, created: record.created })
    }

    /// Creates an image from the result of a build.
    ///
    /// # Errors
    /// Fails if the image has too many layers, or on a disk error.
    #[compile_once]
    pub async fn add_built(&self, built: BuiltImage) -> Result<Image, ImageError> {
        let inner = std::sync::Arc::clone(&self.inner);
        blocking(move || inner.add_built(&built)).await
    }
}

impl Inner {
    fn add_built(&self, built: &BuiltImage) -> Result<Image, ImageError> {
        let _building = self.building();
        let known = self.state().index.clone();
        let mut has = match &built.base {
            Some(base) => self.inherited(known.find(base)?)?,
            None => Inherited::default(),
        };
        if has.uses.len() + built.layers.len() > MAX_LAYERS {
            let reason = format!("the image would have more than {MAX_LAYERS} layers; combine RUN instructions");
            return Err(ImageError::Manifest { what: "configuration", reason });
        }
        for Layer { digest, directory, record, .. } in &built.layers {
            has.diff_ids.push(digest.clone());
            has.layers.push(json!({ "mediaType": "application/vnd.oci.image.layer.v1.tar", "digest": digest, "size": record.packed }));
            has.uses.push(LayerRef { blob: digest.clone(), directory: directory.clone() });
        }
        self.write(built, has, &known)
    }

    fn inherited(&self, base: &ImageRecord) -> Result<Inherited, ImageError> {
        let read = |digest: &Digest| -> Result<Value, ImageError> {
            let refuse = |error: serde_json::Error| ImageError::Manifest { what: "configuration", reason: error.to_string() };
            serde_json::from_slice(&self.disk.get(digest, MAX_CONFIG_BYTES)?).map_err(refuse)
        };
        let (config, manifest) = (read(&base.id)?, read(&base.digest)?);
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        Ok(Inherited {
            diff_ids: Vec::deserialize(&config["rootfs"]["diff_ids"]).unwrap_or_default(),
            history: list(&config["history"]),
            layers: list(&manifest["layers"]),
            uses: base.layers.clone(),
        })
    }

    fn write(&self, built: &BuiltImage, mut has: Inherited, known: &Index) -> Result<Image, ImageError> {
        has.history.extend(built.history.iter().map(|HistoryEntry { what, is_layer, created, comment }| {
            let comment = comment.as_deref().unwrap_or("cluster");
            match is_layer {
                true => json!({ "created": created, "created_by": what, "comment": comment }),
                false => json!({ "created": created, "created_by": what, "comment": comment, "empty_layer": true }),
            }
        }));
        let mut config = json!({
            "architecture": platform::architecture(), "os": "linux", "created": built.created, "config": built.settings,
            "rootfs": { "type": "layers", "diff_ids": has.diff_ids }, "history": has.history,
        });
        if let Some(author) = &built.author {
            config["author"] = json!(author);
        }
        let config = config.to_string().into_bytes();
        let id = Digest::sha256(&config);
        let pointer = json!({ "mediaType": "application/vnd.oci.image.config.v1+json", "digest": id, "size": config.len() });
        let manifest = json!({ "schemaVersion": 2, "mediaType": MANIFEST_TYPES[0], "config": pointer, "layers": has.layers });
        let manifest = manifest.to_string().into_bytes();
        let digest = Digest::sha256(&manifest);
        if let Ok(record) = known.find(digest.as_str())
            && built.names.iter().all(|name| known.find(name).is_ok_and(|named| named.digest == digest))
        {
            // The image and its names already exist, so there is nothing to write.
            return Ok(known.image(record, &self.disk));
        }
        for document in [&config, &manifest] {
            self.fresh.add(self.disk.blob(&self.disk.put(document)?));
        }
        let (created, layers) = (Some(built.created.clone()), has.uses);
        let record = ImageRecord {
            id,
            digest: digest.clone(),
            index: None,
            created,
            config: config::parse_section(&built.settings),
            layers,
            fetched: false,
            published: false,
        };
        let fresh: Vec<(Digest, LayerRecord)> = built.layers.iter().map(|layer| (layer.directory.clone(), layer.record)).collect();
        let mut index = known.clone();
        index.add(record, &built.names, &fresh);
        self.save(&index)?;
        let image = index.image(index.find(digest.as_str())?, &self.disk);
        self.state().index = index;
        Ok(image)
    }
}
