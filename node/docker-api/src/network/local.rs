//! Converts this host's local networks to and from Docker's format.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use cluster_client::{NETWORK_DRIVER, NETWORK_SCOPE};
use cluster_standalone::{Container, Network, StandaloneEngine};
use cluster_types::{NetworkId, NetworkView, Subnet};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::builtin_network::built_in;
use crate::engine::Engine;
use crate::wire::{ApiError, go};

/// The option that, in Docker, can isolate a network's containers from each other.
const ENABLE_ICC_OPTION: &str = "com.docker.network.bridge.enable_icc";
/// The option that, in Docker, binds published ports to one host address.
const HOST_BINDING_OPTION: &str = "com.docker.network.bridge.host_binding_ipv4";

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct CreateNetworkRequest {
    name: String,
    internal: bool,
    #[serde(rename = "EnableIPv6")]
    enable_ipv6: bool,
    #[serde(rename = "IPAM")]
    ipam: Ipam,
    options: BTreeMap<String, String>,
    labels: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Ipam {
    config: Vec<Pool>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Pool {
    subnet: String,
    #[serde(rename = "IPRange")]
    ip_range: String,
    gateway: String,
    auxiliary_addresses: BTreeMap<String, String>,
}

/// Creates a network. Returns its ID and a warning that lists any ignored options.
pub(super) async fn create(plain: &StandaloneEngine, body: &Value) -> Result<(String, String), ApiError> {
    let asked: CreateNetworkRequest = go::read(body)?;
    asked.validate()?;
    let (pools, of_six): (Vec<&Pool>, Vec<&Pool>) = asked.ipam.config.iter().partition(|pool| !pool.subnet.contains(':'));
    let mut network =
        Network { is_internal: asked.internal, labels: asked.labels.clone(), given: body.clone(), ..Network::named(&asked.name) };
    match pools.as_slice() {
        [] => {}
        [pool] => (network.subnet, network.range, network.reserved) = (subnet(&pool.subnet)?, subnet(&pool.ip_range)?, pool.reserved()?),
        _ => return Err(ApiError::bad_request("bridge driver doesn't support multiple subnets")),
    }
    let six = (asked.enable_ipv6 || !of_six.is_empty()).then_some("IPv6");
    let unheeded: Vec<&str> = six.into_iter().chain(asked.options.keys().map(String::as_str)).collect();
    let warning = if unheeded.is_empty() { String::new() } else { format!("Ignored unsupported options: {}.", unheeded.join(", ")) };
    Ok((plain.add_network(network).await?.id(), warning))
}

impl CreateNetworkRequest {
    fn validate(&self) -> Result<(), ApiError> {
        if self.name.trim().is_empty() || self.name.contains('/') {
            return Err(ApiError::bad_request(format!("invalid network name: {:?}", self.name)));
        }
        let is_other = |key: &str, usual: &str| self.options.get(key).is_some_and(|value| value != usual);
        match [
            (ENABLE_ICC_OPTION, "true", "put each container on its own network"),
            (HOST_BINDING_OPTION, "0.0.0.0", "specify the address for each published port"),
        ]
        .into_iter()
        .find(|(key, usual, _)| is_other(key, usual))
        {
            Some((key, _, instead)) => Err(ApiError::not_implemented(format!(
                "{key} is not supported, and ignoring it would make the containers less isolated: {instead}"
            ))),
            None => Ok(()),
        }
    }
}

impl Pool {
    fn reserved(&self) -> Result<Vec<Ipv4Addr>, ApiError> {
        let given = self.auxiliary_addresses.values().chain([&self.gateway]).filter(|text| !text.is_empty());
        given.map(|text| text.parse().map_err(|_| ApiError::bad_request(format!("invalid address: {text}")))).collect()
    }
}

fn subnet(text: &str) -> Result<Option<Subnet>, ApiError> {
    let read = |text: &str| {
        text.parse::<Subnet>()
            .ok()
            .filter(|subnet| subnet.prefix() >= 8)
            .ok_or_else(|| ApiError::bad_request(format!("invalid subnet: {text}")))
    };
    Some(text).filter(|text| !text.is_empty()).map(read).transpose()
}

/// Returns all local networks with their containers.
pub(super) fn all(engine: &Engine) -> Vec<Value> {
    let Ok(plain) = engine.standalone() else { return Vec::new() };
    let containers = plain.containers();
    let others = [("host", "host"), ("none", "null")]
        .map(|(name, driver)| go::overlaid(to_json(&built_in(name), &[]), &json!({ "Driver": driver })));
    plain.networks().iter().map(|network| to_json(network, &containers)).chain(others).collect()
}

/// Returns the cluster networks in which this host has containers, without querying the managers.
pub(super) async fn cluster_networks(engine: &Engine) -> Vec<Value> {
    let Ok(plain) = engine.standalone() else { return Vec::new() };
    let (borrowed, containers, own) = (plain.leased_networks(), plain.list().await, plain.networks());
    let used = containers.iter().flat_map(|container| &container.state.addresses).map(|has| has.network);
    let ids: BTreeSet<NetworkId> = used.filter(|id| own.iter().all(|own| own.key != *id)).chain(borrowed.iter().map(|it| it.id)).collect();
    let one = |view: NetworkView| {
        let network =
            Network { key: view.id, created_ns: 0, subnet: Some(view.subnet), is_internal: view.internal, ..Network::named(&view.name) };
        let other =
            json!({ "Id": view.id.to_string(), "Scope": NETWORK_SCOPE, "Driver": NETWORK_DRIVER, "Attachable": !view.leased.is_empty() });
        go::overlaid(to_json(&network, &containers), &other)
    };
    ids.into_iter().filter_map(|id| plain.cluster_network(id)).map(one).collect()
}

fn to_json(network: &Network, containers: &[Arc<Container>]) -> Value {
    let member = |container: &Arc<Container>| {
        let address = format!("{}/{}", container.address(network.key)?, network.subnet?.prefix());
        let shown = json!({ "Name": container.desired.name, "EndpointID": container.id, "MacAddress": "", "IPv4Address": address, "IPv6Address": "" });
        Some((container.id.clone(), shown))
    };
    let given = &network.given;
    let pools = match given["IPAM"]["Config"].as_array().filter(|pools| pools.iter().any(|pool| go::is_set(&pool["Subnet"]))) {
        Some(pools) => pools.clone(),
        None => network.subnet.iter().map(|subnet| json!({ "Subnet": subnet.to_string(), "Gateway": subnet.address(1) })).collect(),
    };
    json!({
        "Name": network.name, "Id": network.id(), "Created": go::time(network.created_ns), "Scope": "local", "Driver": "bridge", "EnableIPv4": true,
        "EnableIPv6": given["EnableIPv6"] == true, "IPAM": { "Driver": "default", "Options": given["IPAM"]["Options"], "Config": pools }, "Internal": network.is_internal,
        "Attachable": given["Attachable"] == true, "Ingress": false, "ConfigFrom": { "Network": "" }, "ConfigOnly": false,
        "Containers": containers.iter().filter_map(member).collect::<Map<_, _>>(), "Options": go::overlaid(json!({}), &given["Options"]), "Labels": network.labels,
    })
}
