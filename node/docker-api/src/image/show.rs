//! Formats images for `docker images`, `docker image inspect` and `docker history`.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_api::pb;
use cluster_types::ImageRef;
use serde_json::{Value, json};

use super::catalog::{Catalog, Entry, unix_seconds};
use super::{image_error, prune, repository};
use crate::engine::Engine;
use crate::wire::{Access, ApiError, ApiResult, Call, Version, reply};

pub(super) async fn list(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let filters = call.filters(&["before", "dangling", "label", "label!", "reference", "since", "until"])?;
    let catalog = Catalog::read_with_details(engine).await?;
    let times = |key| filters.values(key).iter().map(|other| Ok(catalog.find(other)?.created)).collect::<Result<Vec<_>, ApiError>>();
    let before = times("before")?.into_iter().chain(prune::until(&filters)?).min().unwrap_or(i64::MAX);
    let (since, dangling) = (times("since")?.into_iter().max().unwrap_or(i64::MIN), filters.flag("dangling")?);
    // Before API 1.41, the name filter was a separate parameter.
    let patterns = [filters.values("reference"), &call.params("filter")].concat();
    let fitting = catalog.entries.iter().filter(|entry| {
        let is_in_time = since < entry.created && entry.created < before;
        is_in_time && filters.allows_labels(&entry.labels) && dangling.is_none_or(|dangling| dangling == entry.tags.is_empty())
    });
    let items = fitting.filter_map(|entry| filter_names(entry.clone(), &patterns)).map(|entry| for_version(item(&entry), call.version));
    let mut items: Vec<Value> = items.collect();
    if call.version >= Version(51) {
        super::count_containers(engine, &mut items).await;
    }
    reply::json(&items.into())
}

/// Keeps only the names that match one of the patterns. Returns `None` if none match.
fn filter_names(mut entry: Entry, patterns: &[String]) -> Option<Entry> {
    if patterns.is_empty() {
        return Some(entry);
    }
    let is_wanted = |name: &ImageRef| {
        patterns.iter().any(|pattern| matches_pattern(pattern, &name.familiar()) || matches_pattern(pattern, &repository(name)))
    };
    entry.tags.retain(is_wanted);
    entry.digests.retain(is_wanted);
    (!entry.tags.is_empty() || !entry.digests.is_empty()).then_some(entry)
}

/// Matches a name against a glob pattern in which `*` does not match a slash.
fn matches_pattern(pattern: &str, name: &str) -> bool {
    let (patterns, parts) = (pattern.split('/'), name.split('/'));
    patterns.clone().count() == parts.clone().count()
        && patterns.zip(parts).all(|(pattern, part)| cluster_dockerfile::glob_matches(pattern, part))
}

/// Formats a list item. Values that are not computed are -1.
pub(super) fn item(entry: &Entry) -> Value {
    json!({
        "Id": entry.id, "ParentId": "", "RepoTags": names(&entry.tags), "RepoDigests": names(&entry.digests), "Created": entry.created,
        "Size": entry.size, "SharedSize": -1, "Containers": -1, "Labels": entry.labels,
    })
}

/// Adds the fields that older API versions expect.
fn for_version(mut item: Value, version: Version) -> Value {
    if version < Version(44) {
        item["VirtualSize"] = item["Size"].clone();
    }
    if version < Version(43) && item["RepoTags"] == json!([]) && item["RepoDigests"] == json!([]) {
        (item["RepoTags"], item["RepoDigests"]) = (json!(["<none>:<none>"]), json!(["<none>@<none>"]));
    }
    item
}

fn names(names: &BTreeSet<ImageRef>) -> Vec<String> {
    names.iter().map(ImageRef::familiar).collect()
}

pub(super) async fn inspect(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let catalog = Catalog::read(engine).await?;
    let entry = catalog.find(&call.object)?;
    let (id, config) = match entry.remote_config(engine).await {
        Some(config) => (entry.id.clone(), Value::clone(&config)),
        None => fetch_config(engine, entry).await.map(|(id, config, _)| (id, config))?,
    };
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let comment = config["history"].as_array().and_then(|steps| steps.last()).map(|step| text(&step["comment"]));
    let mut object = json!({
        "Id": id, "RepoTags": names(&entry.tags), "RepoDigests": names(&entry.digests), "Parent": parent(engine, &id, &config), "Comment": comment.unwrap_or_default(),
        "Created": text(&config["created"]), "DockerVersion": text(&config["docker_version"]), "Author": text(&config["author"]),
        "Config": config_section(&config["config"], call.access), "Architecture": text(&config["architecture"]), "Os": text(&config["os"]),
        "Size": entry.size, "GraphDriver": { "Name": "overlayfs", "Data": null },
        "RootFS": { "Type": "layers", "Layers": config["rootfs"]["diff_ids"] }, "Metadata": { "LastTagTime": "0001-01-01T00:00:00Z" },
    });
    if call.version < Version(44) {
        object["VirtualSize"] = json!(entry.size);
    }
    if call.version < Version(45) {
        (object["Container"], object["ContainerConfig"]) = (json!(""), config_section(&Value::Null, call.access));
    }
    reply::json(&object)
}

