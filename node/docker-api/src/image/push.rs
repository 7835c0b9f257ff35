//! Pushes an image to the registry that the image name specifies. An image whose name has no
//! registry or user part is pushed to the cluster's own registry.

use std::sync::Arc;

use cluster_api::pb;
use cluster_api::pb::push_image_progress::Stage;
use cluster_types::ImageRef;
use futures::{StreamExt as _, stream};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::build::stream_from_task;
use super::catalog::Catalog;
use super::login::RegistryAuth;
use super::{emit_event, error_line, is_repository_only, parse_repo_and_tag, repository, short_id};
use crate::engine::Engine;
use crate::wire::{ApiError, ApiResult, Call, reply};

pub(super) async fn push(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let name = parse_repo_and_tag(&call.object, call.param("tag"))?;
    if name.digest.is_some() {
        return Err(ApiError::bad_request("cannot push a digest reference"));
    }
    let credentials = RegistryAuth::from_request(&call)?.map(|(name, password)| format!("{name}:{password}")).unwrap_or_default();
    let is_all = call.param("tag").is_empty() && is_repository_only(&call.object);
    let mut tags = Catalog::read(engine).await?.tags_of(&name);
    tags.retain(|tag| is_all || *tag == name);
    let first = json!({ "status": format!("The push refers to repository [{}/{}]", name.registry, name.repository) });
    let engine = Arc::clone(engine);
    let rest = stream_from_task(|lines| async move {
        if tags.is_empty() {
            let missing = ApiError::not_found(format!("An image does not exist locally with the tag: {}", repository(&name)));
            let _ = lines.send(error_line(&missing)).await;
        }
        for tag in &tags {
            if let Err(fault) = send(&engine, tag, credentials.clone(), &lines).await {
                let _ = lines.send(error_line(&reworded(fault))).await;
                return;
            }
        }
    });
    reply::json_stream(stream::iter([first]).chain(rest))
}

async fn send(engine: &Engine, name: &ImageRef, credentials: String, lines: &mpsc::Sender<Value>) -> Result<(), ApiError> {
    let request = pb::PushImageRequest { reference: name.to_string(), credentials };
    let mut steps = engine.local()?.stream_push_image(request).await?.into_inner();
    while let Some(step) = steps.message().await? {
        for line in progress(name, &step) {
            let _ = lines.send(line).await;
        }
        if step.stage() == Stage::Done {
            emit_event(engine, "push", &name.familiar(), &repository(name));
            return Ok(());
        }
    }
    Err(ApiError::internal("the push ended without a result"))
}

/// Converts a progress event to Docker's status lines.
fn progress(name: &ImageRef, step: &pb::PushImageProgress) -> Vec<Value> {
    let pb::PushImageProgress { digest, done, total, .. } = step;
    let (status, detail) = match step.stage() {
        Stage::Compressing => ("Preparing", json!({})),
        Stage::Uploading => ("Pushing", json!({ "current": done, "total": total })),
        Stage::Uploaded => ("Pushed", json!({})),
        Stage::Present => ("Layer already exists", json!({})),
        Stage::Done => {
            let tag = name.tag.as_deref().unwrap_or_default();
            return vec![
                json!({ "status": format!("{tag}: digest: {digest} size: {total}") }),
                json!({ "progressDetail": {}, "aux": { "Tag": tag, "Digest": digest, "Size": total } }),
            ];
        }
    };
    vec![json!({ "status": status, "id": short_id(digest), "progressDetail": detail })]
}

/// Rewords an authorization error, because Docker clients match the word "unauthorized".
fn reworded(fault: ApiError) -> ApiError {
    ApiError { message: fault.message.replacen("not authorized to push", "unauthorized to push", 1), ..fault }
}
