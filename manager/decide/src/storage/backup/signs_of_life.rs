//! Finds the cases in which a node counts as down although its containers may still be running. An
//! automatic restore would then start a second copy of a database, on older data.

use std::net::SocketAddr;

use cluster_state::View;
use cluster_types::{Named, Node, NodeState};

use crate::queries::backups::recovery;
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
pub fn life_probe(view: &View, named: &Named) -> Option<LifeProbe> {
    let node = view.node(node_of(named)?).filter(|node| !is_address_reused(view, node))?;
    let host = &node.description.hostname;
    let otherwise = format!("to restore anyway: cluster volume restore {}", named.key());
    if recovery(view).is_some() {
        let reason =
            format!("{host} is still running, and has newer data; run `cluster join` on it with this cluster's token, or {otherwise}");
        return Some(LifeProbe { address: daemon_address(view, node)?, counts_refusal: false, reason });
    }
    let raft_member =
        node.manager.as_ref().filter(|_| view.cluster().and_then(|it| it.encryption.as_ref()).is_some_and(|it| it.unlock.is_some()))?;
    let reason = format!("{host} is up, and may only be locked; run `cluster unlock` on it, or {otherwise}");
    Some(LifeProbe { address: raft_member.address, counts_refusal: true, reason })
}
