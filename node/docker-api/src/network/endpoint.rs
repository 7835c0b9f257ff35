//! Converts a container's network endpoints to and from Docker's `EndpointSettings`.

use cluster_standalone::{BRIDGE, Container, Endpoint, StandaloneEngine, find_network};
use cluster_types::{NetworkId, NetworkMode, Subnet};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::builtin_network;
use crate::engine::Engine;
use crate::wire::{ApiError, go, spelling};

/// The paths of the endpoint options that have no effect, but are returned on inspection.
const IGNORED_OPTIONS: [&str; 5] = [MAC_ADDRESS, "/DriverOpts", "/GwPriority", "/IPAMConfig/IPv6Address", "/IPAMConfig/LinkLocalIPs"];
pub(crate) const MAC_ADDRESS: &str = "/MacAddress";

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct EndpointSettings {
    aliases: Vec<String>,
    #[serde(rename = "MacAddress")]
    _mac_address: String,
    #[serde(rename = "DriverOpts")]
    _driver_options: std::collections::BTreeMap<String, String>,
    links: Vec<String>,
    #[serde(rename = "IPAMConfig")]
    ipam: EndpointIpamConfig,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct EndpointIpamConfig {
    #[serde(rename = "IPv4Address")]
    address: String,
}

/// Parses a requested endpoint. An unknown network is accepted, because it may exist by the time
/// the container starts.
pub(crate) async fn read(engine: &Engine, reference: &str, settings: &Value) -> Result<Endpoint, ApiError> {
    let EndpointSettings { aliases, links, ipam, .. } = go::read(settings)?;
    let fixed = Some(&ipam.address).filter(|text| !text.is_empty()).map(|text| text.parse()).transpose();
    let fixed = fixed.map_err(|_| ApiError::bad_request(format!("invalid IPv4 address: {}", ipam.address)))?;
    let reference = if reference == "default" { BRIDGE } else { reference };
    let (network, name) = match engine.standalone()?.network(reference) {
        Ok(network) => (network.key, network.name),
        Err(_) => resolve_cluster_network(engine, reference).await?,
    };
    let settings = spelling::canonical(settings);
    let ignored =
        IGNORED_OPTIONS.iter().filter_map(|path| Some(((*path).to_owned(), settings.pointer(path).filter(|it| go::is_set(it))?.clone())));
    Ok(Endpoint { network, name, aliases, links, fixed, ignored: ignored.collect() })
}

/// Returns the ID and name of a cluster network. If this host cannot resolve the reference yet, the
/// ID is zero. A worker then resolves it through the managers when the container starts.
async fn resolve_cluster_network(engine: &Engine, reference: &str) -> Result<(NetworkId, String), ApiError> {
    if let Some(network) = find_network(&engine.standalone()?.leased_networks(), reference) {
        return Ok((network.id, network.name.clone()));
    }
    let found = super::find(engine, reference, "swarm").await.unwrap_or_default();
    let id = found["Id"].as_str().and_then(|id| id.parse().ok());
    Ok((id.unwrap_or(NetworkId::from_bits(0)), found["Name"].as_str().unwrap_or(reference).to_owned()))
}

/// Returns a container's endpoints, by network name.
pub(crate) fn all(plain: &StandaloneEngine, container: &Container) -> Map<String, Value> {
    let built_in =
        |name: &str| vec![(name.to_owned(), to_json(container, NetworkId::from_bits(0), builtin_network::built_in(name).id(), None))];
    let own = container.desired.endpoints.iter().map(|endpoint| {
        let network = plain.network(&endpoint.name).ok().filter(|network| network.key == endpoint.network);
        let of_cluster = || plain.cluster_network(endpoint.network).map(|view| (view.id.to_string(), Some(view.subnet)));
        let (id, subnet) = network.map(|network| (network.id(), network.subnet)).or_else(of_cluster).unwrap_or_default();
        (endpoint.name.clone(), go::overlaid(to_json(container, endpoint.network, id, subnet), &requested_settings(container, endpoint)))
    });
    let of_task = container.state.addresses.iter().filter_map(|has| plain.cluster_network(has.network));
    let all = match container.desired.spec.network {
        NetworkMode::Host => built_in("host"),
        NetworkMode::None => built_in("none"),
        NetworkMode::Service(_) => Vec::new(),
        NetworkMode::Default if container.is_task => {
            of_task.map(|view| (view.name, to_json(container, view.id, view.id.to_string(), Some(view.subnet)))).collect()
        }
        NetworkMode::Default => own.collect(),
    };
    all.into_iter().collect()
}

fn to_json(container: &Container, network: NetworkId, id: String, subnet: Option<Subnet>) -> Value {
    let (address, text) =
        (container.address(network), |address: Option<std::net::Ipv4Addr>| address.map(|address| address.to_string()).unwrap_or_default());
    let subnet = address.and(subnet);
    json!({
        "IPAMConfig": null, "Links": null, "Aliases": null, "DNSNames": null, "DriverOpts": null, "MacAddress": "", "NetworkID": id,
        "EndpointID": address.map_or("", |_| &container.id), "Gateway": text(subnet.and_then(|subnet| subnet.address(1))), "IPAddress": text(address),
        "IPPrefixLen": subnet.map_or(0, Subnet::prefix), "IPv6Gateway": "", "GlobalIPv6Address": "", "GlobalIPv6PrefixLen": 0,
    })
}

fn requested_settings(container: &Container, endpoint: &Endpoint) -> Value {
    let given = |words: &[String]| if words.is_empty() { Value::Null } else { json!(words) };
    let mut names = vec![container.desired.name.as_str()];
    names
        .extend(endpoint.aliases.iter().map(String::as_str).filter(|alias| *alias != container.desired.name).chain([container.short_id()]));
    let mut shown = json!({
        "Aliases": given(&endpoint.aliases), "Links": given(&endpoint.links), "DNSNames": (endpoint.name != BRIDGE).then_some(names),
        "IPAMConfig": endpoint.fixed.map(|address| json!({ "IPv4Address": address })),
    });
    for (path, value) in &endpoint.ignored {
        *path.split('/').skip(1).fold(&mut shown, |parent, key| &mut parent[key]) = value.clone();
    }
    shown
}

/// Returns the requested endpoint options that are not supported.
pub(crate) fn ignored_options(settings: &Value) -> impl Iterator<Item = &'static str> {
    IGNORED_OPTIONS.into_iter().filter(|path| settings.pointer(path).is_some_and(go::is_set)).filter_map(|path| path.rsplit('/').next())
}
