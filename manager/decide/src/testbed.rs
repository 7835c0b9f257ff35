//! A small simulated cluster for tests: the real state, the real passes, and agents that advance
//! their tasks one step at a time.
//!
//! Each pass is checked: it must equal a full pass, and none of its changes may be rejected.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::{State, View};
use cluster_types::*;

use crate::{Dirty, Plan, pass};

/// The start time of every test.
pub(crate) const START: Timestamp = Timestamp(1_000_000);

/// Tests ignore timers beyond this horizon, such as node timeouts and the one-day wait before tasks
/// are orphaned.
const HORIZON: Duration = Duration::from_secs(12 * 60 * 60);

pub(crate) fn node_id(number: u128) -> NodeId {
    NodeId::from_bits(number)
}

pub(crate) fn service_id(number: u128) -> ServiceId {
    ServiceId::from_bits(1_000_000 + number)
}

/// Returns a ready worker with 4 CPUs and 8 GiB.
pub(crate) fn node(number: u128) -> Node {
    Node {
        meta: Meta::default(),
        id: node_id(number),
        spec: NodeSpec::default(),
        description: NodeDescription {
            hostname: format!("node-{number}"),
            capacity: Reservation { nano_cpus: 4_000_000_000, memory: 8 << 30 },
            data_address: Some(Ipv4Addr::from(0xC0A8_0000 + u32::try_from(number).unwrap())),
            ..NodeDescription::default()
        },
        status: NodeStatus { state: NodeState::Ready, ..NodeStatus::default() },
        manager: None,
        number: None,
        found_volumes: [].into(),
        network: NodeNetwork::default(),
    }
}

/// Returns a new task of service 1.
pub(crate) fn task(number: u128) -> Task {
    let meta = Meta { created: START, updated: START, ..Meta::default() };
    Task { meta, ..Task::new(TaskId::from_bits(number), service_id(1), Version(1), 1) }
}

/// Returns the spec of a replicated service with default settings.
pub(crate) fn spec(name: &str, replicas: u64) -> ServiceSpec {
    let mut spec = ServiceSpec {
        name: name.to_owned(),
        task: TaskSpec::default(),
        mode: ServiceMode::Replicated { replicas },
        ..ServiceSpec::default()
    };
    spec.task.container.image = "web:1".to_owned();
    spec
}

/// Returns the spec of a service with one replica that mounts a volume at `/data`.
pub(crate) fn with_volume(name: &str, volume: &str) -> ServiceSpec {
    let (mut spec, volume) = (spec(name, 1), cluster_types::VolumeMount { name: volume.to_owned(), ..Default::default() });
    let kind = cluster_types::MountKind::Volume(volume);
    spec.task.container.mounts.push(cluster_types::Mount {
        kind,
        target: "/data".to_owned(),
        read_only: false,
        sharing: Default::default(),
    });
    spec
}

/// Returns the spec of a service with one replica that writes to a path of its host.
pub(crate) fn with_host_path(name: &str, path: &str) -> ServiceSpec {
    let mut spec = with_volume(name, "");
    spec.task.container.mounts[0].kind = MountKind::Bind { source: path.to_owned() };
    spec
}

pub(crate) fn network_id(number: u128) -> NetworkId {
    NetworkId::from_bits(2_000_000 + number)
}

pub(crate) fn attachment(network: NetworkId) -> NetworkAttachment {
    NetworkAttachment { network, aliases: Vec::new(), address: None }
}

/// Returns a cluster with the standard address pool.
pub(crate) fn cluster() -> Cluster {
    let secret = JoinSecret { words: [1, 2], expires: None };
    Cluster {
        meta: Meta::default(),
        id: ClusterId::from_bits(1),
        name: "test".to_owned(),
        incarnation: 0,
        ca: CaRoot { certificate: String::new(), key: String::new() },
        join: JoinSecrets { worker: secret.clone(), manager: secret, limited: Vec::new() },
        network: NetworkPool::large(),
        given_up: Vec::new(),
        encryption: None,
        node_timeout: None,
        docker_settings: None,
        overlay: None,
        ipv6: false,
        manager_policy: None,
        ca_rotation: None,
        ca_lineage: Vec::new(),
        kept_releases: None,
    }
}

