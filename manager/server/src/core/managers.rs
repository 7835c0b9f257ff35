//! Determines which managers are up and which is the leader. This comes from the state if a quorum
//! confirmed it, and otherwise from probing each manager.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use cluster_api::pb::GetRootRequest;
use cluster_api::pb::ca_client::CaClient;
use cluster_state::View;
use cluster_types::{Node, NodeId, NodeState};

use super::{Core, Freshness};

/// The timeout for probing another manager.
const PROBE_TIMEOUT: Duration = Duration::from_millis(200);
/// A member that has not responded for this long counts as unreachable.
const MAX_HEARTBEAT_AGE: Duration = Duration::from_secs(2);

/// The leader and the available managers at one point in time.
pub(crate) struct ManagerPresence {
    /// The leader's node.
    pub(crate) leader: Option<NodeId>,
    /// The managers that are up, including the leader.
    pub(crate) present: BTreeSet<NodeId>,
}

impl ManagerPresence {
    /// Determines the leader and the available managers from the node status in the state.
    pub(crate) fn current(core: &Core, view: &View) -> Self {
        let leader = core.leader_node(view).map(|node| node.id);
        let is_present = |node: &Node| node.manager.is_some() && (leader == Some(node.id) || node.status.state == NodeState::Ready);
        Self { leader, present: view.nodes().filter(|node| is_present(node)).map(|node| node.id).collect() }
    }

    /// Determines the leader and the available managers: from the state if the read is current, and
    /// otherwise by probing each manager.
    pub(crate) async fn of(core: &Core, view: &View, freshness: Freshness) -> Self {
        match freshness {
            Freshness::Current => Self::current(core, view),
            // Without a quorum, the node status in the state is no longer updated, so probe the
            // managers instead.
            Freshness::Stale => Self { leader: None, present: core.probe_managers(view).await },
        }
    }
}

/// Returns the addresses of the managers, with those that are ready first.
pub(crate) fn manager_addresses(view: &View) -> Vec<String> {
    let mut raft_members: Vec<_> =
        view.nodes().filter_map(|node| Some((node.status.state != NodeState::Ready, node.manager.as_ref()?.address))).collect();
    raft_members.sort();
    raft_members.into_iter().map(|(_, address)| address.to_string()).collect()
}

impl Core {
    /// Returns the Raft ids of the members that respond to the leader, including the leader itself.
    pub(crate) fn reachable_members(&self) -> BTreeSet<u64> {
        let heard = self.raft.progress().heard.into_iter();
        let answering = heard.filter(|(_, ago)| ago.is_some_and(|ago| ago <= MAX_HEARTBEAT_AGE)).map(|(id, _)| id);
        answering.chain(self.raft.leadership().borrow().leader.map(|(id, _)| id)).collect()
    }

    /// Probes all managers and returns those that respond.
    pub(super) async fn probe_managers(&self, view: &View) -> BTreeSet<NodeId> {
        self.probe_managers_within(view, PROBE_TIMEOUT).await
    }

    /// Like [`Core::probe_managers`], with another timeout.
    pub(crate) async fn probe_managers_within(&self, view: &View, timeout: Duration) -> BTreeSet<NodeId> {
        let raft_members = view.nodes().filter_map(|node| Some((node.id, node.manager.as_ref()?.address)));
        let probes =
            raft_members.map(async |(node, address)| (node == self.node || self.probe_manager(address, timeout).await).then_some(node));
        futures::future::join_all(probes).await.into_iter().flatten().collect()
    }

    async fn probe_manager(&self, address: SocketAddr, timeout: Duration) -> bool {
        let Ok(channel) = self.channel(address) else { return false };
        tokio::time::timeout(timeout, CaClient::new(channel).get_root(GetRootRequest {})).await.is_ok_and(|answer| answer.is_ok())
    }
}
