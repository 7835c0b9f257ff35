//! `docker system df`: the disk usage of images, containers, volumes and the build cache on this
//! host.

use std::sync::Arc;

use cluster_api::pb;
use cluster_client::call_with_timeout;
use serde_json::{Value, json};

use crate::engine::Engine;
use crate::wire::{ApiResult, Call, Version, go, reply};
use crate::{container, image, volume};

/// The API version that introduced a summary for each kind of object.
const SUMMARIES_VERSION: Version = Version(52);

pub(crate) async fn disk_usage(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let plain = engine.standalone()?;
    let parts = call_with_timeout(engine.local()?.get_disk_usage(pb::GetDiskUsageRequest {})).await?.usage.unwrap_or_default().parts;
    let part = |name: &str| parts.iter().find(|part| part.name == name).cloned().unwrap_or_default();
    let mut images = image::list(engine).await?;
    image::count_containers(engine, &mut images).await;
    let lists = json!({
        "LayersSize": part("Images").size,
        "Images": images,
        "Containers": container::list::items(plain, &plain.list().await, true).await,
        "Volumes": volume::with_sizes(plain, &call).await,
        "BuildCache": part("Build Cache").things.iter().map(cache_record).collect::<Value>(),
    });
    // Newer API versions get the summaries in addition to the lists. Docker keeps the lists too,
    // for clients that send no version.
    let summaries = if call.version < SUMMARIES_VERSION { json!({}) } else { summaries(&lists, call.flag("verbose")) };
    reply::json(&go::overlaid(lists, &summaries))
}

fn cache_record(record: &pb::DiskThing) -> Value {
    json!({ "ID": record.id, "Type": "regular", "Description": record.name, "Size": record.size, "InUse": record.active, "Shared": false })
}

/// Computes the summaries from the object lists that older API versions return.
fn summaries(lists: &Value, verbose: bool) -> Value {
    let summary = |list: &str, size: &str, is_active: fn(&Value) -> bool| summary(&lists[list], size, is_active, verbose);
    let mut images = summary("Images", "/Size", |image| image["Containers"].as_u64() > Some(0));
    // Images share layers, so the sum of their sizes can exceed what is on the disk.
    images["TotalSize"] = lists["LayersSize"].clone();
    images["Reclaimable"] = json!(images["Reclaimable"].as_u64().min(lists["LayersSize"].as_u64()));
    json!({
        "ImageUsage": images,
        "ContainerUsage": summary("Containers", "/SizeRw", |item| matches!(item["State"].as_str(), Some("running" | "paused" | "restarting"))),
        "VolumeUsage": summary("Volumes", "/UsageData/Size", |volume| volume["UsageData"]["RefCount"].as_u64() > Some(0)),
        "BuildCacheUsage": summary("BuildCache", "/Size", |record| record["InUse"] == true),
    })
}

/// Summarizes one list. `size` is the JSON pointer to an item's size in bytes.
fn summary(list: &Value, size: &str, is_active: fn(&Value) -> bool, verbose: bool) -> Value {
    let (active, unused): (Vec<&Value>, Vec<&Value>) = list.as_array().into_iter().flatten().partition(|item| is_active(item));
    let bytes = |items: &[&Value]| items.iter().filter_map(|item| item.pointer(size)?.as_u64()).sum::<u64>();
    let mut summary = json!({
        "TotalCount": active.len() + unused.len(),
        "ActiveCount": active.len(),
        "TotalSize": bytes(&active) + bytes(&unused),
        "Reclaimable": bytes(&unused),
    });
    if verbose {
        summary["Items"] = list.clone();
    }
    summary
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unused_objects_are_reclaimable() {
        let lists = json!({
            "LayersSize": 120,
            "Images": [{ "Size": 100, "Containers": 2 }, { "Size": 90, "Containers": 0 }, { "Size": 80, "Containers": 0 }],
            "Containers": [{ "SizeRw": 5, "State": "paused" }, { "SizeRw": 7, "State": "exited" }],
            "Volumes": [{ "UsageData": { "Size": 30, "RefCount": 1 } }, { "UsageData": { "Size": 4, "RefCount": 0 } }],
            "BuildCache": [],
        });
        let expected = json!({
            "ImageUsage": { "TotalCount": 3, "ActiveCount": 1, "TotalSize": 120, "Reclaimable": 120 },
            "ContainerUsage": { "TotalCount": 2, "ActiveCount": 1, "TotalSize": 12, "Reclaimable": 7 },
            "VolumeUsage": { "TotalCount": 2, "ActiveCount": 1, "TotalSize": 34, "Reclaimable": 4 },
            "BuildCacheUsage": { "TotalCount": 0, "ActiveCount": 0, "TotalSize": 0, "Reclaimable": 0 },
        });
        assert_eq!(summaries(&lists, false), expected);
        assert_eq!(summaries(&lists, true)["VolumeUsage"]["Items"], lists["Volumes"]);
    }
}
