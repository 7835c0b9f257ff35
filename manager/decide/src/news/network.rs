//! Network events: creation, label changes and removal. Block allocation produces no events.

use cluster_types::Network;

use super::Told;

pub(super) fn tell(network: &Network, before: Option<&Network>, is_gone: bool) -> Option<Told> {
    match before {
        _ if is_gone => Some(Told::new("remove", "removed")),
        None => Some(Told::new("create", format!("created with subnet {}", network.subnet)).with("subnet", network.subnet)),
        Some(before) => (network.spec != before.spec).then(|| Told::new("update", "updated: labels")),
    }
}
