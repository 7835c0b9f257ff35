//! `docker import`: creates a single-layer image from a tar archive.

use std::sync::Arc;

use cluster_dockerfile::ImageConfig;
use cluster_image::{BuiltImage, HistoryEntry};
use serde_json::json;

use super::upload::UnpackedUpload;
use super::{add_tag, emit_event, image_error, parse_repo_and_tag};
use crate::engine::Engine;
use crate::wire::{ApiError, ApiResult, Call, reply};

pub(super) async fn import(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    match call.param("fromSrc") {
        "-" => {}
        "" => return Err(ApiError::bad_request("either fromImage or fromSrc is required")),
        _ => {
            return Err(ApiError::not_implemented(
                "importing from a URL is not supported; send the archive instead: `curl URL | docker import - NAME`",
            ));
        }
    }
    let name =
        Some(call.param("repo")).filter(|repo| !repo.is_empty()).map(|repo| parse_repo_and_tag(repo, call.param("tag"))).transpose()?;
    if name.as_ref().is_some_and(|name| name.digest.is_some()) {
        return Err(ApiError::bad_request("cannot import digest reference"));
    }
    let changes = call.params("changes");
    let changes: Vec<String> =
        changes.iter().flat_map(|text| text.lines()).filter(|line| !line.trim().is_empty()).map(Into::into).collect();
    let settings =
        cluster_dockerfile::apply_changes(ImageConfig::default(), &changes).map_err(|problem| ApiError::bad_request(problem.what))?;
    let comment = Some(if call.param("message").is_empty() { "Imported from -" } else { call.param("message") }.to_owned());

    let (store, files) = (engine.image_store()?, UnpackedUpload::from_tar(engine, call.body()).await?);
    let created = jiff::Timestamp::now().to_string();
    let layer = store.add_layer(files.path().to_owned(), Vec::new(), None, created.clone()).await.map_err(image_error)?;
    let history = vec![HistoryEntry { what: String::new(), is_layer: true, created: created.clone(), comment }];
    let built = BuiltImage { layers: vec![layer], settings: json!(settings), history, created, ..BuiltImage::default() };
    let image = store.add_built(built).await.map_err(image_error)?;
    if let Some(name) = name {
        add_tag(engine, image.digest, &image.id, &name).await?;
    }
    emit_event(engine, "import", &image.id, &image.id);
    reply::json(&json!({ "status": image.id }))
}
