//! A scenario in which five machines lose their three original managers for good, one after another.
//!
//! The real membership and replacement rules drive the real Raft group. Each of their steps may be
//! followed by a second failure, which cuts the power of any machine. The nodes' roles are kept in one
//! copy of the state, which changes only after the group has accepted a write.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_decide::nodes::membership::{MembershipChange, RaftGroup, next_change, replacement};
use cluster_seeds::SeededRng;
use cluster_state::State;
use cluster_types::{
    CaRoot, Change, Cluster, ClusterId, Entry, EntryMode, JoinSecret, JoinSecrets, ManagerPolicy, Meta, NetworkPool, Node, NodeId,
    NodeSpec, NodeState, NodeStatus, NodeStep, Object, RaftMember, RequestId, Role, Timestamp,
};
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;

use crate::disk::CrashKind;
use crate::manager::Raft;
use crate::platform::{now, sleep, spawn, timeout};
use crate::world::World;
use crate::{client, faults, members, simulation};

const MACHINES: u64 = 5;
const MANAGERS: u8 = 3;
const STEP_INTERVAL: Duration = Duration::from_millis(500);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The virtual time within which the scenario must finish.
const DEADLINE: Duration = Duration::from_secs(1200);

/// Runs one seed, and returns the number of second failures.
///
/// # Errors
/// An invariant of Raft was violated, or the group did not recover.
pub fn replace_all_managers(seed: u64) -> Result<u64, String> {
    let world = World::with_machines(seed, false, MACHINES, SeededRng::new(seed, 0));
    let result = crate::platform::run(seed, Scenario { world: world.clone(), state: State::new() }.run(), || world.clear());
    let violation = world.lock().violation.clone();
    violation.map_or(result, |violation| Err(violation.text))
}

struct Scenario {
    world: Arc<World>,
    state: State,
}

impl Scenario {
    async fn run(mut self) -> Result<u64, String> {
        let (world, mut failures) = (self.world.clone(), 0);
        (1..=MACHINES).for_each(|machine| spawn(faults::supervise(world.clone(), machine)));
        simulation::begin(&world, MANAGERS.into()).await;
        self.apply([cluster()].into_iter().chain((1..=MACHINES).map(node)).map(Change::Create).collect());
        for lost in 1..=MANAGERS.into() {
            // A member takes part in elections only once it has received the membership.
            sleep(CHANGE_TIMEOUT).await;
            world.lock().lost.insert(lost);
            world.crash(lost, CrashKind::PowerCut);
            while !(client::write(&world).await && (lost == u64::from(MANAGERS) || self.is_replaced(lost))) {
                if now() > DEADLINE {
                    return Err(format!("no recovery from the loss of {lost}: {:?}", self.group().map(|(_, group)| group)));
                }
                if client::write(&world).await && self.step().await && world.chance(|chance| chance.percent(60)) {
                    world.crash(world.chance(|chance| chance.within(lost + 1..=MACHINES)), CrashKind::PowerCut);
                    failures += 1;
                }
                sleep(STEP_INTERVAL).await;
            }
        }
        Ok(failures)
    }

    fn is_replaced(&self, lost: u64) -> bool {
        self.group().is_some_and(|(_, group)| group.voters.len() == usize::from(MANAGERS) && !group.voters.contains(&lost))
    }

    fn group(&self) -> Option<(Raft, RaftGroup)> {
        let (raft, leader) = self.world.leader()?;
        let learners: BTreeSet<u64> = raft.server_metrics().borrow_watched().membership_config.membership().non_write_voter_ids().collect();
        let reachable = self.world.alive().into_iter().map(|(_, process)| process.id).collect();
        let checks = &self.world.lock().checks;
        let caught_up = learners.iter().copied().filter(|id| checks.index_of(*id) + 4 >= checks.index_of(leader.id)).collect();
        let group = RaftGroup { own: leader.id, voters: members::voters(&raft), learners, reachable, caught_up };
        Some((raft, group))
    }

