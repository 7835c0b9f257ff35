//! Streams images between Docker and the cluster.

use std::io;

use anyhow::{Result, anyhow, ensure};
use bytes::Bytes;
use cluster_api::pb;
use cluster_client::Client;
use cluster_distribution::ImageService;
use futures::TryStreamExt as _;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::docker::{self, Body};

pub(super) async fn import(images: &ImageService, id: &str, name: &str) -> Result<String> {
    let archive = docker::transfer("GET", &format!("/images/{id}/get"), Body::default()).await?;
    let reader = SyncIoBridge::new(StreamReader::new(archive.into_body().into_data_stream().map_err(io::Error::other)));
    images.import_untagged(Box::new(reader), &name.parse()?).await.map_err(|status| anyhow!("{}", status.message()))
}

pub(super) async fn export(client: &Client, reference: String) -> Result<()> {
    let saved = client.local()?.save_images(pb::SaveImagesRequest { references: vec![reference] }).await;
    let chunks = saved.map_err(|status| anyhow!("{}", status.message()))?.into_inner();
    let frames = chunks.map_ok(|chunk| Frame::data(Bytes::from(chunk.piece))).map_err(io::Error::other);
    let progress = docker::read(docker::transfer("POST", "/images/load?quiet=1", StreamBody::new(frames).boxed_unsync()).await?).await?;
    // Docker reports a failure in the body of a successful response.
    let mut messages = serde_json::Deserializer::from_slice(&progress).into_iter::<serde_json::Value>().flatten();
    let error = messages.find_map(|message| message["errorDetail"]["message"].as_str().map(str::to_owned));
    ensure!(error.is_none(), "Docker cannot load the image: {}", error.unwrap_or_default());
    Ok(())
}