/// Returns the network of services that specify none.
pub(crate) fn default_network() -> Network {
    let spec = NetworkSpec { name: DEFAULT_NETWORK_NAME.to_owned(), ..NetworkSpec::default() };
    let subnet = NetworkPool::large().default_network().unwrap();
    Network { meta: Meta::default(), id: DEFAULT_NETWORK, spec, subnet, blocks: Default::default(), names: BTreeMap::new() }
}

pub(crate) fn ingress_port(published: u16) -> PublishedPort {
    PublishedPort { mode: PublishMode::Ingress, ..host_port(published) }
}

pub(crate) fn host_port(published: u16) -> PublishedPort {
    PublishedPort { target: 80, published, protocol: Protocol::Tcp, mode: PublishMode::Host, address: None }
}

/// The simulated cluster.
pub(crate) struct Testbed {
    pub(crate) state: State,
    pub(crate) now: Timestamp,
    pub(crate) dirty: Dirty,
    /// The wake-up time of the last plan.
    pub(crate) wake_at: Option<Timestamp>,
    /// Images whose containers fail as soon as they run.
    pub(crate) broken: BTreeSet<String>,
    /// Images that no registry has.
    pub(crate) missing: BTreeSet<String>,
    /// The number of non-empty plans applied.
    pub(crate) writes: usize,
    /// All events so far.
    pub(crate) events: Vec<Event>,
    /// What the leader has measured.
    pub(crate) measurements: crate::base::measurements::Measurements,
}

impl Testbed {
    /// Returns the problems at some time, without any readings.
    pub(crate) fn problems(&self, now: Timestamp) -> Vec<cluster_types::alert::Problem> {
        crate::reports::alerts::overview(&self.view(), &crate::reports::alerts::Readings::default(), now)
            .into_iter()
            .map(|(problem, _)| problem)
            .collect()
    }

    /// Creates a cluster of ready nodes, numbered from 1.
    pub(crate) fn new(nodes: u128) -> Self {
        Self::with_pool(nodes, NetworkPool::large())
    }

    pub(crate) fn with_pool(nodes: u128, network: NetworkPool) -> Self {
        let (state, dirty, broken, missing) = (State::new(), Dirty::all(), BTreeSet::new(), BTreeSet::new());
        let mut bed = Self {
            state,
            now: START,
            dirty,
            wake_at: None,
            broken,
            missing,
            writes: 0,
            events: Vec::new(),
            measurements: Default::default(),
        };
        let default = Network { subnet: network.default_network().unwrap(), ..default_network() };
        let own = [Object::Cluster(Arc::new(Cluster { network, ..cluster() })), Object::Network(Arc::new(default))];
        let nodes = (1..=nodes).map(|number| Object::Node(Arc::new(node(number))));
        bed.apply(own.into_iter().chain(nodes).map(Change::Create).collect());
        bed
    }

    /// Creates a network with the given subnet.
    pub(crate) fn create_network(&mut self, number: u128, subnet: &str) -> NetworkId {
        let spec = NetworkSpec { name: format!("net-{number}"), ..NetworkSpec::default() };
        let (id, subnet) = (network_id(number), subnet.parse().unwrap());
        let network = Network { meta: Meta::default(), id, spec, subnet, blocks: Default::default(), names: BTreeMap::new() };
        self.apply(vec![Change::Create(Object::Network(Arc::new(network)))]);
        id
    }

    /// Creates a volume whose data is on a node.
    pub(crate) fn create_volume(&mut self, number: u128, name: &str, node: u128) {
        let content = NamedContent::Volume(Volume { node: Some(node_id(node)), ..Volume::default() });
        let (id, name) = (NamedId::from_bits(3_000_000 + number), name.to_owned());
        let named = Named { meta: Meta::default(), id, name, labels: BTreeMap::new(), author: Author::default(), content };
        self.apply(vec![Change::Create(Object::Named(Arc::new(named)))]);
    }

    pub(crate) fn view(&self) -> View {
        self.state.view()
    }

