//! `docker import`: creates a single-layer image from a tar archive.

use std::sync::Arc;

use cluster_dockerfile::Settings;
use cluster_image::{Built, HistoryEntry};
use serde_json::json;

use super::upload::Unpacked;
use super::{give_name, named, refusal, tell};
use crate::engine::Engine;
use crate::wire::{Answer, Call, Fault, reply};

pub(super) async fn import(engine: &Arc<Engine>, mut call: Call) -> Answer {
    match call.text("fromSrc") {
        "-" => {}
        "" => return Err(Fault::bad("either fromImage or fromSrc is required")),
        _ => {
            return Err(Fault::refused(
                "importing from a URL is not supported; send the archive instead: `curl URL | docker import - NAME`",
            ));
        }
    }
    let name = Some(call.text("repo")).filter(|repo| !repo.is_empty()).map(|repo| named(repo, call.text("tag"))).transpose()?;
    if name.as_ref().is_some_and(|name| name.digest.is_some()) {
        return Err(Fault::bad("cannot import digest reference"));
    }
    let changes = call.texts("changes");
    let changes: Vec<String> =
        changes.iter().flat_map(|text| text.lines()).filter(|line| !line.trim().is_empty()).map(Into::into).collect();
    let settings = cluster_dockerfile::change(Settings::default(), &changes).map_err(|problem| Fault::bad(problem.what))?;
    let comment = Some(if call.text("message").is_empty() { "Imported from -" } else { call.text("message") }.to_owned());

    let (store, files) = (engine.images.store()?, Unpacked::of(engine, call.body()).await?);
    let created = jiff::Timestamp::now().to_string();
    let layer = store.take_layer(files.path().to_owned(), Vec::new(), None, created.clone()).await.map_err(refusal)?;
    let history = vec![HistoryEntry { what: String::new(), is_layer: true, created: created.clone(), comment }];
    let built = Built { layers: vec![layer], settings: json!(settings), history, created, ..Built::default() };
    let image = store.keep(built).await.map_err(refusal)?;
    if let Some(name) = name {
        give_name(engine, image.digest, &image.id, &name).await?;
    }
    tell(engine, "import", &image.id, &image.id);
    reply::json(&json!({ "status": image.id }))
}
