//! Renders a node like `docker node inspect`.

use cluster_types::{Availability, Protocol};
use serde_json::{Map, Value, json};

use super::{base_object, generic, insert_nonempty, rfc3339};
use crate::model::NodeView;

impl NodeView {
    /// Renders the node as JSON.
    pub fn inspect(&self) -> Value {
        let node = &self.node;
        let mut object = base_object(&node.id.to_string(), &node.meta);
        let mut spec = Map::new();
        spec.insert("Labels".to_owned(), json!(node.spec.labels));
        insert_nonempty(&mut spec, "Role", json!(node.spec.role));
        insert_nonempty(&mut spec, "Availability", json!(node.spec.availability));
        if node.spec.availability == Availability::Drain {
            let drain = node.spec.drain;
            spec.insert("Drain".to_owned(), json!({ "MaxUnavailable": drain.max_unavailable, "Deadline": drain.deadline.map(rfc3339) }));
        }
        object.insert("Spec".to_owned(), Value::Object(spec));
        let description = &node.description;
        let mut resources = Map::new();
        insert_nonempty(&mut resources, "NanoCPUs", json!(description.capacity.nano_cpus));
        insert_nonempty(&mut resources, "MemoryBytes", json!(description.capacity.memory));
        insert_nonempty(&mut resources, "GenericResources", generic::pools(&description.generic));
        object.insert(
            "Description".to_owned(),
            json!({
                "Hostname": description.hostname,
                "Platform": { "Architecture": description.platform.arch, "OS": description.platform.os },
                "Resources": resources,
                "Engine": { "EngineVersion": description.version },
            }),
        );
        let mut status = Map::new();
        insert_nonempty(&mut status, "State", json!(node.status.state));
        insert_nonempty(&mut status, "Message", json!(node.status.message));
        insert_nonempty(&mut status, "Addr", json!(node.address()));
        insert_nonempty(&mut status, "Since", json!(rfc3339(node.status.since)));
        object.insert("Status".to_owned(), Value::Object(status));
        if let Some(raft_member) = &node.manager {
            let reachability = if self.leader || self.reachable { "reachable" } else { "unreachable" };
            object.insert(
                "ManagerStatus".to_owned(),
                json!({ "Leader": self.leader, "Reachability": reachability, "Addr": raft_member.address, "RaftID": raft_member.raft_id }),
            );
        }
        object.insert("Overlay".to_owned(), self.overlay());
        Value::Object(object)
    }

    /// Renders the node's overlay number and address and the status of its data path.
    fn overlay(&self) -> Value {
        let (node, network) = (&self.node, &self.node.network);
        let conflict = |(port, of): &(u16, Protocol)| format!("{port}/{}", of.as_str());
        let mut object = Map::new();
        insert_nonempty(&mut object, "Number", json!(node.number));
        insert_nonempty(&mut object, "Addr", json!(node.description.data_address));
        if let Some(tunnel) = &network.tunnel {
            object.insert("Addresses".to_owned(), json!(tunnel.addresses));
            object.insert("Distant".to_owned(), json!(tunnel.is_distant));
            insert_nonempty(&mut object, "NATAddr", json!(node.nat_address()));
        }
        object.insert("Repairs".to_owned(), json!(network.repairs));
        insert_nonempty(&mut object, "Repaired", json!(network.repaired));
        insert_nonempty(&mut object, "Error", json!(network.last_error));
        insert_nonempty(&mut object, "Trouble", json!(network.last_error));
        insert_nonempty(&mut object, "Conflicts", network.conflicts.iter().map(conflict).collect());
        Value::Object(object)
    }
}
