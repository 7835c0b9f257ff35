//! Implements the runtime's `ImageSource` for the node's image store.

use async_trait::async_trait;
use cluster_image::{Image, ImageStore};

use super::config::{ImageSource, LocalImage};
use crate::spec::ImageSettings;
use crate::{ImageLease, RuntimeError};

#[async_trait]
impl ImageSource for ImageStore {
    async fn ensure(&self, reference: &str) -> Result<(LocalImage, ImageLease), RuntimeError> {
        let found = ImageStore::ensure(self, reference).await;
        let (image, hold) = found.map_err(|error| RuntimeError::Image { image: reference.to_owned(), reason: error.to_string() })?;
        Ok((local(image), Box::new(hold)))
    }

    fn hold(&self, id: &str) -> Option<ImageLease> {
        ImageStore::lease(self, id).ok().map(|hold| Box::new(hold) as ImageLease)
    }
}

fn local(image: Image) -> LocalImage {
    let config = image.config;
    let health = config.health();
    let settings = ImageSettings {
        entrypoint: config.entrypoint,
        cmd: config.cmd,
        env: config.env,
        workdir: config.workdir,
        user: config.user,
        stop_signal: config.stop_signal.unwrap_or_default(),
        health,
        volumes: config.volumes,
    };
    LocalImage { id: image.id, settings, layers: image.layers, trees: Default::default() }
}