    /// Applies changes as one entry. None may be rejected.
    pub(crate) fn apply(&mut self, changes: Vec<Change>) {
        let index = self.state.index().0 + 1;
        let entry = Entry { request: RequestId::from_bits(u128::from(index)), at: self.now, mode: EntryMode::Each, changes };
        let applied = self.state.apply(index, &entry);
        for (change, outcome) in entry.changes.iter().zip(&applied.outcomes) {
            assert_eq!(outcome, &Ok(()), "{change:?}");
        }
        applied.events.iter().for_each(|event| self.dirty.note(event));
        self.events.extend(applied.events);
    }

    pub(crate) fn create(&mut self, number: u128, spec: ServiceSpec) -> ServiceId {
        let service = Service::new(service_id(number), spec, Author::default());
        self.apply(vec![Change::Create(Object::Service(Arc::new(service)))]);
        service_id(number)
    }

    pub(crate) fn update(&mut self, id: ServiceId, change: impl FnOnce(&mut ServiceSpec)) {
        let mut service = Service::clone(self.view().service(id).unwrap());
        let expect = service.meta.version;
        change(Arc::make_mut(&mut service.spec));
        self.apply(vec![Change::Update { object: Object::Service(Arc::new(service)), expect }]);
    }

    /// Rolls a service back as a user does.
    pub(crate) fn roll_back(&mut self, id: ServiceId, to: Version, author: &Author) {
        let view = self.view();
        self.apply(crate::planning::release::rollback::plan_service(&view, view.service(id).unwrap(), to, author, 1).unwrap());
    }

    pub(crate) fn remove(&mut self, key: ObjectKey) {
        self.apply(vec![Change::Remove { key, expect: None }]);
    }

    pub(crate) fn update_node(&mut self, number: u128, change: impl FnOnce(&mut NodeSpec)) {
        let mut node = Node::clone(self.view().node(node_id(number)).unwrap());
        let expect = node.meta.version;
        change(&mut node.spec);
        self.apply(vec![Change::Update { object: Object::Node(Arc::new(node)), expect }]);
    }

    pub(crate) fn set_node(&mut self, number: u128, state: NodeState) {
        let status = NodeStatus { state, since: self.now, ..NodeStatus::default() };
        self.apply(vec![Change::Node(node_id(number), NodeStep::Status(status))]);
    }

    /// Runs one pass, checks it against a full pass, and applies it.
    pub(crate) fn pass(&mut self) -> Plan {
        let view = self.view();
        let plan = self.plan(&view, &self.dirty);
        let full = self.plan(&view, &Dirty::all());
        assert_eq!(
            (&plan.changes, &plan.transactions),
            (&full.changes, &full.transactions),
            "the incremental pass differs from a full pass"
        );
        self.wake_at = plan.wake_at.filter(|at| at.since(self.now) < HORIZON);
        self.dirty = plan.carry.clone();
        if !plan.changes.is_empty() {
            self.writes += 1;
            self.apply(plan.changes.clone());
        }
        plan.transactions.iter().for_each(|changes| self.apply(changes.clone()));
        plan
    }

    /// Runs a pass but applies only its first `keep` changes, as if the leader lost leadership in
    /// between.
    pub(crate) fn cut_pass(&mut self, keep: usize) {
        let mut plan = self.plan(&self.view(), &self.dirty);
        plan.changes.truncate(keep);
        self.dirty = Dirty::all();
        self.apply(plan.changes);
    }

    /// Runs a pass but drops some of its changes, which can happen because batches are proposed
    /// concurrently.
    pub(crate) fn pass_without(&mut self, is_lost: impl Fn(&Change) -> bool) {
        let mut plan = self.plan(&self.view(), &self.dirty);
        plan.changes.retain(|change| !is_lost(change));
        self.dirty = Dirty::all();
        self.apply(plan.changes);
    }

    fn plan(&self, view: &View, dirty: &Dirty) -> Plan {
        pass(view, self.now, 7, dirty, &self.presence(view))
    }

