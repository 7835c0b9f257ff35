//! Rewrites the state after a permanent loss of quorum, or when restoring a backup. One node
//! becomes the only manager, and all other nodes remain as workers with their tasks. The Raft side
//! of recovery is `cluster_raft::force_new_cluster`.

use std::net::SocketAddr;
use std::sync::Arc;

use cluster_api::ApiError;
use cluster_decide::queries::backups::repositories;
use cluster_decide::storage::backup::{forget_lists, update_content};
use cluster_decide::storage::volume::stale_copies::Keeper;
use cluster_raft::RecoveredState;
use cluster_state::{State, View};
use cluster_types::backup::{BackupTarget, Bucket, Recovery, Repository};
use cluster_types::{
    Change, Cluster, DesiredState, Entry, EntryMode, Meta, NamedContent, Node, NodeDescription, NodeId, NodeNetwork, NodeSpec, NodeStatus,
    NodeStep, Object, RaftMember, RequestId, Role, TaskState, TaskStep, Timestamp,
};

use crate::core::require_cluster;

/// The number of log indexes that a recovery skips. The other managers may already have used the
/// following indexes as object versions and Raft ids, which must not be reused.
const INDEX_GAP: u64 = 1_000_000;

/// The node that continues as the only manager.
#[derive(Debug, Clone)]
pub struct Survivor {
    /// The node's id. If the cluster has no such node, it is added.
    pub node: NodeId,
    /// The address at which other nodes reach the node.
    pub address: SocketAddr,
    /// The description of the node's host.
    pub description: NodeDescription,
}

/// The backup target from which a state was fetched.
pub struct RecoverySource {
    /// The bucket with its current credentials, or `None` for a host's copy.
    pub bucket: Option<Bucket>,
    /// The master key of the state's repository, which identifies the target within the state.
    pub key: Vec<u8>,
}

/// The starting point of a new Raft group.
pub struct RecoveredCluster {
    /// The recovered state.
    pub state: State,
    /// The survivor's Raft id in the new group.
    pub raft_id: u64,
}

/// Decodes a backup.
///
/// # Errors
/// Fails if the backup is corrupt or was written by an incompatible version.
pub fn read_backup(bytes: &[u8]) -> Result<RecoveredState, ApiError> {
    let state = State::decode(bytes).map_err(|error| ApiError::precondition(format!("the backup cannot be used: {error}")))?;
    Ok(RecoveredState { state, term: 1 })
}

/// Makes the survivor the only manager of the cluster. `now` is the wall-clock time and becomes the
/// new incarnation, so that the later of two independent recoveries wins when they meet.
///
/// # Errors
/// Fails if the state contains no cluster.
pub fn recover(
    mut state: State,
    survivor: &Survivor,
    source: Option<&RecoverySource>,
    now: Timestamp,
) -> Result<RecoveredCluster, ApiError> {
    let view = state.view();
    let raft_id = view.index().0 + INDEX_GAP;
    let mut changes = vec![next_incarnation(require_cluster(&view)?, &view, survivor, now)];
    changes.extend(view.nodes().filter(|node| node.id != survivor.node && node.role() == Role::Manager).flat_map(|node| demote(node)));
    changes.extend(make_sole_manager(&view, survivor, RaftMember { raft_id, address: survivor.address }));
    changes.extend(source.map_or_else(|| Ok(forget_lists(&view, |_| true)), |source| begin_restore(&view, source))?);
    let is_new_host = view.node(survivor.node).is_none();
    let must_know_survivors = source.is_some() || is_new_host || view.standby_sets().next().is_some();
    changes.extend(view.nodes().filter(|node| must_know_survivors && node.id != survivor.node).map(|node| forget_session(node)));
    changes.extend(Keeper::new(&view, now, rand::random()).after_recovery());
    changes.extend(retire_pending_tasks(&view));
    let entry = Entry { request: RequestId::from_bits(rand::random()), at: now.max(view.time()), mode: EntryMode::Atomic, changes };
    let applied = state.apply(raft_id, &entry);
    applied.outcomes.into_iter().collect::<Result<(), _>>().map_err(ApiError::from)?;
    Ok(RecoveredCluster { state, raft_id })
}

/// Clears the address of a node's session. The volumes of nodes that do not connect again are restored, and standbys wait
/// for those nodes.
fn forget_session(node: &Node) -> Change {
    Change::Node(node.id, NodeStep::Status(NodeStatus { address: String::new(), ..node.status.clone() }))
}

/// Removes the tasks that have no node yet, so that new ones replace them. Each may have been scheduled
/// after this state was saved, and a node does not run the same task twice.
fn retire_pending_tasks(view: &View) -> impl Iterator<Item = Change> {
    let pending = view.tasks().filter(|task| task.should_run() && task.status.state < TaskState::Assigned);
    pending.map(|task| Change::Task(task.id, TaskStep::Desire(DesiredState::Remove)))
}

