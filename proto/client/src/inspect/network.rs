//! Renders a network like `docker network inspect`, with extra keys for address usage.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::{insert_nonempty, rfc3339};
use crate::model::{BlockView, NetworkView, NodeView};

/// Docker's driver name for multi-host networks, the only kind that a cluster has.
pub const DRIVER: &str = "overlay";
/// Docker's scope name for cluster-wide networks.
pub const SCOPE: &str = "swarm";

impl NetworkView {
    /// Renders the network as JSON. Its peers are the nodes that own one of its address blocks.
    pub fn inspect(&self, nodes: &[NodeView]) -> Value {
        let (network, spec) = (&self.network, &self.network.spec);
        json!({
            "Name": spec.name,
            "Id": network.id.to_string(),
            "Created": rfc3339(network.meta.created),
            "Scope": SCOPE,
            "Driver": DRIVER,
            "EnableIPv4": true,
            "EnableIPv6": false,
            "IPAM": { "Driver": "default", "Config": [{ "Subnet": network.subnet }] },
            "Internal": spec.internal,
            "Attachable": spec.attachable,
            "Ingress": false,
            "Labels": spec.labels,
            "Used": self.used,
            "Free": self.free,
            "Services": self.services,
            "Blocks": self.blocks.iter().zip(network.blocks.values()).map(|(view, owner)| block(view, owner.is_leased())).collect::<Vec<_>>(),
            "Peers": self.peers(nodes),
        })
    }

    fn peers(&self, nodes: &[NodeView]) -> Value {
        let with: BTreeSet<&str> = self.blocks.iter().map(|block| block.node.as_str()).collect();
        let peers = nodes.iter().filter(|view| with.contains(view.node.id.to_string().as_str()));
        let peer = |view: &NodeView| {
            let address = view.node.description.data_address.map(|address| address.to_string()).unwrap_or_default();
            json!({ "Name": view.node.description.hostname, "IP": address })
        };
        peers.map(peer).collect()
    }
}

/// Renders an address block, which belongs either to a node or to the service VIPs.
fn block(block: &BlockView, is_leased: bool) -> Value {
    let mut object = Map::new();
    insert_nonempty(&mut object, "Subnet", json!(block.subnet));
    let node = if block.node_hostname.is_empty() { &block.node } else { &block.node_hostname };
    insert_nonempty(&mut object, "Node", json!(node));
    insert_nonempty(&mut object, "NodeID", json!(block.node));
    if block.node.is_empty() {
        insert_nonempty(&mut object, "Services", json!(true));
    }
    // Show no usage count for a leased block, because only the node that leases it tracks which
    // addresses are in use.
    let (key, value) = if is_leased { ("Lent", json!(true)) } else { ("Used", json!(block.used)) };
    object.insert(key.to_owned(), value);
    Value::Object(object)
}