/// Returns the ID of the image on this host from which an image was made in one step, or an empty
/// string if there is none.
fn parent(engine: &Engine, id: &str, config: &Value) -> String {
    let Ok(store) = engine.image_store() else { return String::new() };
    let images = store.list();
    let Some(child) = images.iter().find(|image| image.id == id) else { return String::new() };
    let Some((_, history)) = config["history"].as_array().and_then(|steps| steps.split_last()) else { return String::new() };
    let has_history = |digest: &str| {
        let config = store.configuration(digest).ok().and_then(|(config, _)| serde_json::from_slice::<Value>(&config).ok());
        config.is_some_and(|config| config["history"].as_array().is_some_and(|steps| steps == history))
    };
    images
        .iter()
        .find(|image| child.layers.starts_with(&image.layers) && has_history(&image.digest))
        .map(|image| image.id.clone())
        .unwrap_or_default()
}

/// Formats an image's `Config`, including the fields that Docker always sends. Environment
/// variables may contain secrets, so they are hidden from read-only callers.
fn config_section(said: &Value, access: Access) -> Value {
    let mut settings = json!({ "User": "", "Env": null, "Cmd": null, "Entrypoint": null, "Volumes": null, "WorkingDir": "", "OnBuild": null, "Labels": null });
    for (key, value) in said.as_object().into_iter().flatten().filter(|(key, _)| access == Access::Full || *key != "Env") {
        settings[key] = value.clone();
    }
    settings
}

/// Returns the ID, configuration and layer sizes of an image, fetching it to this host if
/// necessary.
async fn fetch_config(engine: &Engine, entry: &Entry) -> Result<(String, Value, Vec<u64>), ApiError> {
    let (id, (config, layers)) = match entry.here.first() {
        Some(digest) => (entry.id.clone(), engine.image_store()?.configuration(digest).map_err(image_error)?),
        None => {
            let found = engine.local()?.inspect_image(pb::InspectImageRequest { reference: entry.reference() }).await?.into_inner();
            (found.image.unwrap_or_default().id, (found.config, found.layers))
        }
    };
    Ok((id, serde_json::from_slice(&config).map_err(ApiError::internal)?, layers))
}

/// Returns an image's history, newest first. Only the newest entry has an ID. The entries contain
/// build arguments, so this endpoint requires full access.
pub(super) async fn history(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let catalog = Catalog::read(engine).await?;
    let entry = catalog.find(&call.object)?;
    let (id, config, mut sizes) = fetch_config(engine, entry).await?;
    let item = |step: &Value, size: u64| {
        let text = |key: &str| step[key].as_str().unwrap_or_default();
        let created = unix_seconds(step["created"].as_str().or(config["created"].as_str()).unwrap_or_default());
        json!({ "Id": "<missing>", "Created": created, "CreatedBy": text("created_by"), "Tags": null, "Size": size, "Comment": text("comment") })
    };
    let told = config["history"].as_array().into_iter().flatten().rev();
    let mut steps: Vec<Value> =
        told.map(|step| item(step, if step["empty_layer"] == true { 0 } else { sizes.pop().unwrap_or(0) })).collect();
    // An image may have no history entries for its base layers, so add an empty entry for each
    // remaining layer.
    steps.extend(sizes.iter().rev().map(|size| item(&Value::Null, *size)));
    if let Some(newest) = steps.first_mut() {
        (newest["Id"], newest["Tags"]) = (json!(id), json!(names(&entry.tags)));
    }
    reply::json(&json!(steps))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_keeps_only_matching_names() {
        let entry = Entry { tags: ["web:1", "web:2", "shop/web:1"].map(|name| name.parse().unwrap()).into(), ..Entry::default() };
        let left = |pattern: &str| filter_names(entry.clone(), &[pattern.to_owned()]).map(|entry| names(&entry.tags).join(" "));
        assert_eq!(
            ["web", "w*:2", "*/*", "*b"].map(left),
            ["web:1 web:2", "web:2", "shop/web:1", "web:1 web:2"].map(|all| Some(all.into()))
        );
        assert_eq!(left("shop"), None);
    }
}
