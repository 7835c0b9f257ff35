//! Pushes an image to the registry in its name. A name without a registry or user is pushed to the
//! cluster.

use std::sync::Arc;

use cluster_api::pb;
use cluster_api::pb::push_image_progress::Stage;
use cluster_types::ImageRef;
use futures::{StreamExt as _, stream};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::build::while_read;
use super::catalog::Catalog;
use super::login::Login;
use super::{failure, is_bare, named, repository, short, tell};
use crate::engine::Engine;
use crate::wire::{Answer, Call, Fault, reply};

pub(super) async fn push(engine: &Arc<Engine>, call: Call) -> Answer {
    let name = named(&call.object, call.text("tag"))?;
    if name.digest.is_some() {
        return Err(Fault::bad("cannot push a digest reference"));
    }
    let credentials = Login::of(&call)?.map(|(name, password)| format!("{name}:{password}")).unwrap_or_default();
    let is_all = call.text("tag").is_empty() && is_bare(&call.object);
    let mut tags = Catalog::read(engine).await?.tags_of(&name);
    tags.retain(|tag| is_all || *tag == name);
    let first = json!({ "status": format!("The push refers to repository [{}/{}]", name.registry, name.repository) });
    let engine = Arc::clone(engine);
    let rest = while_read(|lines| async move {
        if tags.is_empty() {
            let missing = Fault::missing(format!("An image does not exist locally with the tag: {}", repository(&name)));
            let _ = lines.send(failure(&missing)).await;
        }
        for tag in &tags {
            if let Err(fault) = send(&engine, tag, credentials.clone(), &lines).await {
                let _ = lines.send(failure(&reworded(fault))).await;
                return;
            }
        }
    });
    reply::objects(stream::iter([first]).chain(rest))
}

async fn send(engine: &Engine, name: &ImageRef, credentials: String, lines: &mpsc::Sender<Value>) -> Result<(), Fault> {
    let request = pb::PushImageRequest { reference: name.to_string(), credentials };
    let mut steps = engine.local()?.stream_push_image(request).await?.into_inner();
    while let Some(step) = steps.message().await? {
        for line in progress(name, &step) {
            let _ = lines.send(line).await;
        }
        if step.stage() == Stage::Done {
            tell(engine, "push", &name.familiar(), &repository(name));
            return Ok(());
        }
    }
    Err(Fault::failed("the push ended without a result"))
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
    vec![json!({ "status": status, "id": short(digest), "progressDetail": detail })]
}

/// Rewords an authorization error, because Docker clients match the word "unauthorized".
fn reworded(fault: Fault) -> Fault {
    Fault { message: fault.message.replacen("not authorized to push", "unauthorized to push", 1), ..fault }
}
