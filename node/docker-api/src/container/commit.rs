//! Creates an image from a container. The cluster stores it like a built image.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_api::pb;
use cluster_client::call_without_timeout;
use cluster_standalone::Phase;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::engine::Engine;
use crate::wire::{ApiError, ApiResult, Call, go, reply};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Config {
    cmd: Vec<String>,
    entrypoint: Vec<String>,
    shell: Vec<String>,
    env: Vec<String>,
    labels: BTreeMap<String, String>,
    exposed_ports: BTreeMap<String, Value>,
    volumes: BTreeMap<String, Value>,
    working_dir: String,
    user: String,
    stop_signal: String,
}

pub(super) async fn commit(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let (plain, container) = (engine.standalone()?, engine.standalone()?.find(call.param("container")).await?);
    let mut changes = instructions(&Value::Object(call.json().await?))?;
    changes.extend(call.params("changes").iter().flat_map(|text| text.lines()).map(str::to_owned));
    let goes_on = container.state.phase == Phase::Paused || !call.param("pause").is_empty() && !call.flag("pause");
    let (author, message) = (call.param("author").to_owned(), call.param("comment").to_owned());
    let made = engine.commit(container.task, pb::Commit { author, message, changes, goes_on, ..Default::default() }).await?;
    let name = [call.param("repo"), call.param("tag")].join(":").trim_end_matches(':').to_owned();
    if !call.param("repo").is_empty() {
        call_without_timeout(engine.local()?.tag_image(pb::TagImageRequest { reference: made.digest, name })).await?;
    }
    plain.emit(&container, "commit", &[("imageID", made.id.clone())]);
    reply::created(&json!({ "Id": made.id }))
}

/// Converts a container configuration to Dockerfile instructions. Fields that do not apply to
/// images are ignored rather than rejected, because the dockerode client repeats the query
/// parameters in the request body.
fn instructions(config: &Value) -> Result<Vec<String>, ApiError> {
    if let Some(key) = ["Healthcheck", "OnBuild"].into_iter().find(|key| go::is_set(go::field(config, key))) {
        return Err(ApiError::not_implemented(format!(
            "{key} is not supported in the request body; pass it as a Dockerfile instruction in `changes`"
        )));
    }
    let Config { cmd, entrypoint, shell, env, labels, exposed_ports, volumes, working_dir, user, stop_signal } = go::read(config)?;
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"").replace('$', "\\$"));
    let pair = |(key, value): (&str, &str)| format!("{}={}", quoted(key), quoted(value));
    // `ENTRYPOINT` resets `CMD`, so it must come before `CMD`.
    let lists = [("ENTRYPOINT", entrypoint), ("CMD", cmd), ("SHELL", shell), ("VOLUME", volumes.into_keys().collect())];
    let words = [("WORKDIR", working_dir), ("USER", user), ("STOPSIGNAL", stop_signal)];
    let lists = lists.into_iter().filter(|(_, list)| !list.is_empty()).map(|(word, list)| format!("{word} {}", json!(list)));
    let words = words.into_iter().filter(|(_, text)| !text.is_empty()).map(|(word, text)| format!("{word} {}", quoted(&text)));
    let env = env.iter().filter_map(|line| line.split_once('=')).map(|it| format!("ENV {}", pair(it)));
    let labels = labels.iter().map(|(key, value)| format!("LABEL {}", pair((key, value))));
    Ok(lists.chain(words).chain(env).chain(labels).chain(exposed_ports.keys().map(|port| format!("EXPOSE {port}"))).collect())
}
