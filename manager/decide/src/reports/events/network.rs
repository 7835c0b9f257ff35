//! Network events: creation, label changes and removal. Block allocation produces no events.

use cluster_types::Network;

use super::EventDetails;

pub(super) fn describe(network: &Network, before: Option<&Network>, is_gone: bool) -> Option<EventDetails> {
    match before {
        _ if is_gone => Some(EventDetails::new("remove", "removed")),
        None => Some(EventDetails::new("create", format!("created with subnet {}", network.subnet)).with("subnet", network.subnet)),
        Some(before) => (network.spec != before.spec).then(|| EventDetails::new("update", "updated: labels")),
    }
}
