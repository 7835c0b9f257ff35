//! Raft membership. A new manager requests membership, and the leader reconciles the Raft group
//! with the memberships in the state, one change at a time.
//!
//! A membership is granted by a log entry, so that every manager learns of it. The new member's
//! Raft id is a log index, which guarantees that ids are never reused. A demoted manager leaves the
//! group before its role changes. The leader never removes itself; it transfers leadership first.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb::ca_client::CaClient;
use cluster_api::status::code;
use cluster_api::{ApiError, ApiErrorKind, Caller, pb};
use cluster_decide::nodes::membership::replacement::{self, ReplacementStep};
use cluster_decide::nodes::membership::{self};
use cluster_raft::{MembershipError, MembershipHandler, StateUpdate};
use cluster_state::View;
use cluster_types::{Change, EventKind, Node, NodeId, NodeStep, Object, ObjectKey, RaftMember, Role};
use tonic::{Code, Request, Response, Status};

use crate::core::{Core, manager_addresses, require_cluster};
use crate::request::IdempotencyKey;

/// The timeout for connecting back to a new manager's port.
const DIAL_BACK_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay after a change or a failed attempt.
const CHANGE_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum time between checks of which members respond.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The number of entries that a learner may be behind and still be promoted to a voter.
const MAX_PROMOTION_LAG: u64 = 100;

/// Handles the membership requests of new managers. This is the part of the Raft service that runs
/// on the leader.
pub(crate) struct MembershipService {
    pub(crate) core: Arc<Core>,
}

#[tonic::async_trait]
impl MembershipHandler for MembershipService {
    async fn seat(&self, request: Request<pb::SeatRequest>) -> Result<Response<pb::SeatResponse>, Status> {
        let node = Caller::from_request(&request)?
            .node
            .ok_or_else(|| Status::unauthenticated("only a manager node can request raft membership"))?;
        let key = IdempotencyKey::from_header("Seat", request.metadata());
        let address = parse_address(&request.get_ref().address)?;
        let view = self.core.read_current().await?;
        let known = view.node(node).ok_or_else(ApiError::removed)?;
        if known.spec.role != Role::Manager {
            return Err(ApiError::precondition("this node is a worker; promote it with `cluster node promote` first").into());
        }
        dial_back(&self.core, address).await?;
        let raft_member = RaftMember { raft_id: self.core.unique_index().await?, address };
        let view = self.core.propose(key, vec![Change::Node(node, NodeStep::Seat(Some(raft_member)))]).await?;
        // Read the membership back from the state, because a retried request keeps the membership
        // from its first attempt.
        let raft_member =
            view.node(node).and_then(|node| node.manager.clone()).ok_or_else(|| ApiError::conflict("the raft membership was revoked"))?;
        tracing::info!(%node, raft_id = raft_member.raft_id, %address, "granted raft membership to a manager");
        let seals = require_cluster(&view)?.encryption.is_some();
        Ok(Response::new(pb::SeatResponse { raft_id: raft_member.raft_id, manager_addresses: manager_addresses(&view), seals }))
    }
}

fn parse_address(text: &str) -> Result<SocketAddr, cluster_api::FieldError> {
    text.parse().map_err(|_| cluster_api::FieldError::new("address", "must be HOST:PORT, where HOST is an IP address"))
}

/// Records a manager's new address. It keeps its Raft id and its log.
pub(crate) async fn move_manager(core: &Core, node: NodeId, address: &str) -> Result<(), ApiError> {
    let address = parse_address(address)?;
    dial_back(core, address).await?;
    let view = core.read_current().await?;
    let member =
        view.node(node).and_then(|node| node.manager.as_ref()).ok_or_else(|| ApiError::precondition("this node is not a raft member"))?;
    if member.address != address {
        let moved = RaftMember { address, raft_id: member.raft_id };
        core.propose(IdempotencyKey::random(), vec![Change::Node(node, NodeStep::Seat(Some(moved)))]).await?;
    }
    Ok(())
}

