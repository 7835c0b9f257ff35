//! Rows of `node ls`.

use cluster_client::NodeView;
use cluster_types::{Availability, GenericPool, GenericPools, NodeState};
use serde_json::{Value, json};

use super::{Row, capitalize, short_id};

/// Returns the display name of a node state.
pub(crate) fn state(state: NodeState) -> &'static str {
    match state {
        NodeState::Unknown => "unknown",
        NodeState::Ready => "ready",
        NodeState::Disconnected => "disconnected",
        NodeState::Down => "down",
    }
}

/// Returns the display name of a node availability.
pub(crate) fn availability(availability: Availability) -> &'static str {
    match availability {
        Availability::Active => "active",
        Availability::Pause => "pause",
        Availability::Drain => "drain",
    }
}

/// Formats a node's generic resources, such as `gpu=2,ssd=1`.
fn generic(pools: &GenericPools) -> String {
    let count = |pool: &GenericPool| match pool {
        GenericPool::Count(count) => *count,
        GenericPool::Named(names) => names.len() as u64,
    };
    pools.iter().map(|(kind, pool)| format!("{kind}={}", count(pool))).collect::<Vec<_>>().join(",")
}

impl Row for NodeView {
    const HEADINGS: &'static [&'static str] =
        &["ID", "HOSTNAME", "STATUS", "AVAILABILITY", "MANAGER STATUS", "VERSION", "GENERIC", "NETWORK"];
    const OPTIONAL: &'static [&'static str] = &["GENERIC", "NETWORK"];

    fn id(&self) -> String {
        self.node.id.to_string()
    }

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        let mark = if self.is_self { " *" } else { "" };
        vec![
            format!("{}{mark}", short_id(&self.id(), no_trunc)),
            self.node.description.hostname.clone(),
            capitalize(state(self.node.status.state)),
            capitalize(availability(self.node.spec.availability)),
            self.manager_status().to_owned(),
            self.node.description.version.clone(),
            generic(&self.node.description.generic),
            self.node.network_fault().map(|_| "Failing".to_owned()).unwrap_or_default(),
        ]
    }

    fn json(&self) -> Value {
        let mut object = json!({
            "ID": self.id(),
            "Hostname": self.node.description.hostname,
            "Status": capitalize(state(self.node.status.state)),
            "Availability": capitalize(availability(self.node.spec.availability)),
            "ManagerStatus": self.manager_status(),
            "EngineVersion": self.node.description.version,
            "Generic": generic(&self.node.description.generic),
            "Self": self.is_self,
        });
        if let Some(fault) = self.node.network_fault() {
            object["NetworkFault"] = json!(fault);
        }
        object
    }
}
