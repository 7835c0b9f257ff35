//! Stores a tar archive as an image with one layer. A deploy uploads large local files in this way.

use std::io::Read;

use cluster_dockerfile::ImageConfig;
use cluster_image::{BuiltImage, HistoryEntry, Image};
use cluster_runtime::RuntimeError;

use crate::quota::write_quota;
use crate::{BuildError, Builder};

impl Builder {
    /// Creates an image that has only the files in `tar`, with their owners.
    ///
    /// # Errors
    /// Fails if the archive is invalid, or if it does not fit on the disk.
    pub async fn store_archive(&self, tar: impl Read + Send + 'static, names: Vec<String>) -> Result<Image, BuildError> {
        let workshop = self.images.build_dir()?;
        let layer = workshop.path().join("layer");
        let unpack = move || {
            std::fs::create_dir(&layer)?;
            cluster_archive::unpack_into(tar, &layer, None, write_quota(&layer)?).map(|()| (layer, workshop))
        };
        let unpacked = cluster_async::spawn_blocking(unpack).await.unwrap_or_else(|error| Err(error.into()));
        let (layer, _workshop) = unpacked.map_err(|error| RuntimeError::Failed(format!("cannot store the uploaded files: {error}")))?;
        let created = jiff::Timestamp::now().to_string();
        let built = BuiltImage {
            layers: vec![self.images.add_layer(layer, Vec::new(), None, created.clone()).await?],
            settings: serde_json::to_value(ImageConfig::default()).unwrap_or_default(),
            history: vec![HistoryEntry { what: "upload".to_owned(), is_layer: true, created: created.clone(), comment: None }],
            created,
            names,
            ..BuiltImage::default()
        };
        Ok(self.images.add_built(built).await?)
    }
}
