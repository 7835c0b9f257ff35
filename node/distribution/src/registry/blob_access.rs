//! Lets backups read and restore the blobs of the cluster's images.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use cluster_oci::Digest;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use tonic::async_trait;

use super::{NodeRegistry, now};

fn parse(digest: &str) -> Result<Digest, String> {
    digest.parse().map_err(|_| format!("`{digest}` is not a digest"))
}

#[async_trait]
impl cluster_backup_host::BlobAccess for NodeRegistry {
    async fn read(&self, digest: &str, size: u64) -> Result<BoxStream<'static, Result<Bytes, String>>, String> {
        let digest = parse(digest)?;
        self.copies.copy(&digest, size).await.map_err(|error| error.to_string())?;
        let blob = self.copies.blob_store.read(&digest).await.map_err(|error| error.to_string())?;
        let blob = blob.ok_or("no reachable node has this part of an image; build or push the image again, or remove it")?;
        Ok(blob.read(0..size).map_err(|error| error.to_string()).boxed())
    }

    async fn adopt(&self, digest: &str, path: &Path) -> Result<(), String> {
        let (store, digest, path) = (Arc::clone(&self.copies.blob_store), parse(digest)?, path.to_owned());
        let adopted = cluster_async::spawn_blocking(move || store.adopt(&path, &digest, now())).await;
        adopted.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }
}
