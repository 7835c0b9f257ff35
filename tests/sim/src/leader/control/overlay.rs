//! Models the requests that change the overlay's transport, and the nodes' acknowledgments.

use std::sync::Arc;

use cluster_decide::networking::overlay;
use cluster_state::View;
use cluster_types::overlay::{OverlayConfig, Transport, TunnelReport};
use cluster_types::{Change, Cluster, NodeId, NodeNetwork, NodeStep, Object, Timestamp};

use crate::context::Context;
use crate::manager::Manager;

pub(super) fn changes(view: &View, is_on: bool, now: Timestamp) -> Result<Vec<Change>, String> {
    let cluster = view.cluster().ok_or("there is no cluster")?;
    let config = cluster.overlay.clone().unwrap_or_else(|| OverlayConfig::plain(cluster.network.data_port, now));
    let next =
        if is_on && config.wanted != Transport::Plain { overlay::with_new_keys(&config) } else { overlay::set_encryption(&config, is_on) };
    let updated = Cluster { overlay: Some(next), ..Cluster::clone(cluster) };
    Ok(vec![Change::Update { object: Object::Cluster(Arc::new(updated)), expect: cluster.meta.version }])
}

impl Manager {
    /// Records the stage that a node has applied.
    pub(in crate::leader) fn report_overlay_stage(&mut self, node: NodeId, stage: u64, context: &mut Context) {
        let network = NodeNetwork { tunnel: Some(TunnelReport { stage, ..TunnelReport::default() }), ..NodeNetwork::default() };
        if self.state.view().node(node).is_some_and(|known| known.network != network) {
            self.report_node(Change::Node(node, NodeStep::Network(network)), context);
        }
    }
}
