//! Provides images as registry blobs, so that this host can share them.
//!
//! The store keeps layers unpacked. The tar of a locally built layer can be recreated byte for
//! byte. A pulled or imported layer blob is passed to a [`LayerSink`] after unpacking, or can be
//! fetched again from its registry.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use cluster_async::compile_once;
use cluster_oci::Digest;
use cluster_types::ImageRef;
use futures::Stream;

use super::index::LayerRef;
use super::{ImageStore, Inner, blocking};
use crate::error::ImageError;
use crate::image::Image;
use crate::layer;
use crate::limits::{MAX_CONFIG_BYTES, MAX_MANIFEST_BYTES};
use crate::pull::{self, PushSource, PushedContent};

/// A callback that receives the layer blobs that the store no longer needs, as a digest and a file.
/// The file is deleted afterwards unless the callback moves it.
pub type LayerSink = Box<dyn Fn(&str, &Path) + Send + Sync>;

/// A blob that is stored locally or can be recreated from an unpacked layer.
#[derive(Debug)]
pub struct LocalBlob(BlobSource);

#[derive(Debug)]
enum BlobSource {
    Content(PathBuf),
    Layer { directory: PathBuf, below: Vec<PathBuf> },
}

impl LocalBlob {
    /// Writes the blob's content. This function blocks.
    ///
    /// # Errors
    /// Fails if reading from disk or writing to `into` fails.
    pub fn write(&self, mut into: impl Write) -> io::Result<()> {
        match &self.0 {
            BlobSource::Content(file) => io::copy(&mut std::fs::File::open(file)?, &mut into).map(drop),
            BlobSource::Layer { directory, below } => layer::write_tar(directory, below, into),
        }
    }
}

impl ImageStore {
    /// Sets the plain HTTP address (`host:port`) of the cluster registry on this host, which is
    /// then tried before all other registries. The caller must own that port, because any other
    /// process listening there could supply its own images.
    pub fn set_cluster_registry(&self, address: String) {
        let _ = self.inner.own_registry.set(address);
    }

    /// Sets whether pulls wait for the cluster registry to start. Without it, they would look for the cluster's images
    /// in external registries.
    pub fn await_cluster_registry(&self, is_awaited: bool) {
        self.inner.awaits_registry.send_replace(is_awaited);
    }

    /// Sets the callback that receives layer blobs. Only the first call has an effect.
    pub fn set_layer_sink(&self, layer_sink: LayerSink) {
        let _ = self.inner.layer_sink.set(layer_sink);
    }

    /// Returns the raw manifest of a local image.
    ///
    /// # Errors
    /// Fails if the image is missing, or on a disk error.
    pub fn manifest(&self, reference: &str) -> Result<Vec<u8>, ImageError> {
        let digest = self.inner.state().index.find(reference)?.digest.clone();
        self.inner.disk.get(&digest, MAX_MANIFEST_BYTES)
    }

    /// Returns the raw configuration of a local image and the unpacked size of each layer, lowest
    /// first.
    ///
    /// # Errors
    /// Fails if the image is missing, or on a disk error.
    pub fn configuration(&self, reference: &str) -> Result<(Vec<u8>, Vec<u64>), ImageError> {
        let (id, layers) = {
            let state = self.inner.state();
            let record = state.index.find(reference)?;
            let size = |layer: &LayerRef| state.index.layer(&layer.directory).map_or(0, |layer| layer.size);
            (record.id.clone(), record.layers.iter().map(size).collect())
        };
        Ok((self.inner.disk.get(&id, MAX_CONFIG_BYTES)?, layers))
    }

    /// Adds a name to a local image, moving it from any image that had it before.
    ///
    /// # Errors
    /// Fails if the image is missing, or on a disk error.
    #[compile_once]
    pub async fn tag(&self, reference: &str, name: &ImageRef) -> Result<Image, ImageError> {
        let (inner, reference, name) = (Arc::clone(&self.inner), reference.to_owned(), name.to_string());
        blocking(move || inner.tag(&reference, name)).await
    }

