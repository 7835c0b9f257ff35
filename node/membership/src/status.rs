//! Read-only views of a running node, for the other parts of the daemon.

use std::net::SocketAddr;
use std::sync::Arc;

use cluster_agent::{AgentStatus, SessionState};
use cluster_api::{Credentials, pb};
use cluster_raft::Raft;
use tokio::sync::watch;

use crate::member::Member;

/// A handle to a running node. It can be read while the membership changes.
#[derive(Clone)]
pub struct NodeHandle {
    /// The node's certificate and key.
    pub credentials: Credentials,
    /// The address at which other nodes reach this one.
    pub advertise: SocketAddr,
    /// The addresses of the managers when the handle was created.
    pub managers: Vec<String>,
    /// The current status of the agent.
    pub agent: watch::Receiver<AgentStatus>,
    /// The Raft instance, if the node is a manager.
    pub raft: Option<Raft>,
    /// Returns the number of tasks that the agent has started.
    pub started: Arc<dyn Fn() -> u64 + Send + Sync>,
}

impl NodeHandle {
    pub(crate) fn new(member: &Member) -> Self {
        Self {
            credentials: member.credentials.clone(),
            advertise: member.identity.advertise,
            managers: member.managers(),
            agent: member.agent.watch(),
            raft: member.raft(),
            started: member.agent.running_committed_reader(),
        }
    }
}

pub(crate) fn describe(member: &Member, status: &mut pb::StatusResponse) {
    let identity = member.credentials.identity();
    status.node_id = identity.node.to_string();
    status.cluster_id = identity.cluster.to_string();
    status.role = pb::Role::from(identity.role).into();
    status.advertise_address = member.identity.advertise.to_string();
    status.manager_addresses = member.managers();
    status.certificate_expires_ms = u64::try_from(identity.not_after).unwrap_or_default().saturating_mul(1000);
    let agent = member.agent.status();
    status.clock_offset_ms = agent.clock_offset.map(|offset| offset.0);
    match agent.presence {
        SessionState::Open { manager, .. } => {
            status.session_open = true;
            status.leader_address = manager;
        }
        SessionState::Connecting => status.last_error = agent.last_error.unwrap_or_default(),
        SessionState::Removed { reason } => status.last_error = reason,
    }
    if let Some(raft) = member.raft() {
        let leadership = raft.leadership();
        let leadership = leadership.borrow();
        status.is_leader = leadership.is_self_and_ready && member.manager.as_ref().is_some_and(|side| side.manager.is_leading());
        let leader = leadership.leader.filter(|_| status.is_leader || !leadership.is_self_and_ready);
        status.leader_address = leader.map(|(_, address)| address.to_string()).unwrap_or_default();
    }
}
