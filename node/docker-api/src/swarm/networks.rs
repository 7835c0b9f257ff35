//! The cluster's networks, which Docker calls overlay networks. The network endpoints combine them
//! with this host's local networks.

use std::collections::BTreeMap;

use cluster_api::pb;
use cluster_client::{NETWORK_DRIVER, NETWORK_SCOPE, NetworkView, NodeView, call_with_timeout, request_id};
use cluster_types::adoption::ADOPTION_LABEL;
use cluster_types::{DEFAULT_NETWORK, NetworkSpec};
use serde_json::{Value, json};

use super::fields::{self, Fields, Parsed, list_fields};
use super::{cache, ingress, phrases, removal};
use crate::engine::Engine;
use crate::wire::{ApiError, go};

/// The label that stores the settings without effect, so that they can be returned on inspection.
const GIVEN_LABEL: &str = "cluster.docker.given";
/// The driver option that encrypts a network in Swarm, whatever its value.
const ENCRYPTED_OPTION: &str = "encrypted";

/// Returns all cluster networks, or an empty list on a host that is not a manager.
pub(crate) async fn list(engine: &Engine) -> Result<Vec<Value>, ApiError> {
    let moment = match cache::snapshot(engine).await {
        Err(fault) if fault.is_swarm_unavailable() => return Ok(Vec::new()),
        moment => moment?,
    };
    let all = moment.cached_response("networks".to_owned(), |moment| async move {
        let nodes: Vec<NodeView> = moment.client.all().await?;
        let ingress = ingress::built_in(&moment).await?;
        Ok(cache::json_array(moment.networks().await?.iter().map(|view| to_json(view, &nodes)).chain(ingress)))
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
    network["Labels"] = json!(labels(view));
    let given = given(view);
    (network["Ingress"], network["EnableIPv6"]) = (json!(given["Ingress"] == true), json!(given["EnableIPv6"] == true));
    // Anyone who can create a network can write the label, so it must not misstate the encryption
    // or the subnet.
    if let Some(options) = go::read::<BTreeMap<String, String>>(&given["Options"]).ok().filter(|all| !all.contains_key(ENCRYPTED_OPTION)) {
        network["Options"] = json!(options);
    }
    let pools = given["IPAM"]["Config"].as_array().filter(|pools| pools.iter().all(Value::is_object));
    if let Some(pools) = pools.filter(|pools| pools.iter().any(|pool| pool["Subnet"] == json!(view.network.subnet))) {
        network["IPAM"]["Config"] = json!(pools);
    }
    network
}

/// Returns the request with which a network was created, if it had settings without effect.
pub(super) fn given(view: &NetworkView) -> Value {
    view.network.spec.labels.get(GIVEN_LABEL).and_then(|label| serde_json::from_str(label).ok()).unwrap_or_default()
}

fn labels(view: &NetworkView) -> BTreeMap<&String, &String> {
    view.network.spec.labels.iter().filter(|(key, _)| *key != GIVEN_LABEL).collect()
}

/// Formats a network as it appears in a task.
pub(super) fn task_network_json(view: &NetworkView) -> Value {
    let (network, spec) = (&view.network, &view.network.spec);
    let addresses = json!({ "Driver": { "Name": "default" }, "Configs": [{ "Subnet": network.subnet }] });
    let spec = json!({
        "Name": spec.name,
        "Labels": labels(view),
        "DriverConfiguration": { "Name": NETWORK_DRIVER },
        "Internal": spec.internal,
        "Attachable": spec.attachable,
        "Scope": NETWORK_SCOPE,
    });
    json!({ "ID": network.id.to_string(), "Spec": spec, "DriverState": { "Name": NETWORK_DRIVER }, "IPAMOptions": addresses })
}

/// Creates a network from the body of `POST /networks/create`. Returns its ID and a warning that
/// lists the settings without effect.
pub(crate) async fn create(engine: &Engine, body: &Value) -> Result<(String, String), ApiError> {
    let (spec, warning) = read(body)?;
    if body["Ingress"] == true
        && let Some(id) = ingress::id(&*cache::snapshot(engine).await?).await?
    {
        return Err(ApiError::conflict(phrases::rpc("AlreadyExists", &format!("ingress network ({id}) is already present"))));
    }
    if go::field(body, "Options").get(ENCRYPTED_OPTION).is_some() {
        cluster_client::overlay::require_encryption(&engine.client).await?;
    }
    // An adoption leaves a shared network without its stack's label, so `docker stack deploy` does not find it.
    if cluster_types::stack_of(&spec.labels).is_some() {
        let is_adopted = |it: &NetworkSpec| it.name == spec.name && it.labels.contains_key(ADOPTION_LABEL);
        if let Some(known) = engine.client.all::<NetworkView>().await?.iter().find(|view| is_adopted(&view.network.spec)) {
            return Ok((known.network.id.to_string(), warning));
        }
    }
    let request = pb::CreateNetworkRequest { spec: Some((&spec).into()), request_id: request_id() };
    let made = call_with_timeout(engine.client.control().create_network(request)).await;
    Ok((made.map_err(|failure| phrases::network(failure, &spec.name))?.network.unwrap_or_default().id, warning))
}

fn read(body: &Value) -> Result<(NetworkSpec, String), ApiError> {
    let Parsed { made: mut spec, idle, unknown, .. } = fields::read(body, spec)?;
    if !unknown.is_empty() {
        return Err(ApiError::not_implemented(format!("unsupported fields: {}; omit them", list_fields(&unknown))));
    }
    if idle.is_empty() {
        return Ok((spec, String::new()));
    }
    let given: Value = ["Ingress", "EnableIPv6", "Options", "IPAM"].into_iter().map(|key| (key, body[key].clone())).collect();
    spec.labels.insert(GIVEN_LABEL.to_owned(), given.to_string());
    Ok((spec, format!("These settings have no effect: {}.", list_fields(&idle))))
}

fn spec(body: &Fields<'_>) -> NetworkSpec {
    body.allow_only("Driver", &[NETWORK_DRIVER], "cluster networks use the overlay driver");
    body.allow_only("Scope", &[NETWORK_SCOPE, "global"], "an overlay network always spans the cluster");
    ["Ingress", "EnableIPv6"].iter().for_each(|key| body.ignore::<bool>(key, &[]));
    for option in body.get::<BTreeMap<String, String>>("Options").keys() {
        if option == ENCRYPTED_OPTION {
            body.at("Options").get::<String>(option);
        } else {
            body.at("Options").ignore::<String>(option, &[]);
        }
    }
    if body.given("EnableIPv4") == Some(false) {
        body.unsupported("EnableIPv4", "only IPv4 networks are supported");
    }
    // Network names are always unique, so this field is ignored.
    body.get::<bool>("CheckDuplicate");
    let (addresses, mut subnet) = (body.at("IPAM"), None);
    addresses.allow_only("Driver", &["default"], "addresses are always allocated by the managers");
    addresses.ignore::<BTreeMap<String, String>>("Options", &[]);
    for pool in addresses.each("Config") {
        ["Gateway", "IPRange"].iter().for_each(|key| pool.ignore::<String>(key, &[]));
        pool.ignore::<BTreeMap<String, String>>("AuxiliaryAddresses", &[]);
        if subnet.is_some() || pool.get::<String>("Subnet").contains(':') {
            pool.ignore::<String>("Subnet", &[]);
        } else {
            subnet = pool.non_zero("Subnet");
        }
    }
    NetworkSpec {
        name: body.get("Name"),
        labels: body.get("Labels"),
        subnet,
        attachable: body.get("Attachable"),
        internal: body.get("Internal"),
    }
}

/// Removes a network that no service uses.
pub(crate) async fn remove(engine: &Engine, id: &str) -> Result<(), ApiError> {
    let moment = cache::snapshot(engine).await?;
    if id == moment.cluster.id {
        return ingress::remove(&moment).await;
    }
    let NetworkView { network, services, .. } = cache::find_one(&engine.client, id).await?;
    let request = || pb::RemoveNetworkRequest { reference: network.id.to_string(), request_id: request_id() };
    let is_used = !services.is_empty() || network.id == DEFAULT_NETWORK;
    let in_use = match services.first() {
        _ if network.id == DEFAULT_NETWORK => format!("{} is a pre-defined network and cannot be removed", network.spec.name),
        Some(service) => phrases::rpc("FailedPrecondition", &format!("network {id} is in use by service {service}")),
        None => phrases::rpc("FailedPrecondition", &format!("network {id} is in use by task")),
    };
    let remove = || async { call_with_timeout(engine.client.control().remove_network(request())).await };
    if !is_used && network.leases().next().is_some() {
        return removal::retry_for(removal::LEASE_RELEASE_TIMEOUT, &in_use, remove).await;
    }
    removal::retry_until_unused(is_used, &in_use, remove).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn harmless_settings_cause_a_warning_and_encryption_is_rejected() {
        let pools = json!([{ "Subnet": "fd00::/64" }, { "Subnet": "10.7.0.0/24", "Gateway": "10.7.0.1" }]);
        let (spec, warning) = read(&json!({ "Name": "n", "Options": { "mtu": "1400" }, "IPAM": { "Config": pools } })).unwrap();
        assert_eq!(warning, "These settings have no effect: Options.mtu, IPAM.Config[0].Subnet, IPAM.Config[1].Gateway.");
        assert_eq!((spec.subnet, spec.labels.len()), ("10.7.0.0/24".parse().ok(), 1));
        assert!(read(&json!({ "Name": "n", "Options": {} })).unwrap().0.labels.is_empty());
        assert_eq!(read(&json!({ "Options": { "encrypted": "" } })).unwrap().1, "");
    }
}