    /// Pushes a local image to an external registry. Returns the digest and size of the pushed
    /// manifest.
    ///
    /// # Errors
    /// Fails if the registry is unreachable or rejects the image.
    #[compile_once]
    pub async fn push(
        &self,
        image: &ImageRef,
        credentials: Option<(String, String)>,
        outgoing: PushSource,
    ) -> Result<PushedContent, ImageError> {
        pull::push(&self.inner, image, credentials, outgoing).await
    }

    /// Returns the manifest, the configuration or a locally built layer of an image. The caller
    /// must hold a lease on the image while it uses the blob.
    #[must_use]
    pub fn local_blob(&self, reference: &str, digest: &str) -> Option<LocalBlob> {
        let state = self.inner.state();
        let record = state.index.find(reference).ok()?;
        if let Some(content) = [&record.digest, &record.id].into_iter().find(|content| content.as_str() == digest) {
            return Some(LocalBlob(BlobSource::Content(self.inner.disk.blob(content))));
        }
        let place = record.layers.iter().position(|layer| layer.blob.as_str() == digest)?;
        let directory = |at: usize| self.inner.disk.layer(&record.layers[at].directory);
        let was_made_here = state.index.layer(&record.layers[place].directory)?.packed > 0;
        was_made_here.then(|| LocalBlob(BlobSource::Layer { directory: directory(place), below: (0..place).map(directory).collect() }))
    }

    /// Returns the named images that were built or imported on this host rather than pulled.
    #[must_use]
    pub fn local_images(&self) -> Vec<Image> {
        let state = self.inner.state();
        let own = state.index.records().filter(|record| !record.fetched).map(|record| state.index.image(record, &self.inner.disk));
        own.filter(|image| !image.names.is_empty()).collect()
    }

    /// Notes that the cluster's registry has an image, so that it may be removed when space is needed.
    ///
    /// # Errors
    /// Fails if the image no longer exists, or the index cannot be saved.
    pub async fn mark_as_published(&self, digest: &str) -> Result<(), ImageError> {
        let (inner, digest) = (Arc::clone(&self.inner), digest.to_owned());
        let marked = cluster_async::spawn_blocking(move || inner.mark_as_published(&digest)).await;
        marked.map_err(|error| ImageError::io("failed to save the list of images", io::Error::from(error)))?
    }

    /// Fetches a layer blob again from the registry that it was pulled from.
    ///
    /// # Errors
    /// Fails if no pulled image contains the layer, or the registry does not return it.
    pub async fn fetch_again(&self, digest: &str) -> Result<impl Stream<Item = Result<Bytes, ImageError>> + Send + use<>, ImageError> {
        let digest = Digest::parse_sha256(digest).map_err(|_| ImageError::Missing(digest.to_owned()))?;
        let image = self.inner.origin(&digest).ok_or_else(|| ImageError::Missing(digest.to_string()))?;
        pull::stream_layer(&self.inner, image, &digest).await
    }
}

impl Inner {
    fn tag(&self, reference: &str, name: String) -> Result<Image, ImageError> {
        let _building = self.building();
        let mut index = self.state().index.clone();
        let record = index.find(reference)?.clone();
        let digest = record.digest.clone();
        index.add(record, &[name], &[]);
        self.save(&index)?;
        let image = index.image(index.find(digest.as_str())?, &self.disk);
        self.state().index = index;
        Ok(image)
    }

    fn mark_as_published(&self, digest: &str) -> Result<(), ImageError> {
        let _building = self.building();
        let mut index = self.state().index.clone();
        let record = index.find(digest)?.clone();
        if !record.published && !record.fetched {
            index.add(super::index::ImageRecord { published: true, ..record }, &[], &[]);
            self.save(&index)?;
            self.state().index = index;
        }
        Ok(())
    }

    /// Returns the reference of a pulled image that contains this layer.
    fn origin(&self, digest: &Digest) -> Option<ImageRef> {
        let state = self.state();
        let has = state.index.records().filter(|record| record.fetched && record.layers.iter().any(|layer| layer.blob == *digest));
        has.flat_map(|record| state.index.names_of(&record.digest)).find_map(|name| name.parse().ok())
    }
}
