//! Makes an image of a container, which the cluster keeps as one that was built.

use std::sync::Arc;

use cluster_api::pb;
use cluster_client::outcome;
use cluster_plain::Phase;
use serde_json::{Map, Value, json};

use crate::engine::Engine;
use crate::wire::{Answer, Call, Fault, go, reply};

pub(super) async fn commit(engine: &Arc<Engine>, mut call: Call) -> Answer {
    let (plain, container) = (engine.plain()?, engine.plain()?.find(call.text("container")).await?);
    if call.json::<Map<String, Value>>().await?.values().any(go::is_set) {
        return Err(Fault::refused("a configuration in the body is not read: say it as `changes`, in the words of a Dockerfile"));
    }
    let changes = call.texts("changes").iter().flat_map(|text| text.lines()).map(str::to_owned).collect();
    let goes_on = container.state.phase == Phase::Paused || !call.text("pause").is_empty() && !call.flag("pause");
    let (author, message) = (call.text("author").to_owned(), call.text("comment").to_owned());
    let made = engine.commit(container.task, pb::Commit { author, message, changes, goes_on, ..Default::default() }).await?;
    let name = [call.text("repo"), call.text("tag")].join(":").trim_end_matches(':').to_owned();
    if !call.text("repo").is_empty() {
        outcome(engine.local()?.tag_image(pb::TagImageRequest { reference: made.digest, name })).await?;
    }
    plain.tell(&container, "commit", &[("imageID", made.id.clone())]);
    reply::created(&json!({ "Id": made.id }))
}
