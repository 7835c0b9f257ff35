//! `docker save` and `docker load`. Loaded images are also published to the cluster.

use std::io;
use std::sync::Arc;

use cluster_api::pb;
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::json;

use super::catalog::Catalog;
use super::{emit_event, error_line, is_repository_only, parse_reference};
use crate::engine::Engine;
use crate::wire::{ApiError, ApiResult, Call, reply};

pub(super) async fn save(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let asked = if call.object.is_empty() { call.params("names") } else { vec![call.object.clone()] };
    if asked.is_empty() {
        return Err(ApiError::bad_request("no image was specified"));
    }
    let catalog = Catalog::read(engine).await?;
    let references = asked.iter().map(|text| references(&catalog, text)).collect::<Result<Vec<_>, _>>()?.concat();
    let mut pieces = engine.local()?.save_images(pb::SaveImagesRequest { references: references.clone() }).await?.into_inner();
    // Wait for the first chunk, so that an early failure can still be reported with an HTTP status.
    let first = pieces.message().await?;
    for entry in references.iter().filter_map(|reference| catalog.find(reference).ok()) {
        emit_event(engine, "save", &entry.id, &entry.id);
    }
    let pieces = stream::iter(first.map(Ok)).chain(pieces);
    reply::stream("application/x-tar", pieces.map_ok(|message| message.piece.into()).map_err(io::Error::other))
}

/// Returns the references for the daemon to save. A repository expands to all its tags, and an ID
/// is saved without tags.
fn references(catalog: &Catalog, text: &str) -> Result<Vec<String>, ApiError> {
    let name = parse_reference(text).ok();
    let all = name.as_ref().filter(|_| is_repository_only(text)).map(|name| catalog.tags_of(name)).unwrap_or_default();
    if !all.is_empty() {
        return Ok(all.iter().map(ToString::to_string).collect());
    }
    let entry = catalog.find(text)?;
    Ok(vec![name.filter(|name| entry.tags.contains(name)).map_or_else(|| entry.reference(), |name| name.to_string())])
}

pub(super) async fn load(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    // An error while reading the request body just ends the stream. The daemon then rejects the
    // truncated archive, because some of its content is missing.
    let pieces = call.body().take_while(|piece| std::future::ready(piece.is_ok()));
    let pieces = pieces.map(|piece| pb::ImportImageRequest { piece: piece.unwrap_or_default().into(), name: String::new() }).boxed();
    // The future is boxed because the compiler cannot otherwise prove that it is `Send`.
    let mut daemon = engine.local()?;
    let importing: BoxFuture<'_, _> = Box::pin(daemon.import_image(pieces));
    let images = match importing.await {
        Ok(imported) => imported.into_inner().images,
        // Clients expect a load error in the response stream, not as an HTTP status.
        Err(status) => return reply::json_stream(stream::iter([error_line(&status.into())])),
    };
    let mut lines = Vec::new();
    for image in images {
        emit_event(engine, "load", &image.id, &image.id);
        let tags = image.names.iter().filter_map(|name| parse_reference(name).ok()).filter(|name| name.digest.is_none());
        let mut said: Vec<String> = tags.map(|tag| format!("Loaded image: {}\n", tag.familiar())).collect();
        if said.is_empty() {
            said.push(format!("Loaded image ID: {}\n", image.id));
        }
        said.retain(|line| !lines.contains(line));
        lines.extend(said);
    }
    reply::json_stream(stream::iter(lines).map(|line| json!({ "stream": line })))
}