/// Checks that the managers can reach a new manager. Any response over mutual TLS counts, even an
/// error, because the new manager only starts its services once it is a member.
async fn dial_back(core: &Core, address: SocketAddr) -> Result<(), ApiError> {
    let unreachable = |why: String| {
        ApiError::precondition(format!("the managers cannot reach the new manager at {address}: {why}"))
            .hint("open that port between the managers, or choose another address with --advertise-addr")
    };
    // A cached channel may still have the failure of a connection to an earlier manager at this address.
    let channel = cluster_api::tls::connect(&address.to_string(), &core.credentials);
    let mut client = CaClient::new(channel.map_err(|error| ApiError::internal(error.to_string()))?);
    let answer = tokio::time::timeout(DIAL_BACK_TIMEOUT, client.get_root(pb::GetRootRequest {})).await;
    match answer.map(|answer| answer.map_err(|status| (status.code(), status))) {
        Ok(Err((Code::Unavailable | Code::Unknown | Code::Cancelled, status))) => Err(unreachable(status.message().to_owned())),
        Ok(Ok(_) | Err(_)) => Ok(()),
        Err(_) => Err(unreachable(format!("no response within {} s", DIAL_BACK_TIMEOUT.as_secs()))),
    }
}

/// Reconciles the Raft group with the state until the future is dropped. Runs only on the leader.
pub(crate) async fn reconcile_members(core: &Core) {
    let (_, mut feed) = core.raft.subscribe();
    loop {
        if let Some(task) = next_action(core) {
            match execute(core, task).await {
                Ok(()) => tracing::info!(?task, "the raft membership changed"),
                Err(error) => tracing::warn!(?task, %error, "failed to change the raft membership; retrying"),
            }
            tokio::time::sleep(CHANGE_INTERVAL).await;
            continue;
        }
        // Also poll, because there is no event when a learner catches up or a member responds
        // again.
        if let Ok(false) = tokio::time::timeout_at(cluster_async::next_tick(POLL_INTERVAL), wait_for_change(&mut feed)).await {
            return;
        }
    }
}

/// Waits for a node change that affects the membership. Returns false if the subscription has
/// ended.
async fn wait_for_change(feed: &mut cluster_raft::Subscription) -> bool {
    loop {
        match feed.next().await {
            Some(StateUpdate::Applied(applied))
                if applied.events.iter().any(|event| affects_membership(&event.object, event.before.as_ref(), event.kind)) =>
            {
                return true;
            }
            Some(StateUpdate::Applied(_)) => {}
            Some(StateUpdate::Resync) => return true,
            None => return false,
        }
    }
}

fn affects_membership(object: &Object, before: Option<&Object>, kind: EventKind) -> bool {
    let Some(node) = object.node() else { return false };
    let before = before.and_then(Object::node).filter(|_| kind == EventKind::Updated);
    before.is_none_or(|before| node.manager != before.manager || node.spec.role != before.spec.role)
}

/// The next step of the reconciliation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MembershipAction {
    /// Change the Raft group.
    Group(membership::MembershipChange),
    /// Clear the membership of a demoted node that has left the group.
    ClearMembership(NodeId),
    /// Update a member's address.
    UpdateAddress(u64, SocketAddr),
    /// Change a role in order to replace a lost manager.
    Replace(ReplacementStep),
}

fn next_action(core: &Core) -> Option<MembershipAction> {
    let view = core.raft.view();
    view.cluster()?;
    let group = group(core);
    if let Some(step) = replacement::next_step(&view, &group, core.clock.now()) {
        return Some(MembershipAction::Replace(step));
    }
    if let Some(step) = membership::next_change(&view, &group) {
        return Some(MembershipAction::Group(step));
    }
    let is_member = |raft_member: &RaftMember| group.voters.contains(&raft_member.raft_id) || group.learners.contains(&raft_member.raft_id);
    let leaver =
        |node: &&Arc<Node>| node.spec.role == Role::Worker && node.manager.as_ref().is_some_and(|raft_member| !is_member(raft_member));
    if let Some(leaver) = view.nodes().find(leaver) {
        return Some(MembershipAction::ClearMembership(leaver.id));
    }
    let members = core.raft.membership();
    let moved = |raft_member: &&RaftMember| {
        members.voters.iter().any(|member| member.id == raft_member.raft_id && member.address != Some(raft_member.address))
    };
    view.nodes()
        .filter_map(|node| node.manager.as_ref())
        .find(moved)
        .map(|raft_member| MembershipAction::UpdateAddress(raft_member.raft_id, raft_member.address))
}

/// Returns the Raft group as this leader sees it.
fn group(core: &Core) -> membership::RaftGroup {
    let (members, progress) = (core.raft.membership(), core.raft.progress());
    let near_end = |matched: &Option<u64>| matched.is_some_and(|matched| matched + MAX_PROMOTION_LAG >= progress.last.unwrap_or(0));
    membership::RaftGroup {
        own: own_raft_id(core),
        voters: members.voters.iter().map(|member| member.id).collect(),
        learners: members.learners.iter().map(|member| member.id).collect(),
        reachable: core.reachable_members(),
        caught_up: progress.members.iter().filter(|(_, matched)| near_end(matched)).map(|(id, _)| *id).collect(),
    }
}