/// Marks the target as the source of a recovery. All keys are dropped, so that each repository is
/// opened again and the backups that are newer than the state are found.
fn begin_restore(view: &View, source: &RecoverySource) -> Result<Vec<Change>, ApiError> {
    let found = repositories(view).find(|(_, stored)| stored.key.as_ref().is_some_and(|key| key.bytes() == source.key));
    let target = found.and_then(|(_, stored)| view.named(stored.target)).and_then(|named| Some((named, named.content.backup_target()?)));
    let (named, target) =
        target.ok_or_else(|| ApiError::precondition("the state in the backup does not refer to the target that holds it"))?;
    if target.bucket.is_some() != source.bucket.is_some() {
        return Err(ApiError::precondition(format!(
            "these backups were made to {}, so recover from that kind of location",
            target.location()
        )));
    }
    let recovery = Some(if source.bucket.is_some() { Recovery::RestoringImages } else { Recovery::RestoringVolumes });
    let target = BackupTarget { bucket: source.bucket.clone(), recovery, ..target.clone() };
    let reopen =
        |stored: &Repository| NamedContent::BackupRepository(Box::new(Repository { key: None, failures: Vec::new(), ..stored.clone() }));
    let records = repositories(view).map(|(named, stored)| update_content(named, reopen(stored)));
    Ok(records.chain([update_content(named, NamedContent::BackupTarget(Box::new(target)))]).collect())
}

fn next_incarnation(cluster: &Arc<Cluster>, view: &View, survivor: &Survivor, now: Timestamp) -> Change {
    let raft_members = view.nodes().filter(|node| node.id != survivor.node).filter_map(|node| Some(node.manager.as_ref()?.address));
    let given_up = raft_members.chain(cluster.given_up.iter().copied()).filter(|address| *address != survivor.address).collect();
    let incarnation = now.0.max(cluster.incarnation + 1);
    let cluster_now = Cluster { incarnation, given_up, ..Cluster::clone(cluster) };
    Change::Update { object: Object::Cluster(Arc::new(cluster_now)), expect: cluster.meta.version }
}

/// Demotes a manager other than the survivor. If it comes back, it gets a worker certificate and
/// can be promoted again.
fn demote(node: &Node) -> [Change; 2] {
    [with_role(node, Role::Worker), Change::Node(node.id, NodeStep::Seat(None))]
}

fn with_role(node: &Node, role: Role) -> Change {
    let spec = NodeSpec { role, ..node.spec.clone() };
    Change::Update { object: Object::Node(Arc::new(Node { spec, ..node.clone() })), expect: node.meta.version }
}

fn make_sole_manager(view: &View, survivor: &Survivor, raft_member: RaftMember) -> Vec<Change> {
    if let Some(node) = view.node(survivor.node) {
        return vec![with_role(node, Role::Manager), Change::Node(node.id, NodeStep::Seat(Some(raft_member)))];
    }
    let node = Node {
        meta: Meta::default(),
        id: survivor.node,
        spec: NodeSpec { role: Role::Manager, ..NodeSpec::default() },
        description: survivor.description.clone(),
        status: NodeStatus { address: survivor.address.ip().to_string(), ..NodeStatus::default() },
        manager: Some(raft_member),
        number: None,
        found_volumes: [].into(),
        network: NodeNetwork::default(),
    };
    vec![Change::Create(Object::Node(Arc::new(node)))]
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use cluster_types::NetworkPool;

    use super::*;
    use crate::clock::SystemClock;
    use crate::{FirstNode, NewCluster};

    fn address(host: u8) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, host], 4740))
    }

    fn survivor(number: u128) -> Survivor {
        let host = u8::try_from(number).unwrap();
        Survivor { node: NodeId::from_bits(number), address: address(host), description: NodeDescription::default() }
    }

    /// Returns the state of a new cluster whose first manager is at 10.0.0.9.
    fn new_cluster_state() -> State {
        let (description, network) = (NodeDescription::default(), NetworkPool::large());
        let birth = FirstNode {
            name: "c".into(),
            description,
            address: address(9),
            certificate_lifetime: Duration::from_secs(60),
            network,
            encryption: None,
            ipv6: false,
            overlay_encryption: false,
        };
        let mut state = State::new();
        let entry = NewCluster::generate(birth, &SystemClock::default()).unwrap().first_entry(Timestamp(1)).unwrap();
        assert!(state.apply(1, &entry).outcomes.iter().all(Result::is_ok));
        state
    }

    fn managers(state: &State) -> Vec<NodeId> {
        state.view().nodes().filter(|node| node.role() == Role::Manager).map(|node| node.id).collect()
    }

    #[test]
    fn recovery_makes_the_survivor_the_only_manager_and_keeps_others_as_workers() {
        let before = new_cluster_state();
        let first = recover(before.clone(), &survivor(1), None, Timestamp(1_000)).unwrap();
        assert_eq!((managers(&first.state), first.state.view().node_count()), (vec![NodeId::from_bits(1)], 2));
        assert_eq!(first.state.view().cluster().unwrap().given_up, [address(9)]);
        let second = recover(first.state, &survivor(2), None, Timestamp(2_000)).unwrap();
        assert_eq!((managers(&second.state), second.state.view().node_count()), (vec![NodeId::from_bits(2)], 3));
        assert_eq!(second.state.view().cluster().unwrap().given_up, [address(1), address(9)]);
        assert_ne!(first.raft_id, second.raft_id);
        assert_eq!(second.state.check(), Vec::<String>::new());
    }

    #[test]
    fn the_later_of_two_recoveries_of_the_same_state_has_a_higher_incarnation() {
        let before = new_cluster_state();
        let incarnation =
            |host, now| recover(before.clone(), &survivor(host), None, Timestamp(now)).unwrap().state.view().cluster().unwrap().incarnation;
        let (early, late) = (incarnation(1, 5_000), incarnation(2, 5_001));
        assert!(1 < early && early < late);
        assert_eq!(incarnation(1, 0), 2, "a clock that was never set");
    }
}
