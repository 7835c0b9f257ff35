//! Sends an image to the registry that its name says. A name without registry and user goes to the cluster.

use std::sync::Arc;

use cluster_api::pb;
use cluster_types::ImageRef;
use futures::{StreamExt as _, stream};
use serde_json::{Value, json};

use super::catalog::Catalog;
use super::login::Login;
use super::{failure, is_bare, named, refusal, repository, tell};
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
    let rest = async move {
        let mut lines = Vec::new();
        if tags.is_empty() {
            lines.push(failure(&Fault::missing(format!("An image does not exist locally with the tag: {}", repository(&name)))));
        }
        for tag in &tags {
            match send(&engine, tag, credentials.clone()).await {
                Ok(said) => lines.extend(said),
                Err(fault) => return [lines, vec![failure(&reworded(fault))]].concat(),
            }
        }
        lines
    };
    reply::objects(stream::iter([first]).chain(stream::once(rest).flat_map(stream::iter)))
}

async fn send(engine: &Engine, name: &ImageRef, credentials: String) -> Result<[Value; 2], Fault> {
    let digest = engine.local()?.push_image(pb::PushImageRequest { reference: name.to_string(), credentials }).await?.into_inner().digest;
    let (tag, size) = (name.tag.as_deref().unwrap_or_default(), engine.images.store()?.manifest(&digest).map_err(refusal)?.len());
    tell(engine, "push", &name.familiar(), &repository(name));
    Ok([
        json!({ "status": format!("{tag}: digest: {digest} size: {size}") }),
        json!({ "progressDetail": {}, "aux": { "Tag": tag, "Digest": digest, "Size": size } }),
    ])
}

/// The store has the same words for all that a registry does not allow.
fn reworded(fault: Fault) -> Fault {
    Fault { message: fault.message.replacen("not authorised to pull", "unauthorized to push", 1), ..fault }
}