fn own_raft_id(core: &Core) -> u64 {
    core.raft.leadership().borrow().leader.map_or(0, |(id, _)| id)
}

async fn execute(core: &Core, task: MembershipAction) -> Result<(), ApiError> {
    match task {
        MembershipAction::Group(membership::MembershipChange::AddLearner { node, raft_id }) => {
            let view = core.raft.view();
            let raft_member = view.node(node).and_then(|node| node.manager.as_ref());
            let raft_member = raft_member.ok_or_else(|| ApiError::conflict("the raft membership was revoked"))?;
            core.raft.add_learner(raft_id, raft_member.address).await.map_err(api_error)
        }
        MembershipAction::Group(membership::MembershipChange::Promote { raft_id }) => core.raft.promote(raft_id).await.map_err(api_error),
        MembershipAction::Group(membership::MembershipChange::Remove { raft_id }) => core.raft.remove(raft_id).await.map_err(api_error),
        MembershipAction::Group(membership::MembershipChange::TransferLeadership { to }) => {
            core.raft.transfer_leader(to).await.map_err(api_error)
        }
        MembershipAction::ClearMembership(node) => {
            core.propose(IdempotencyKey::random(), vec![Change::Node(node, NodeStep::Seat(None))]).await.map(|_| ())
        }
        MembershipAction::UpdateAddress(raft_id, address) => {
            core.raft.update_address(raft_id, address).await.map_err(api_error)?;
            // openraft keeps replicating to the former address until the leader changes.
            if raft_id != own_raft_id(core)
                && let Err(error) = core.raft.hand_over_leadership().await
            {
                tracing::warn!(%error, "failed to transfer leadership after a manager changed its address");
            }
            Ok(())
        }
        MembershipAction::Replace(step) => {
            core.propose(IdempotencyKey::random(), step.changes(&core.raft.view(), core.clock.now())).await.map(drop)
        }
    }
}

/// Removes a node from the Raft group if it is a manager, and then from the state. Also used when a
/// node leaves.
pub(crate) async fn remove_node(core: &Core, key: IdempotencyKey, view: &View, node: &Arc<Node>, force: bool) -> Result<(), ApiError> {
    let name = &node.description.hostname;
    if node.id == core.node {
        let alone = view.nodes().filter(|node| node.manager.is_some()).count() == 1;
        let error = ApiError::precondition(format!("{name} is the current leader and cannot be removed"));
        return Err(if alone {
            error.hint("it is the only manager, so removing it destroys the cluster. To do that, run `cluster leave --force` on it")
        } else {
            error.hint(format!("demote it first, so that another manager becomes the leader: `cluster node demote {name}`"))
        });
    }
    if !force && (node.role() == Role::Manager) {
        return Err(ApiError::precondition(format!("{name} is a manager"))
            .hint(format!("demote it first: `cluster node demote {name}`; or use --force")));
    }
    if node.manager.is_some() {
        check_demotable(core, view, node)?;
        remove_member(core, node).await?;
    }
    core.propose(key, vec![Change::Remove { key: ObjectKey::Node(node.id), expect: None }]).await?;
    Ok(())
}

/// Checks that the remaining managers still have a quorum if `node` is removed from the group.
pub(crate) fn check_demotable(core: &Core, view: &View, node: &Node) -> Result<(), ApiError> {
    let refused = |refusal: membership::RemoveManagerError| ApiError::new(ApiErrorKind::Precondition, code::QUORUM, refusal.to_string());
    membership::can_remove_manager(view, node.id, &core.reachable_members()).map_err(refused)
}

/// Removes a manager from the Raft group immediately, because its node is being removed.
async fn remove_member(core: &Core, node: &Node) -> Result<(), ApiError> {
    let Some(raft_member) = &node.manager else { return Ok(()) };
    core.propose(IdempotencyKey::random(), vec![Change::Node(node.id, NodeStep::Seat(None))]).await?;
    core.raft.remove(raft_member.raft_id).await.or_else(|error| match error {
        // The reconciliation loop is already making a change, and will remove the member.
        MembershipError::Busy => Ok(()),
        error => Err(api_error(error)),
    })
}

fn api_error(error: MembershipError) -> ApiError {
    match error {
        MembershipError::NotLeader { .. } | MembershipError::Stopped(_) => ApiError::no_leader(error.to_string()),
        MembershipError::Busy | MembershipError::Timeout => ApiError::unavailable(error.to_string()),
        MembershipError::Refused(_) => ApiError::precondition(error.to_string()),
    }
}
