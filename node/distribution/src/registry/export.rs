//! Exports images from the cluster, by pushing them to an external registry or saving them to an
//! archive.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use cluster_api::{ApiError, pb};
use cluster_image::{BlobStream, Image, PushProgress, PushSource, PushedContent};
use cluster_oci::{ArtifactDescriptor, Document, media_type};
use cluster_registry::{BlobStore, BlobStoreError, Digest};
use cluster_types::{DEFAULT_REGISTRY, ImageRef};
use futures::future::BoxFuture;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use serde_json::json;
use tar::{EntryType, Header};
use tokio::sync::mpsc;
use tonic::Status;

use super::NodeRegistry;
use super::publish::internal;
use crate::images::to_api_error;

/// The OCI annotation that holds an image's tag.
const REF_NAME_ANNOTATION: &str = "org.opencontainers.image.ref.name";
/// The block size of a tar archive.
const TAR_BLOCK_BYTES: u64 = 512;
/// The number of zero bytes that end a tar archive.
const TAR_TRAILER_BYTES: usize = 1024;

/// Sends the chunks of an archive to the client.
type Sender = mpsc::Sender<Result<pb::SaveImagesResponse, Status>>;

impl NodeRegistry {
    /// Pushes an image to the registry in its name. `to` is the parsed form of `reference`. Returns
    /// the digest and size of the pushed manifest.
    ///
    /// # Errors
    /// The image or one of its blobs is unavailable, or the registry rejects it.
    pub(crate) async fn push(
        &self,
        reference: &str,
        to: &ImageRef,
        credentials: Option<(String, String)>,
        report: impl Fn(PushProgress) + Send + Sync + 'static,
    ) -> Result<PushedContent, Status> {
        let (image, _hold) = self.ensure_current(reference).await?;
        let manifest = self.images.manifest(&image.digest).map_err(|error| to_api_error(&error))?;
        // A name without a registry or user, such as `web`, expands to `docker.io/library/web`.
        // That namespace is reserved for Docker Hub's official images, so we publish the image in
        // the cluster instead.
        if to.is_cluster_registry() || (to.registry == DEFAULT_REGISTRY && to.repository.starts_with("library/")) {
            let pushed = PushedContent { digest: image.digest.clone(), size: manifest.len() as u64 };
            return self.publish(&[Image { names: vec![to.to_string()], ..image }]).await.map(|()| pushed);
        }
        let media_type = self.collect_blobs(&image).await?.media_type;
        let blob_store = Arc::clone(&self.copies.blob_store);
        let open = Box::new(move |digest: String| -> BoxFuture<'static, io::Result<BlobStream>> {
            let blob_store = Arc::clone(&blob_store);
            Box::pin(async move {
                let content = read(&blob_store, &digest.parse().map_err(io::Error::other)?).await.map_err(io::Error::other)?;
                Ok(content.map_err(io::Error::other).boxed())
            })
        });
        let outgoing = PushSource { manifest, media_type, open, report: Arc::new(report) };
        self.images.push(to, credentials, outgoing).await.map_err(|error| to_api_error(&error).into())
    }

    /// Writes images to an archive that is valid in both the OCI and the Docker format.
    ///
    /// # Errors
    /// A blob is unavailable, or the client has disconnected.
    pub(crate) async fn save(&self, images: &[(Image, String)], to: &Sender) -> Result<(), Status> {
        let (mut listed, mut named, mut written) = (Vec::new(), Vec::new(), Vec::new());
        for (image, name) in images {
            let manifest = self.collect_blobs(image).await?;
            let bytes = self.images.manifest(&image.digest).map_err(|error| to_api_error(&error))?;
            let config = image.id.trim_start_matches("sha256:");
            let layers: Vec<String> = layers(&bytes).iter().map(|digest| path(digest)).collect();
            let tag = name.parse::<ImageRef>().ok().filter(|name| name.digest.is_none()).map(|name| name.familiar());
            // Omit missing annotations, because an archive with a null annotation cannot be loaded.
            let notes = [("io.containerd.image.name", Some(name).filter(|name| !name.is_empty())), (REF_NAME_ANNOTATION, tag.as_ref())];
            let notes: BTreeMap<_, _> = notes.into_iter().filter_map(|(key, text)| Some((key, text?))).collect();
            listed.push(json!({ "mediaType": manifest.media_type, "digest": image.digest, "size": bytes.len(), "annotations": notes }));
            named.push(
                json!({ "Config": format!("blobs/sha256/{config}"), "RepoTags": tag.into_iter().collect::<Vec<_>>(), "Layers": layers }),
            );
            for (digest, size) in manifest.parts.into_iter().chain([(manifest.digest, manifest.size)]) {
                if !written.contains(&digest) {
                    write_entry(to, &path(&digest.to_string()), size, read(&self.copies.blob_store, &digest).await?).await?;
                    written.push(digest);
                }
            }
        }
        let index = json!({ "schemaVersion": 2, "mediaType": media_type::OCI_INDEX, "manifests": listed });
        for (name, text) in
            [("index.json", index), ("manifest.json", json!(named)), ("oci-layout", json!({ "imageLayoutVersion": "1.0.0" }))]
        {
            let text = Bytes::from(text.to_string());
            write_entry(to, name, text.len() as u64, futures::stream::iter([Ok::<_, BlobStoreError>(text)])).await?;
        }
        send_chunk(to, [0; TAR_TRAILER_BYTES].as_slice().into()).await
    }
}

async fn read(
    blob_store: &BlobStore,
    digest: &Digest,
) -> Result<impl Stream<Item = Result<Bytes, BlobStoreError>> + Send + use<>, ApiError> {
    let blob = blob_store.read(digest).await.map_err(internal)?;
    let blob = blob.ok_or_else(|| internal(format!("blob {digest} no longer exists")))?;
    let size = blob.size();
    Ok(blob.read(0..size))
}

/// Returns the layer digests of a manifest, in order.
fn layers(manifest: &[u8]) -> Vec<String> {
    let layers = Document::<ArtifactDescriptor>::parse(manifest).ok().and_then(|manifest| manifest.layers);
    layers.into_iter().flatten().map(|layer| layer.digest).collect()
}

fn path(digest: &str) -> String {
    format!("blobs/{}", digest.replace(':', "/"))
}

/// Writes one file to the archive.
async fn write_entry(
    to: &Sender,
    name: &str,
    size: u64,
    content: impl Stream<Item = Result<Bytes, BlobStoreError>> + Send,
) -> Result<(), Status> {
    let mut header = Header::new_ustar();
    header.set_entry_type(EntryType::Regular);
    header.set_path(name).map_err(|error| Status::internal(error.to_string()))?;
    header.set_size(size);
    header.set_mode(0o644);
    header.set_mtime(0);
    header.set_cksum();
    send_chunk(to, Bytes::copy_from_slice(header.as_bytes())).await?;
    let mut content = std::pin::pin!(content);
    while let Some(piece) = content.next().await {
        send_chunk(to, piece.map_err(internal)?).await?;
    }
    let rest = usize::try_from(size.next_multiple_of(TAR_BLOCK_BYTES) - size).unwrap_or_default();
    send_chunk(to, vec![0; rest].into()).await
}

async fn send_chunk(to: &Sender, piece: Bytes) -> Result<(), Status> {
    let gone = |_| Status::cancelled("the client stopped reading the archive");
    to.send(Ok(pb::SaveImagesResponse { piece: piece.into() })).await.map_err(gone)
}