    /// Reports a fresh heartbeat for every ready node, so that the liveness step leaves node states
    /// as the test set them.
    fn presence(&self, view: &View) -> crate::nodes::liveness::Presence {
        let sessions = view.nodes().filter(|node| node.status.state == NodeState::Ready).map(|node| (node.id, self.now)).collect();
        crate::nodes::liveness::Presence { leader_since: self.now, sessions, grace: 2 * HORIZON, measurements: self.measurements.clone() }
    }

    /// Makes every ready node advance each of its tasks by one step. Returns whether any task
    /// changed.
    pub(crate) fn agents(&mut self) -> bool {
        let view = self.view();
        let ready = |task: &Task| task.node.and_then(|node| view.node(node)).is_some_and(|node| node.status.state == NodeState::Ready);
        let reports: Vec<Change> = view.tasks().filter(|task| ready(task)).filter_map(|task| self.report(&view, task)).collect();
        let moved = !reports.is_empty();
        if moved {
            self.apply(reports);
        }
        moved
    }

    fn report(&self, view: &View, task: &Task) -> Option<Change> {
        let state = task.status.state;
        if state < TaskState::Assigned || state.is_terminal() {
            return None;
        }
        let image = &view.spec_of(task)?.task.container.image;
        let next = match (task.desired, state) {
            (DesiredState::Shutdown | DesiredState::Remove, _) => TaskState::Shutdown,
            (DesiredState::Ready | DesiredState::Running, TaskState::Assigned) => TaskState::Preparing,
            (DesiredState::Ready | DesiredState::Running, TaskState::Preparing) if self.missing.contains(image) => TaskState::Rejected,
            (DesiredState::Ready | DesiredState::Running, TaskState::Preparing) => TaskState::Ready,
            (DesiredState::Running, TaskState::Ready) => TaskState::Running,
            (DesiredState::Running, TaskState::Running) if self.broken.contains(image) => TaskState::Failed,
            _ => return None,
        };
        Some(end_or_move(task, next, self.now))
    }

    /// Makes a task's container exit on its own.
    pub(crate) fn end(&mut self, task: TaskId, state: TaskState) {
        let task = Arc::clone(self.view().task(task).unwrap());
        self.apply(vec![end_or_move(&task, state, self.now)]);
    }

    pub(crate) fn advance(&mut self, by: Duration) {
        self.now = self.now.plus(by);
    }

    /// Alternates passes and agents, jumping to the next wake-up when idle, until the cluster
    /// converges.
    pub(crate) fn settle(&mut self) {
        self.settle_checked(|_| ());
    }

    /// Like [`Self::settle`], but calls `check` after each pass.
    pub(crate) fn settle_checked(&mut self, mut check: impl FnMut(&Self)) {
        for _ in 0..10_000 {
            let plan = self.pass();
            check(self);
            let moved = self.agents();
            if moved || !plan.changes.is_empty() || !plan.transactions.is_empty() {
                self.advance(Duration::from_millis(10));
            } else if let Some(at) = self.wake_at {
                assert!(at > self.now, "a pass scheduled a wake-up in the past");
                self.now = at;
            } else {
                return;
            }
        }
        panic!("the cluster does not converge");
    }

    /// Returns a service's wanted tasks by slot, with the status that users see.
    pub(crate) fn wanted(&self, service: ServiceId) -> Vec<Arc<Task>> {
        let view = self.view();
        view.tasks_of_service(service).filter(|task| task.should_run()).map(|task| view.with_pending_reason(task)).collect()
    }

    /// Returns the number of a service's running tasks on each node.
    pub(crate) fn running(&self, service: ServiceId) -> BTreeMap<u128, usize> {
        let mut running = BTreeMap::new();
        for task in self.wanted(service).iter().filter(|task| task.status.state == TaskState::Running) {
            *running.entry(task.node.unwrap().bits()).or_default() += 1;
        }
        running
    }
}

fn end_or_move(task: &Task, state: TaskState, at: Timestamp) -> Change {
    let exit_code = match state {
        TaskState::Complete => Some(0),
        TaskState::Failed => Some(1),
        _ => None,
    };
    let container = ContainerStatus { exit_code, ..ContainerStatus::default() };
    Change::Task(task.id, TaskStep::report(task.node.unwrap(), state, at, "", Some(container)))
}