    /// Takes the leader's next step, and returns whether there was one.
    async fn step(&mut self) -> bool {
        let Some((raft, group)) = self.group() else { return false };
        (1..=MACHINES).for_each(|machine| self.update_node(machine, &group));
        let view = self.state.view();
        if let Some(step) = replacement::next_step(&view, &group, timestamp()) {
            self.apply(step.changes(&view, timestamp()));
            return true;
        }
        let change = match next_change(&view, &group) {
            None => return false,
            Some(MembershipChange::TransferLeadership { to }) => return raft.trigger().transfer_leader(to).await.is_ok(),
            Some(MembershipChange::AddLearner { raft_id, .. }) => ChangeMembers::AddNodes([(raft_id, members::node(raft_id))].into()),
            Some(MembershipChange::Promote { raft_id }) => ChangeMembers::AddVoterIds([raft_id].into()),
            Some(MembershipChange::Remove { raft_id }) if group.voters.contains(&raft_id) => ChangeMembers::RemoveVoters([raft_id].into()),
            Some(MembershipChange::Remove { raft_id }) => ChangeMembers::RemoveNodes([raft_id].into()),
        };
        // A change that fails is chosen again in the next step.
        let _ = timeout(CHANGE_TIMEOUT, raft.change_membership(change, false)).await;
        true
    }

    /// Records a node's liveness, and lets it follow its role as a daemon would.
    fn update_node(&mut self, machine: u64, group: &RaftGroup) {
        let Some(node) = self.state.view().node(NodeId::from_bits(machine.into())).cloned() else { return };
        let running = self.world.running(machine).map(|(_, process)| process.id);
        let state = if running.is_some() { NodeState::Ready } else { NodeState::Down };
        let step = match (&node.manager, running) {
            _ if state != node.status.state => NodeStep::Status(NodeStatus { state, since: timestamp(), ..NodeStatus::default() }),
            (None, Some(id)) if node.is_manager() => NodeStep::Seat(Some(member(id))),
            (Some(RaftMember { raft_id, .. }), _)
                if !node.is_manager() && !group.voters.contains(raft_id) && !group.learners.contains(raft_id) =>
            {
                self.world.replace_machine(*raft_id);
                NodeStep::Seat(None)
            }
            _ => return,
        };
        self.apply(vec![Change::Node(node.id, step)]);
    }

    fn apply(&mut self, changes: Vec<Change>) {
        let index = self.state.index().0 + 1;
        self.state.apply(index, &Entry { request: RequestId::from_bits(index.into()), at: timestamp(), mode: EntryMode::Atomic, changes });
    }
}

fn timestamp() -> Timestamp {
    Timestamp::default().plus(now())
}

fn member(raft_id: u64) -> RaftMember {
    RaftMember { raft_id, address: ([127, 0, 0, 1], 4740).into() }
}

fn node(machine: u64) -> Object {
    let ((key, value), is_manager) = (ManagerPolicy::ELIGIBLE_LABEL, machine <= MANAGERS.into());
    let role = if is_manager { Role::Manager } else { Role::Worker };
    Object::Node(Arc::new(Node {
        meta: Meta::default(),
        id: NodeId::from_bits(machine.into()),
        spec: NodeSpec { role, labels: [(key.to_owned(), value.to_owned())].into(), ..NodeSpec::default() },
        description: Default::default(),
        status: NodeStatus::default(),
        manager: is_manager.then(|| member(machine)),
        number: None,
        found_volumes: [].into(),
        network: Default::default(),
    }))
}

fn cluster() -> Object {
    let secret = JoinSecret { words: [1, 2], expires: None };
    Object::Cluster(Arc::new(Cluster {
        manager_policy: Some(ManagerPolicy {
            count: MANAGERS.into(),
            replace_after: Duration::from_secs(15),
            candidate: None,
            failed: None,
        }),
        meta: Meta::default(),
        id: ClusterId::from_bits(1),
        name: String::new(),
        incarnation: 1,
        ca: CaRoot { certificate: String::new(), key: String::new() },
        ca_rotation: None,
        ca_lineage: Vec::new(),
        join: JoinSecrets { worker: secret.clone(), manager: secret, limited: Vec::new() },
        network: NetworkPool::large(),
        overlay: None,
        ipv6: false,
        given_up: Vec::new(),
        encryption: None,
        node_timeout: None,
        docker_settings: None,
        kept_releases: None,
    }))
}
