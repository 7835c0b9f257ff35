//! Computes what each node is told about its sets.

use std::collections::BTreeSet;

use cluster_state::View;
use cluster_types::NodeId;
use cluster_types::standby::{Order, Stage, StandbySet};

use crate::queries::standbys::services_of;
use crate::storage::images::peer_registries;

/// Returns the orders for all sets in which a node has a part.
#[must_use]
pub fn orders_for(view: &View, node: NodeId) -> Vec<Order> {
    let own = view.standby_sets().filter(|(_, set)| set.nodes().contains(&node));
    let order = |id, set: &StandbySet| {
        let standby_address = peer_registries(view).find(|(other, _)| set.pair.standby == Some(*other)).map(|(_, address)| address);
        let services = if set.pair.standby == Some(node) { services_of(view, set) } else { Vec::new() };
        let images = BTreeSet::from_iter(services.iter().map(|service| service.spec.task.container.image.clone()));
        Order { id, node, set: set.clone(), standby_address, must_wait: must_wait(view, set), images, is_abandoned: false }
    };
    own.map(|(named, set)| order(named.id, set)).collect()
}

fn must_wait(view: &View, set: &StandbySet) -> bool {
    match set.stage {
        Stage::Switching(_) => set.volumes.values().any(|member| view.volume_user(member.id).is_some()),
        // The rename is meant for an older directory, and would take the promoted one.
        Stage::Promoting => set.volumes.keys().any(|name| view.has_replaced_data(name, set.pair.owner)),
        Stage::Copying(_) | Stage::Ready | Stage::Ended { .. } => false,
    }
}
