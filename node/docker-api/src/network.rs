//! The network endpoints. They list this host's bridge networks, `host`, `none` and the cluster's
//! networks together. A worker only lists the cluster networks that its containers use.

pub(crate) mod endpoint;
mod local;

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_standalone::{BRIDGE, now_ns};
use http::StatusCode;
use serde_json::{Value, json};

use crate::builtin_network::mode_of;
use crate::engine::Engine;
use crate::handler::{Endpoint, endpoints};
use crate::swarm;
use crate::wire::{ApiError, ApiResult, Call, Filters, go, reply, spelling};

pub(crate) const ENDPOINTS: &[Endpoint] = endpoints! {
    GET "/networks" Read => list,
    GET "/networks/" Read => list,
    POST "/networks/create" Full => create,
    POST "/networks/prune" Full => prune,
    GET "/networks/{id}" Read => inspect,
    DELETE "/networks/{id}" Full => remove,
    POST "/networks/{id}/connect" Full => connect,
    POST "/networks/{id}/disconnect" Full => disconnect,
};

const BUILT_IN: [&str; 3] = [BRIDGE, "host", "none"];

async fn list(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let filters = call.filters(&["dangling", "driver", "id", "label", "name", "scope", "type"])?;
    let dangling = filters.flag("dangling")?;
    let mut all = local::all(engine);
    match overlays(engine).await {
        Ok(overlays) => all.extend(overlays),
        // If the managers cannot be queried, still list the local networks. But if the filters ask
        // for cluster networks only, fail rather than return a misleading empty list.
        Err(fault) if !filters.allows("scope", |scope| scope == "local") || !filters.allows("driver", |driver| driver == BRIDGE) => {
            return Err(fault);
        }
        Err(_) => {}
    }
    all.retain(|network| matches_filters(&filters, network) && dangling.is_none_or(|dangling| dangling == is_unused(network)));
    all.iter_mut().for_each(|network| network["Containers"] = json!({}));
    reply::json(&Value::Array(all))
}

/// Returns the cluster's networks, each with its containers on this host.
async fn overlays(engine: &Engine) -> Result<Vec<Value>, ApiError> {
    let mut all = swarm::networks::list(engine).await?;
    for here in local::cluster_networks(engine).await {
        match all.iter_mut().find(|network| network["Id"] == here["Id"]) {
            Some(network) => network["Containers"] = here["Containers"].clone(),
            None => all.push(here),
        }
    }
    Ok(all)
}

fn matches_filters(filters: &Filters, network: &Value) -> bool {
    let text = |key: &str| network[key].as_str().unwrap_or_default();
    let labels: BTreeMap<String, String> = go::read(&network["Labels"]).unwrap_or_default();
    filters.allows_labels(&labels)
        && filters.allows("name", |part| text("Name").contains(part.trim_start_matches('^').trim_end_matches('$')))
        && filters.allows("id", |part| text("Id").starts_with(part))
        && filters.allows("driver", |driver| driver == text("Driver"))
        && filters.allows("scope", |scope| scope == text("Scope"))
        && filters.allows("type", |kind| (kind == "builtin") == BUILT_IN.contains(&text("Name")))
}

/// Returns whether a local network is unused. A cluster network never counts as unused, because
/// this host cannot see the containers that use it on other hosts.
fn is_unused(network: &Value) -> bool {
    network["Scope"] == "local" && !BUILT_IN.iter().any(|name| network["Name"] == *name) && !go::is_set(&network["Containers"])
}

/// Finds a network by name, ID or ID prefix. The managers are only queried if no local network
/// matches.
async fn find(engine: &Engine, reference: &str, scope: &str) -> Result<Value, ApiError> {
    let among = |all: Vec<Value>| {
        let begun =
            all.iter().filter(|network| !reference.is_empty() && network["Id"].as_str().is_some_and(|id| id.starts_with(reference)));
        let only = Some(begun.collect::<Vec<_>>()).filter(|begun| begun.len() == 1).map(|begun| begun[0]);
        all.iter().find(|network| network["Name"] == reference).or(only).cloned()
    };
    let found =
        match among(local::all(engine)).filter(|own| ["", "local"].contains(&scope) || own["Id"].as_str().and_then(mode_of).is_some()) {
            None if scope != "local" => {
                among(overlays(engine).await.or_else(|fault| if scope.is_empty() { Ok(Vec::new()) } else { Err(fault) })?)
            }
            found => found,
        };
    found.ok_or_else(|| ApiError::not_found(format!("network {reference} not found")))
}

async fn inspect(engine: &Arc<Engine>, call: Call) -> ApiResult {
    reply::json(&find(engine, &call.object, call.param("scope")).await?)
}

async fn create(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let body = spelling::canonical(&Value::Object(call.json().await?));
    let name = body["Name"].as_str().unwrap_or_default();
    if BUILT_IN.contains(&name) {
        return Err(ApiError::new(StatusCode::FORBIDDEN, format!("{name} is a pre-defined network and cannot be created")));
    }
    let (id, warning) = match body["Driver"].as_str().unwrap_or_default() {
        "overlay" => swarm::networks::create(engine, &body).await?,
        "" | BRIDGE => local::create(engine.standalone()?, &body).await?,
        other => {
            return Err(ApiError::not_found(format!(
                "plugin {other:?} not found: use the `bridge` driver for this host, or `overlay` for the cluster"
            )));
        }
    };
    reply::created(&json!({ "Id": id, "Warning": warning }))
}

async fn remove(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let network = find(engine, &call.object, "").await?;
    let (id, name) = (network["Id"].as_str().unwrap_or_default(), network["Name"].as_str().unwrap_or_default());
    if network["Scope"] != "local" {
        swarm::networks::remove(engine, id).await?;
    } else if BUILT_IN.contains(&name) {
        return Err(ApiError::new(StatusCode::FORBIDDEN, format!("{name} is a pre-defined network and cannot be removed")));
    } else {
        engine.standalone()?.remove_network(&engine.standalone()?.network(id)?).await?;
    }
    reply::no_content()
}

async fn prune(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, filters) = (engine.standalone()?, call.filters(&["label", "label!", "until"])?);
    let (until, mut deleted) = (filters.until(now_ns())?, Vec::new());
    for network in plain.networks().into_iter().filter(|network| network.created_ns < until && filters.allows_labels(&network.labels)) {
        // Removal fails for a network that is in use, which is then skipped.
        deleted.extend(plain.remove_network(&network).await.map(|()| network.name));
    }
    reply::json(&json!({ "NetworksDeleted": deleted }))
}

async fn connect(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let (plain, body) = (engine.standalone()?, spelling::canonical(&Value::Object(call.json().await?)));
    let container = plain.find(body["Container"].as_str().unwrap_or_default()).await?;
    // This response has no field for warnings.
    for option in endpoint::ignored_options(&body["EndpointConfig"]) {
        tracing::warn!(option, container = container.desired.name, "ignoring an unsupported endpoint option");
    }
    plain.connect(&container, endpoint::read(engine, &call.object, &body["EndpointConfig"]).await?).await?;
    reply::empty(StatusCode::OK)
}

async fn disconnect(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let (plain, body) = (engine.standalone()?, Value::Object(call.json().await?));
    let container = plain.find(body["Container"].as_str().unwrap_or_default()).await?;
    let by_id = container.desired.endpoints.iter().find(|endpoint| endpoint.network.to_string() == call.object).map(|its| its.name.clone());
    let name = if let Some(name) = by_id { name } else { endpoint::read(engine, &call.object, &Value::Null).await?.name };
    plain.disconnect(&container, &name).await?;
    reply::empty(StatusCode::OK)
}
