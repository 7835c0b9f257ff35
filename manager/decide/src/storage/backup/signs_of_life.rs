//! Finds the cases in which a node counts as down although its containers may still be running. An
//! automatic restore would then start a second copy of a database, on older data.

use std::net::SocketAddr;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{Named, Node, NodeState};

use crate::queries::backups::recovery;
use crate::queries::standbys::{awaited_nodes, possible_writers, set_of};
use crate::queries::volumes::node_of;

/// A connection that shows whether the host of a lost node is alive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LifeProbe {
    /// The address to connect to.
    pub address: SocketAddr,
    /// Whether a refusal counts too. It shows that the host is up, but not that its daemon is.
    pub counts_refusal: bool,
    /// Why the volume is not restored if the host responds, and what to do.
    pub reason: String,
}

/// Returns an address at which a node's daemon accepts connections, unless another node has taken it.
#[must_use]
pub fn daemon_address(view: &View, node: &Node) -> Option<SocketAddr> {
    Some((node.description.data_address?, node.description.registry?).into()).filter(|_| !is_address_reused(view, node))
}

fn is_address_reused(view: &View, node: &Node) -> bool {
    let own = node.description.data_address;
    view.nodes().any(|other| other.id != node.id && other.status.state != NodeState::Down && other.description.data_address == own)
}

/// Returns what must be checked before a volume on a lost node is restored without a user's request.
#[must_use]
pub fn life_probes(view: &View, named: &Named) -> Vec<LifeProbe> {
    let otherwise = format!("to restore anyway: cluster volume restore {}", named.key());
    let probe_daemon = |node: &Node, data: &str| {
        let host = &node.description.hostname;
        let reason = format!("{host} is still running, and {data}; run `cluster join` on it with this cluster's token, or {otherwise}");
        Some(LifeProbe { address: daemon_address(view, node)?, counts_refusal: false, reason })
    };
    let probe_own = |node: &Arc<Node>| {
        if recovery(view).is_some() {
            return probe_daemon(node, "has newer data");
        }
        let has_autolock = view.cluster().and_then(|it| it.encryption.as_ref()).is_some_and(|it| it.unlock.is_some());
        let raft_member = node.manager.as_ref().filter(|_| has_autolock && !is_address_reused(view, node))?;
        let reason = format!("{} is up, and may only be locked; run `cluster unlock` on it, or {otherwise}", node.description.hostname);
        Some(LifeProbe { address: raft_member.address, counts_refusal: true, reason })
    };
    let own = node_of(named).and_then(|node| view.node(node)).and_then(probe_own);
    let others = set_of(view, named.id).into_iter().flat_map(|(_, set)| [awaited_nodes(view, set), possible_writers(view, set)].concat());
    let others = others.filter(|node| Some(*node) != node_of(named)).filter_map(|node| view.node(node));
    own.into_iter().chain(others.filter_map(|node| probe_daemon(node, "may have newer data as its standby"))).collect()
}
