//! `docker pull`, and the endpoint that inspects an image without pulling it. The cluster registry
//! is tried before the registry in the image's name.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_image::{Credentials, ImageError, PullProgress};
use cluster_oci::Document;
use cluster_types::ImageRef;
use futures::{StreamExt as _, stream};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::build::stream_from_task;
use super::login::RegistryAuth;
use super::{emit_event, error_line, image_error, is_repository_only, parse_reference, parse_repo_and_tag, repository, short_id};
use crate::engine::Engine;
use crate::wire::{ApiError, ApiResult, Call, reply};

/// The number of progress events that are buffered for a slow client. When the buffer is full, new
/// events are dropped, which is harmless because later events supersede them.
const PROGRESS_CAPACITY: usize = 256;

type Line = Result<Value, ApiError>;

pub(super) async fn pull(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let name = parse_repo_and_tag(call.param("fromImage"), call.param("tag"))?;
    if call.param("tag").is_empty() && is_repository_only(call.param("fromImage")) {
        return Err(ApiError::not_implemented(format!(
            "pulling all tags of a repository is not supported; specify a tag, such as {}",
            name.familiar()
        )));
    }
    let (engine, credentials, wanted) = (Arc::clone(engine), RegistryAuth::from_request(&call)?, name.clone());
    let mut lines = stream_from_task(|say| async move {
        if let Err(fault) = fetch(&engine, &wanted, credentials, &say).await {
            let _ = say.send(Err(fault)).await;
        }
    });
    // Wait for the first progress line before responding, so that a missing image can still be
    // reported with an HTTP error status.
    let Some(first) = call.gone.run_until_cancelled(lines.next()).await.flatten().transpose()? else { return reply::no_content() };
    let head = json!({ "status": format!("Pulling from {}", name.repository), "id": name.digest.or(name.tag) });
    reply::json_stream(stream::iter([head, first]).chain(lines.map(|line| line.unwrap_or_else(|fault| error_line(&fault)))))
}

async fn fetch(engine: &Engine, name: &ImageRef, credentials: Option<Credentials>, say: &mpsc::Sender<Line>) -> Result<(), ApiError> {
    let store = engine.image_store()?;
    let before = store.resolve(&name.to_string()).map(|image| image.id);
    let (report, mut steps) = mpsc::channel(PROGRESS_CAPACITY);
    let mut pulling = std::pin::pin!(store.pull(name, credentials, move |step| drop(report.try_send(step))));
    let mut layers = Layers::default();
    let image = loop {
        tokio::select! {
            biased;
            Some(step) = steps.recv() => send_all(say, layers.lines_for(step)).await,
            image = &mut pulling => break image.map_err(|error| pull_error(name, error))?,
        }
    };
    emit_event(engine, "pull", &name.familiar(), &repository(name));
    let outcome = if before.as_ref() == Some(&image.id) { "Image is up to date" } else { "Downloaded newer image" };
    let end = [format!("Digest: {}", image.index.unwrap_or(image.digest)), format!("Status: {outcome} for {}", name.familiar())];
    send_all(say, layers.0.iter().map(|id| layer(id, "Pull complete")).chain(end.map(|status| json!({ "status": status }))).collect())
        .await;
    Ok(())
}

async fn send_all(say: &mpsc::Sender<Line>, lines: Vec<Value>) {
    for line in lines {
        let _ = say.send(Ok(line)).await;
    }
}

/// The digests of the blobs that are being downloaded.
#[derive(Default)]
struct Layers(BTreeSet<String>);

impl Layers {
    /// Converts a progress event to Docker's status lines.
    fn lines_for(&mut self, step: PullProgress) -> Vec<Value> {
        match step {
            PullProgress::Manifest => Vec::new(),
            PullProgress::Present { digest } => vec![layer(&digest, "Already exists")],
            PullProgress::Unpacking => self.0.iter().map(|digest| layer(digest, "Download complete")).collect(),
            PullProgress::Downloading { digest, .. } if self.0.insert(digest.clone()) => vec![layer(&digest, "Pulling fs layer")],
            PullProgress::Downloading { digest, received, total } => {
                vec![json!({ "status": "Downloading", "id": short_id(&digest), "progressDetail": { "current": received, "total": total } })]
            }
        }
    }
}

fn layer(digest: &str, status: &str) -> Value {
    json!({ "status": status, "id": short_id(digest), "progressDetail": {} })
}

/// Converts a pull error to Docker's wording, which clients match.
fn pull_error(name: &ImageRef, error: ImageError) -> ApiError {
    match error {
        ImageError::NotFound { .. } => {
            ApiError::not_found(format!("manifest for {} not found: manifest unknown: {error}", name.familiar()))
        }
        ImageError::NotAuthorized { reason, .. } => {
            let name = repository(name);
            ApiError::not_found(format!("pull access denied for {name}, repository does not exist or may require 'docker login': {reason}"))
        }
        error => image_error(error),
    }
}

/// An entry of an image index. Its platform is kept as raw JSON, so that the client receives all of
/// the platform's fields.
#[derive(Deserialize)]
struct IndexEntry {
    #[serde(default)]
    platform: Value,
}

/// Returns the current digest and platforms of a reference. Clients use this to pin a service's
/// image.
pub(super) async fn distribution(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let name = parse_reference(&call.object)?;
    let found =
        engine.image_store()?.resolve_remote(&name, RegistryAuth::from_request(&call)?).await.map_err(|error| pull_error(&name, error))?;
    let manifest = Document::<IndexEntry>::parse(&found.manifest).map_err(ApiError::internal)?;
    let media_type = manifest.media_type.as_deref().unwrap_or(manifest.implied_media_type()).to_owned();
    let platforms: Vec<Value> = match found.config {
        None => manifest.manifests.into_iter().flatten().map(|entry| entry.platform).collect(),
        Some(config) => {
            let config: Value = serde_json::from_slice(&config).map_err(ApiError::internal)?;
            vec![json!({ "architecture": config["architecture"], "os": config["os"] })]
        }
    };
    let descriptor = json!({ "mediaType": media_type, "digest": found.digest, "size": found.manifest.len() });
    reply::json(&json!({ "Descriptor": descriptor, "Platforms": Vec::from_iter(platforms.iter().filter(|one| one.is_object())) }))
}
