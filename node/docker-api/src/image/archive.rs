//! Images as an archive, out and in. What is loaded is the cluster's too.

use std::io;
use std::sync::Arc;

use cluster_api::pb;
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::json;

use super::catalog::Catalog;
use super::{failure, is_bare, parsed, tell};
use crate::engine::Engine;
use crate::wire::{Answer, Call, Fault, reply};

pub(super) async fn save(engine: &Arc<Engine>, call: Call) -> Answer {
    let asked = if call.object.is_empty() { call.texts("names") } else { vec![call.object.clone()] };
    if asked.is_empty() {
        return Err(Fault::bad("no image is named"));
    }
    let catalog = Catalog::read(engine).await?;
    let references = asked.iter().map(|text| references(&catalog, text)).collect::<Result<Vec<_>, _>>()?.concat();
    let mut pieces = engine.local()?.save_images(pb::SaveImagesRequest { references: references.clone() }).await?.into_inner();
    // What cannot be packed is known before the first piece, while there is a status to say it with.
    let first = pieces.message().await?;
    for entry in references.iter().filter_map(|reference| catalog.find(reference).ok()) {
        tell(engine, "save", &entry.id, &entry.id);
    }
    let pieces = stream::iter(first.map(Ok)).chain(pieces);
    reply::stream("application/x-tar", pieces.map_ok(|message| message.piece.into()).map_err(io::Error::other))
}

/// What the daemon is to save. A repository means all its tags, and an id none.
fn references(catalog: &Catalog, text: &str) -> Result<Vec<String>, Fault> {
    let name = parsed(text).ok();
    let all = name.as_ref().filter(|_| is_bare(text)).map(|name| catalog.tags_of(name)).unwrap_or_default();
    if !all.is_empty() {
        return Ok(all.iter().map(ToString::to_string).collect());
    }
    let entry = catalog.find(text)?;
    Ok(vec![name.filter(|name| entry.tags.contains(name)).map_or_else(|| entry.reference(), |name| name.to_string())])
}

pub(super) async fn load(engine: &Arc<Engine>, mut call: Call) -> Answer {
    // An archive that is cut off lacks what it names, and is refused for that.
    let pieces = call.body().take_while(|piece| std::future::ready(piece.is_ok()));
    let pieces = pieces.map(|piece| pb::ImportImageRequest { piece: piece.unwrap_or_default().into(), name: String::new() }).boxed();
    // Boxed at once: the compiler cannot prove of such a call within a future that it may be sent.
    let mut daemon = engine.local()?;
    let importing: BoxFuture<'_, _> = Box::pin(daemon.import_image(pieces));
    let images = match importing.await {
        Ok(imported) => imported.into_inner().images,
        // Clients look for it there.
        Err(status) => return reply::objects(stream::iter([failure(&status.into())])),
    };
    let mut lines = Vec::new();
    for image in images {
        tell(engine, "load", &image.id, &image.id);
        let tags = image.names.iter().filter_map(|name| parsed(name).ok()).filter(|name| name.digest.is_none());
        let mut said: Vec<String> = tags.map(|tag| format!("Loaded image: {}\n", tag.familiar())).collect();
        if said.is_empty() {
            said.push(format!("Loaded image ID: {}\n", image.id));
        }
        said.retain(|line| !lines.contains(line));
        lines.extend(said);
    }
    reply::objects(stream::iter(lines).map(|line| json!({ "stream": line })))
}
