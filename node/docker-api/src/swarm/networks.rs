//! The cluster's networks, which Docker calls overlay networks. The network endpoints combine them
//! with this host's local networks.

use cluster_api::pb;
use cluster_client::{NETWORK_DRIVER, NETWORK_SCOPE, NetworkView, NodeView, call_with_timeout, request_id};
use cluster_types::{DEFAULT_NETWORK, NetworkSpec};
use serde_json::{Value, json};

use super::fields::{self, Fields};
use super::{cache, removal};
use crate::engine::Engine;
use crate::wire::ApiError;

/// Returns all cluster networks, or an empty list on a host that is not a manager.
pub(crate) async fn list(engine: &Engine) -> Result<Vec<Value>, ApiError> {
    let moment = match cache::snapshot(engine).await {
        Err(fault) if fault.is_swarm_unavailable() => return Ok(Vec::new()),
        moment => moment?,
    };
    let all = moment.cached_response("networks".to_owned(), |moment| async move {
        let nodes: Vec<NodeView> = moment.client.all().await?;
        Ok(cache::json_array(moment.networks().await?.iter().map(|view| to_json(view, &nodes))))
    });
    serde_json::from_slice(&all.await?).map_err(ApiError::internal)
}

fn to_json(view: &NetworkView, nodes: &[NodeView]) -> Value {
    let mut network = view.inspect(nodes);
    // Remove our `Services` field, because Docker uses that key for different data.
    network.as_object_mut().and_then(|network| network.remove("Services"));
    for (key, empty) in
        [("Options", json!({})), ("Containers", json!({})), ("ConfigFrom", json!({ "Network": "" })), ("ConfigOnly", json!(false))]
    {
        network[key] = empty;
    }
    network
}

/// Formats a network as it appears in a task.
pub(super) fn task_network_json(view: &NetworkView) -> Value {
    let (network, spec) = (&view.network, &view.network.spec);
    let addresses = json!({ "Driver": { "Name": "default" }, "Configs": [{ "Subnet": network.subnet }] });
    let spec = json!({
        "Name": spec.name,
        "Labels": spec.labels,
        "DriverConfiguration": { "Name": NETWORK_DRIVER },
        "Internal": spec.internal,
        "Attachable": spec.attachable,
        "Scope": NETWORK_SCOPE,
    });
    json!({ "ID": network.id.to_string(), "Spec": spec, "DriverState": { "Name": NETWORK_DRIVER }, "IPAMOptions": addresses })
}

/// Creates a network from the body of `POST /networks/create` and returns its ID.
pub(crate) async fn create(engine: &Engine, body: &Value) -> Result<String, ApiError> {
    let request = pb::CreateNetworkRequest { spec: Some((&fields::read_strict(body, spec)?).into()), request_id: request_id() };
    Ok(call_with_timeout(engine.client.control().create_network(request)).await?.network.unwrap_or_default().id)
}

fn spec(body: &Fields<'_>) -> NetworkSpec {
    body.allow_only("Driver", &[NETWORK_DRIVER], "cluster networks use the overlay driver");
    body.allow_only("Scope", &[NETWORK_SCOPE, "global"], "an overlay network always spans the cluster");
    body.allow_only("Ingress", &[], "published ports do not need an ingress network");
    body.allow_only("Options", &[], "overlay networks do not support driver options or encryption yet; omit the options");
    if body.given("EnableIPv4") == Some(false) {
        body.unsupported("EnableIPv4", "only IPv4 networks are supported");
    }
    // Network names are always unique, so this field is ignored.
    body.get::<bool>("CheckDuplicate");
    let addresses = body.at("IPAM");
    addresses.allow_only("Driver", &["default"], "addresses are always allocated by the managers");
    NetworkSpec {
        name: body.get("Name"),
        labels: body.get("Labels"),
        subnet: addresses.each("Config").next().and_then(|config| config.non_zero("Subnet")),
        attachable: body.get("Attachable"),
        internal: body.get("Internal"),
    }
}

/// Removes a network that no service uses.
pub(crate) async fn remove(engine: &Engine, id: &str) -> Result<(), ApiError> {
    let NetworkView { network, services, .. } = cache::find_one(&engine.client, id).await?;
    let request = || pb::RemoveNetworkRequest { reference: network.id.to_string(), request_id: request_id() };
    let is_used = !services.is_empty() || network.id == DEFAULT_NETWORK;
    let remove = || async { call_with_timeout(engine.client.control().remove_network(request())).await };
    if !is_used && network.leases().next().is_some() {
        return removal::retry_for(removal::LEASE_RELEASE_TIMEOUT, remove).await;
    }
    removal::retry_until_unused(is_used, remove).await
}
