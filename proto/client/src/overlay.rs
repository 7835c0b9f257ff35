//! The encryption of the overlay, and the paths between nodes.

use std::collections::BTreeMap;

use cluster_api::pb;
use serde_json::{Value, json};

use crate::{Client, Failure, settings};

/// Fails unless the overlay is encrypted. A network that asks for encryption must not exist without it.
pub async fn require_encryption(client: &Client) -> Result<(), Failure> {
    if settings::fetch(client).await?.overlay.is_some_and(|overlay| overlay.encrypted) {
        return Ok(());
    }
    Err(Failure::new("E0201", "the network cannot be encrypted, because this cluster's overlay is not encrypted")
        .fix("encrypt all networks: cluster update --overlay-encryption"))
}

/// Waits until a change of the overlay's encryption has finished, and fails if it was abandoned.
pub async fn wait(client: &Client, report: fn(&str)) -> Result<pb::OverlayStatus, Failure> {
    let cluster = settings::wait(client, |cluster| cluster.overlay.as_ref().map_or("", |overlay| &overlay.progress), report).await?;
    let overlay = cluster.overlay.unwrap_or_default();
    if overlay.failure.is_empty() {
        return Ok(overlay);
    }
    let state = if overlay.encrypted { "encrypted" } else { "unencrypted" };
    Err(Failure::new("E0217", format!("the change of the overlay was abandoned: {}", overlay.failure))
        .fix("open the port between all nodes or repair the node, then run the command again; `cluster doctor NODE` shows how")
        .note(format!("Traffic continues {state} on UDP port {}.", overlay.port)))
}

/// Returns the paths from each of the nodes to its peers, by node ID. Nodes that do not respond are
/// left out.
pub async fn paths(client: &Client, nodes: Vec<String>) -> Result<BTreeMap<String, Vec<pb::PeerPath>>, Failure> {
    let mut paths = BTreeMap::new();
    if nodes.is_empty() {
        return Ok(paths);
    }
    let mut responses = client.control().usage(pb::UsageRequest { paths_of: nodes, ..pb::UsageRequest::default() }).await?.into_inner();
    while let Some(response) = responses.message().await? {
        if response.silent.is_empty() {
            paths.insert(response.node, response.paths);
        }
    }
    Ok(paths)
}

/// Renders a path as JSON.
pub fn path_json(path: &pb::PeerPath) -> Value {
    let (kind, via) = match (path.endpoint.as_str(), path.relay.as_str()) {
        ("", "") => return json!({ "NodeID": path.node, "Hostname": path.hostname, "Path": "none" }),
        ("", relay) => ("relay", relay),
        (endpoint, _) => ("direct", endpoint),
    };
    json!({ "NodeID": path.node, "Hostname": path.hostname, "Path": kind, "Via": via, "MTU": path.mtu, "RoundTripMicroseconds": path.round_trip_us })
}
