//! The volume endpoints for this host. Volumes that services created are listed too, and the managers
//! remove those.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_api::pb;
use cluster_client::{VolumeView, call_with_timeout, request_id};
use cluster_runtime::Runtime as _;
use cluster_standalone::{ANONYMOUS_VOLUME_LABEL, Container, StandaloneEngine, StandaloneError, Volume};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::engine::Engine;
use crate::handler::{Endpoint, endpoints};
use crate::wire::{Access, ApiError, ApiResult, Call, Version, go, reply};

pub(crate) const ENDPOINTS: &[Endpoint] = endpoints! {
    GET "/volumes" Read => list,
    POST "/volumes/create" Full => create,
    POST "/volumes/prune" Full => prune,
    GET "/volumes/{id}" Read => inspect,
    DELETE "/volumes/{id}" Full => remove,
};

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct CreateVolumeRequest {
    name: String,
    driver: String,
    driver_opts: BTreeMap<String, String>,
    labels: BTreeMap<String, String>,
}

async fn list(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, filters) = (engine.standalone()?, call.filters(&["dangling", "driver", "label", "name"])?);
    let (dangling, containers) = (filters.flag("dangling")?, plain.list().await);
    let is_chosen = |volume: &&Volume| {
        filters.allows_labels(&volume.labels)
            && filters.allows("name", |part| volume.name.contains(part))
            && filters.allows("driver", |driver| driver == "local")
            && dangling.is_none_or(|dangling| dangling == (ref_count(&containers, volume) == 0 && !volume.is_clusters))
    };
    let volumes: Vec<Value> = plain.volumes().iter().filter(is_chosen).map(|volume| to_json(plain, volume, &call)).collect();
    reply::json(&json!({ "Volumes": volumes, "Warnings": null }))
}

async fn inspect(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let plain = engine.standalone()?;
    reply::json(&to_json(plain, &plain.volume(&call.object)?, &call))
}

async fn create(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let (plain, CreateVolumeRequest { name, driver, driver_opts, labels }) = (engine.standalone()?, go::read(&call.json().await?)?);
    if !["", "local"].contains(&driver.as_str()) {
        return Err(ApiError::not_found(format!(
            "plugin {driver:?} not found: only the `local` driver is supported, which can mount NFS and CIFS with `--opt`"
        )));
    }
    let volume = Volume { name, labels, options: driver_opts, ..Volume::default() };
    let volume = plain.create_volume(if volume.name.is_empty() { volume.anonymous() } else { volume }).await?;
    reply::created(&to_json(plain, &volume, &call))
}

async fn remove(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let plain = engine.standalone()?;
    if let Some(volume) = plain.volume(&call.object).ok().filter(|volume| volume.is_clusters)
        && plain.list().await.iter().all(|container| container.is_task || !container.uses(&volume.name))
        && let Some(id) = abandoned(engine, &volume.name).await
    {
        return remove_recorded(engine, &volume.name, id).await;
    }
    match plain.remove_volume(&call.object).await {
        Err(StandaloneError::Missing(_)) if call.flag("force") => reply::no_content(),
        outcome => outcome.map_err(ApiError::from).and_then(|()| reply::no_content()),
    }
}

/// Returns the ID of this node's volume if no service has it any longer. Only a manager can tell.
async fn abandoned(engine: &Engine, name: &str) -> Option<String> {
    let (volumes, node) = (engine.client.all::<VolumeView>().await.ok()?, engine.client.local_node_id().await);
    let found = volumes.into_iter().find(|view| view.named.name == name && view.is_on(&node))?;
    (found.services.is_empty() && found.former_services.is_empty()).then(|| found.named.id.to_string())
}

async fn remove_recorded(engine: &Engine, name: &str, reference: String) -> ApiResult {
    let request = pb::RemoveVolumeRequest { reference, only_forget: false, request_id: request_id() };
    if let Err(failure) = call_with_timeout(engine.client.control().remove_volume(request)).await {
        // Clients repeat the request after this phrase, while the last container is stopping.
        return Err(StandaloneError::Conflict(format!("remove {name}: volume is in use: {}", failure.what)).into());
    }
    match engine.standalone()?.remove_volume(name).await {
        // Only a volume that was created through this API has a record of its own here.
        Ok(()) | Err(StandaloneError::Missing(_)) => reply::no_content(),
        Err(error) => Err(error.into()),
    }
}

async fn prune(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, filters) = (engine.standalone()?, call.filters(&["all", "label", "label!"])?);
    let (is_all, containers) = (filters.flag("all")?.unwrap_or(call.version < Version(42)), plain.list().await);
    let (mut deleted, mut bytes) = (Vec::new(), 0);
    for volume in plain.volumes().into_iter().filter(|volume| !volume.is_clusters && ref_count(&containers, volume) == 0) {
        if (is_all || volume.labels.contains_key(ANONYMOUS_VOLUME_LABEL)) && filters.allows_labels(&volume.labels) {
            let size = size(plain, &volume).await;
            // Skip the volume if removal fails, which happens if a container started using it in
            // the meantime.
            if plain.remove_volume(&volume.name).await.is_ok() {
                deleted.push(volume.name);
                bytes += size;
            }
        }
    }
    reply::json(&json!({ "VolumesDeleted": deleted, "SpaceReclaimed": bytes }))
}

/// Returns all volumes with their disk usage.
pub(crate) async fn with_sizes(plain: &StandaloneEngine, call: &Call) -> Vec<Value> {
    let (containers, mut all) = (plain.list().await, Vec::new());
    for volume in plain.volumes() {
        let usage = json!({ "UsageData": { "Size": size(plain, &volume).await, "RefCount": ref_count(&containers, &volume) } });
        all.push(go::overlaid(to_json(plain, &volume, call), &usage));
    }
    all
}

fn ref_count(containers: &[Arc<Container>], volume: &Volume) -> usize {
    containers.iter().filter(|container| container.uses(&volume.name)).count()
}

async fn size(plain: &StandaloneEngine, volume: &Volume) -> u64 {
    plain.runtime().volume_sizes(std::slice::from_ref(&volume.name)).await.values().map(|size| size.bytes).sum()
}

/// Formats a volume. Its options require full access, because they may contain the password of a
/// network share.
fn to_json(plain: &StandaloneEngine, volume: &Volume, call: &Call) -> Value {
    let given = |map: &BTreeMap<String, String>| if map.is_empty() { Value::Null } else { json!(map) };
    let options = if call.access == Access::Full { given(&volume.options) } else { Value::Null };
    json!({
        "Name": volume.name, "Driver": "local", "Scope": "local", "CreatedAt": go::time(volume.created_ns), "Labels": given(&volume.labels), "Options": options,
        "Mountpoint": plain.volume_path(&volume.name).to_str(),
    })
}
