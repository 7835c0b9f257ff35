//! Presents Swarm's ingress network. The cluster needs none, because it routes published ports
//! directly within its address pool, but clients inspect it and scripts replace it. Until then, a
//! built-in entry that covers the pool stands for it.

use cluster_client::{NETWORK_DRIVER, NETWORK_SCOPE, ServiceView, rfc3339};
use cluster_types::{Service, Timestamp};
use serde_json::{Value, json};

use super::cache::Snapshot;
use super::settings::Settings;
use super::{networks, phrases};
use crate::wire::ApiError;

const NAME: &str = "ingress";

/// Returns the built-in ingress network, unless it was removed or a real network has its name. Its
/// ID is that of the cluster.
pub(super) async fn built_in(moment: &Snapshot) -> Result<Option<Value>, ApiError> {
    let cluster = &moment.cluster;
    if Settings::of(cluster).is_ingress_removed || moment.networks().await?.iter().any(|view| view.name() == NAME) {
        return Ok(None);
    }
    let pools = json!([{ "Subnet": cluster.network.as_ref().map(|network| &network.pool) }]);
    Ok(Some(json!({
        "Name": NAME, "Id": cluster.id, "Created": rfc3339(Timestamp(cluster.created_ms)), "Scope": NETWORK_SCOPE, "Driver": NETWORK_DRIVER,
        "EnableIPv4": true, "EnableIPv6": false, "IPAM": { "Driver": "default", "Config": pools }, "Internal": false, "Attachable": false,
        "Ingress": true, "ConfigFrom": { "Network": "" }, "ConfigOnly": false, "Containers": {}, "Options": {}, "Labels": {},
    })))
}

/// Returns the ID of the ingress network, if there is one.
pub(super) async fn id(moment: &Snapshot) -> Result<Option<String>, ApiError> {
    let custom = moment.networks().await?.iter().find(|view| networks::given(view)["Ingress"] == true);
    Ok(built_in(moment).await?.map(|_| moment.cluster.id.clone()).or(custom.map(|view| view.network.id.to_string())))
}

/// Lists a virtual IP of a service with ingress ports as its address in the ingress network.
pub(super) fn with_address(mut shown: Value, service: &Service, ingress: Option<&str>) -> Value {
    let ingress = ingress.filter(|_| !service.endpoint.ports.is_empty());
    if let (Some(id), Some(addresses)) = (ingress, shown.pointer_mut("/Endpoint/VirtualIPs").and_then(Value::as_array_mut)) {
        // Append the entry, so that the positions of the service's own networks do not change.
        addresses.extend(addresses.first().map(|first| json!({ "NetworkID": id, "Addr": first["Addr"] })));
    }
    shown
}

/// Removes the built-in ingress network, unless a service publishes a port through it.
pub(super) async fn remove(moment: &Snapshot) -> Result<(), ApiError> {
    let services: Vec<ServiceView> = moment.client.all().await?;
    if let Some(view) = services.iter().find(|view| !view.service.endpoint.ports.is_empty()) {
        let phrase = format!("ingress network cannot be removed because service {} depends on it", view.service.id);
        return Err(ApiError::bad_request(phrases::rpc("FailedPrecondition", &phrase)));
    }
    let mut settings = Settings::of(&moment.cluster);
    settings.is_ingress_removed = true;
    settings.store(&moment.client, &moment.cluster).await
}
