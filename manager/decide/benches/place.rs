//! Scheduler benchmarks, measured in CPU time:
//!
//! - placement decisions per second for 100,000 pending tasks on 1,000 nodes, as 1, 100 or 1,000
//!   services;
//! - a whole pass that schedules them, including their addresses;
//! - a pass on a full cluster after a single task has exited or been created;
//! - a scheduling explanation and a preview;
//! - a node's network view and the prefetch plan.
//!
//! `cargo bench` uses these sizes. As a test, each benchmark runs once on a much smaller cluster.

#![expect(clippy::expect_used, reason = "a benchmark that cannot set up its cluster has nothing to measure")]

use std::collections::BTreeMap;
use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

use cluster_decide::networking::network_view::Fabric;
use cluster_decide::nodes::liveness::Presence;
use cluster_decide::predictions::preview::{Preview, ProposedChange};
use cluster_decide::schedule::{self, Subject};
use cluster_decide::services::prefetch::PrefetchPlan;
use cluster_decide::{Dirty, pass};
use cluster_state::{State, View};
use cluster_types::{
    Author, CaRoot, Change, Cluster, ClusterId, ContainerSpec, DEFAULT_NETWORK, DEFAULT_NETWORK_NAME, Entry, EntryMode, GenericPool,
    GenericPools, IdStream, JoinSecret, JoinSecrets, Meta, Network, NetworkPool, NetworkSpec, Node, NodeDescription, NodeId, NodeNetwork,
    NodeSpec, NodeState, NodeStatus, Object, Protocol, PublishMode, PublishedPort, RequestId, Reservation, Service, ServiceId, ServiceMode,
    ServiceSpec, SyncUpdate, Task, TaskSpec, TaskState, TaskStep, Timestamp,
};
use criterion::measurement::{Measurement, ValueFormatter, WallTime};
use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};

const NODES: u64 = 1_000;
const TASKS: u64 = 100_000;
const NOW: Timestamp = Timestamp(1_000_000);

/// Returns `count` under `cargo bench`, which passes `--bench`, and a small fraction of it in a test.
fn scaled(count: u64) -> u64 {
    if std::env::args().any(|argument| argument == "--bench") { count } else { count.div_ceil(250) }
}

/// Measures CPU time, because benchmark machines are shared. It is read from the kernel's scheduler
/// statistics, as of the last tick.
struct CpuTime;

impl CpuTime {
    fn now() -> Duration {
        let statistics = std::fs::read_to_string("/proc/thread-self/schedstat").expect("the kernel keeps scheduler statistics");
        let nanos = statistics.split(' ').next().and_then(|first| first.parse().ok()).expect("the first field is the time in nanoseconds");
        Duration::from_nanos(nanos)
    }
}

impl Measurement for CpuTime {
    type Intermediate = Duration;
    type Value = Duration;

    fn start(&self) -> Duration {
        Self::now()
    }

    fn end(&self, start: Duration) -> Duration {
        Self::now().saturating_sub(start)
    }

    fn add(&self, one: &Duration, other: &Duration) -> Duration {
        *one + *other
    }

    fn zero(&self) -> Duration {
        Duration::ZERO
    }

    fn to_f64(&self, value: &Duration) -> f64 {
        WallTime.to_f64(value)
    }

    fn formatter(&self) -> &dyn ValueFormatter {
        WallTime.formatter()
    }
}

fn apply(state: &mut State, dirty: &mut Dirty, changes: Vec<Change>) {
    let index = state.index().0 + 1;
    let entry = Entry { request: RequestId::from_bits(u128::from(index)), at: NOW, mode: EntryMode::Each, changes };
    state.apply(index, &entry).events.iter().for_each(|event| dirty.note(event));
}

fn node(number: u128) -> Change {
    Change::Create(Object::Node(Arc::new(Node {
        meta: Meta::default(),
        id: NodeId::from_bits(number),
        spec: NodeSpec {
            labels: [("zone", number % 3), ("rack", number % 20)].map(|(key, value)| (key.to_owned(), value.to_string())).into(),
            ..NodeSpec::default()
        },
        description: NodeDescription {
            hostname: format!("node-{number}"),
            capacity: Reservation { nano_cpus: 64_000_000_000, memory: 512 << 30 },
            generic: GenericPools::from([("gpu".to_owned(), GenericPool::Count(8))]),
            ..NodeDescription::default()
        },
        status: NodeStatus { state: NodeState::Ready, ..NodeStatus::default() },
        manager: None,
        number: None,
        found_volumes: [].into(),
        network: NodeNetwork::default(),
    })))
}

fn service(number: u64, replicas: u64) -> Change {
    create(number, spec(number, replicas))
}

fn create(number: u64, spec: ServiceSpec) -> Change {
    let id = ServiceId::from_bits(u128::from(number));
    Change::Create(Object::Service(Arc::new(Service::new(id, spec, Author::default()))))
}

/// Returns a spec with every feature that makes scheduling expensive.
fn constrained_spec(number: u64, replicas: u64) -> ServiceSpec {
    let mut spec = spec(number, replicas);
    let wishes = ["service!=service-2", "node.labels.rack==7:20", "node.labels.zone!=1"];
    spec.task.placement.preferences = ["node.labels.zone", "node.labels.rack"].map(str::to_owned).to_vec();
    spec.task.placement.affinities = wishes.map(|desired| desired.parse().expect("the affinity is valid")).to_vec();
    spec.task.generic.insert("gpu".to_owned(), 1);
    spec
}

fn with_port(number: u64, replicas: u64) -> ServiceSpec {
    let port = PublishedPort { target: 80, published: 80, protocol: Protocol::Tcp, mode: PublishMode::Host, address: None };
    ServiceSpec { ports: vec![port], ..spec(number, replicas) }
}

/// All services run the same image, so that every node has it.
fn spec(number: u64, replicas: u64) -> ServiceSpec {
    let image = format!("web@sha256:{}", "a".repeat(64));
    ServiceSpec {
        name: format!("service-{number}"),
        task: TaskSpec {
            container: ContainerSpec { image, ..ContainerSpec::default() },
            reservation: Reservation { nano_cpus: 100_000_000, memory: 64 << 20 },
            ..TaskSpec::default()
        },
        mode: ServiceMode::Replicated { replicas },
        ..ServiceSpec::default()
    }
}

/// Returns the changes that create a service's pending tasks.
fn tasks(state: &State, number: u64, replicas: u64) -> Vec<Change> {
    let service = Arc::clone(state.view().service(ServiceId::from_bits(u128::from(number))).expect("the service was created earlier"));
    let mut ids = IdStream::new(number, u128::from(state.index().0));
    let task = |slot| Task::new(ids.next_id(), service.id, service.spec_version, slot);
    (1..=replicas).map(task).map(|task| Change::Create(Object::Task(Arc::new(task)))).collect()
}

/// Returns the changes that create the cluster and its default network.
fn cluster_objects() -> Vec<Change> {
    let (meta, network, secret) = (Meta::default(), NetworkPool::large(), JoinSecret { words: [1, 2], expires: None });
    let cluster = Cluster {
        meta,
        id: ClusterId::from_bits(1),
        name: "bench".to_owned(),
        incarnation: 0,
        ca: CaRoot { certificate: String::new(), key: String::new() },
        join: JoinSecrets { worker: secret.clone(), manager: secret, limited: Vec::new() },
        network,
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
    };
    let spec = NetworkSpec { name: DEFAULT_NETWORK_NAME.to_owned(), ..NetworkSpec::default() };
    let subnet = network.default_network().expect("the standard pool has one");
    let default = Network { meta, id: DEFAULT_NETWORK, spec, subnet, blocks: Default::default(), names: BTreeMap::new() };
    [Object::Cluster(Arc::new(cluster)), Object::Network(Arc::new(default))].map(Change::Create).to_vec()
}

fn cluster(services: u64) -> State {
    let (mut state, mut dirty) = (State::new(), Dirty::default());
    let (services, replicas) = (scaled(services), scaled(TASKS) / scaled(services));
    apply(&mut state, &mut dirty, cluster_objects());
    apply(&mut state, &mut dirty, (1..=u128::from(scaled(NODES))).map(node).collect());
    apply(&mut state, &mut dirty, (1..=services).map(|number| service(number, replicas)).collect());
    for number in 1..=services {
        let tasks = tasks(&state, number, replicas);
        apply(&mut state, &mut dirty, tasks);
    }
    state
}

fn place(bench: &mut Criterion<CpuTime>) {
    let mut group = bench.benchmark_group("place");
    group.throughput(Throughput::Elements(TASKS)).sample_size(10).measurement_time(Duration::from_secs(5));
    for services in [1, 100, 1_000] {
        let view = cluster(services).view();
        group.bench_function(format!("{services}_services"), |bench| bench.iter(|| black_box(schedule::place_waiting(&view, NOW))));
    }
    group.finish();
}

fn presence(view: &View) -> Presence {
    Presence {
        leader_since: NOW,
        sessions: view.nodes().map(|node| (node.id, NOW)).collect(),
        grace: Duration::from_secs(3),
        ..Presence::default()
    }
}

/// Returns a cluster in which all tasks are running.
fn running(services: u64) -> State {
    let mut state = cluster(services);
    let view = state.view();
    let plan = pass(&view, NOW, 1, &Dirty::all(), &presence(&view));
    apply(&mut state, &mut Dirty::default(), plan.changes);
    let run = |task: &Arc<Task>| Some(Change::Task(task.id, TaskStep::report(task.node?, TaskState::Running, NOW, "", None)));
    let reports = state.view().tasks().filter_map(run).collect();
    apply(&mut state, &mut Dirty::default(), reports);
    state
}

/// Fails one task and returns the dirty set.
fn end_one(state: &mut State) -> Dirty {
    let task = state.view().tasks().next().cloned().expect("there are tasks");
    let mut dirty = Dirty::default();
    let failed = TaskStep::report(task.node.expect("the task has a node"), TaskState::Failed, NOW, "", None);
    apply(state, &mut dirty, vec![Change::Task(task.id, failed)]);
    dirty
}

/// Adds a constrained service with one task, next to another whose 2,000 tasks use a quarter of all
/// generic resources.
fn beside_2000(running: &State) -> (State, Dirty) {
    let (mut state, mut dirty) = (running.clone(), Dirty::default());
    apply(&mut state, &mut dirty, vec![create(1_001, constrained_spec(1_001, scaled(2_000)))]);
    let view = state.view();
    let plan = pass(&view, NOW, 1, &dirty, &presence(&view));
    let mut dirty = Dirty::default();
    apply(&mut state, &mut Dirty::default(), plan.changes);
    apply(&mut state, &mut dirty, vec![create(1_002, constrained_spec(1_002, 1))]);
    (state, dirty)
}

fn passes(bench: &mut Criterion<CpuTime>) {
    let mut group = bench.benchmark_group("pass");
    group.sample_size(10).measurement_time(Duration::from_secs(5));
    let mut running = running(1_000);
    let dirty = end_one(&mut running);
    let mut few = running.clone();
    let waiting = tasks(&few, 1, scaled(1_000));
    let mut thousand = Dirty::default();
    apply(&mut few, &mut thousand, waiting);
    let all = cluster(1_000);
    let made = |spec: ServiceSpec| {
        let (mut state, mut dirty) = (running.clone(), Dirty::default());
        apply(&mut state, &mut dirty, vec![create(1_001, spec)]);
        (state, dirty)
    };
    let (plain, wishing, opening) = (made(spec(1_001, 1)), made(constrained_spec(1_001, 1)), made(with_port(1_001, 1)));
    let beside = beside_2000(&running);
    for (name, state, dirty) in [
        ("one_task_ended_of_100000", &running, dirty),
        ("makes_and_places_1_of_100001", &plain.0, plain.1),
        ("makes_and_places_1_choosy_of_100001", &wishing.0, wishing.1),
        ("makes_and_places_1_choosy_beside_2000", &beside.0, beside.1),
        ("makes_and_places_1_with_a_host_port_of_100001", &opening.0, opening.1),
        ("full_of_100000", &running, Dirty::all()),
        ("places_1000_of_101000", &few, thousand),
        ("places_100000", &all, Dirty::all()),
    ] {
        let view = state.view();
        let presence = presence(&view);
        group.bench_function(name, |bench| {
            bench.iter_batched(|| dirty.clone(), |dirty| black_box(pass(&view, NOW, 1, &dirty, &presence)), BatchSize::SmallInput);
        });
    }
    group.finish();
}

/// Benchmarks the occasional queries that users make.
fn queries(bench: &mut Criterion<CpuTime>) {
    let mut group = bench.benchmark_group("questions");
    group.sample_size(10).measurement_time(Duration::from_secs(5));
    let view = running(1_000).view();
    let service = ServiceId::from_bits(1);
    group.bench_function("why_service_on_1000_nodes", |bench| {
        bench.iter(|| black_box(schedule::why(&view, NOW, Subject::Service(service))))
    });
    let desired = ProposedChange::Update(service, spec(1, 110));
    group.bench_function("preview_of_10_more_of_100000", |bench| bench.iter(|| black_box(Preview::of(&view, NOW, &desired))));
    group.finish();
}

fn views(bench: &mut Criterion<CpuTime>) {
    let mut group = bench.benchmark_group("network_view");
    group.sample_size(10).measurement_time(Duration::from_secs(5));
    let view = running(1_000).view();
    let fabric = Fabric::of(&view);
    let node = NodeId::from_bits(1);
    let sent = fabric.node_view(&view, node);
    group.bench_function("fabric_of_100000", |bench| bench.iter(|| black_box(Fabric::of(&view))));
    group.bench_function("node_of_1000_with_1000_services", |bench| bench.iter(|| black_box(fabric.node_view(&view, node))));
    group.bench_function("diff_of_2000_items", |bench| {
        bench.iter(|| black_box(SyncUpdate::between(&sent, &fabric.node_view(&view, node))));
    });
    group.finish();
}

/// Benchmarks the cost of each log entry that touches a 5,000-task service during its update.
fn ahead(bench: &mut Criterion<CpuTime>) {
    let mut group = bench.benchmark_group("ahead");
    group.sample_size(10).measurement_time(Duration::from_secs(5));
    let (mut state, mut dirty) = (running(20), Dirty::default());
    let mut service = Service::clone(state.view().service(ServiceId::from_bits(1)).expect("the service was created earlier"));
    let expect = service.meta.version;
    Arc::make_mut(&mut service.spec).task.container.image = format!("web@sha256:{}", "b".repeat(64));
    apply(&mut state, &mut dirty, vec![Change::Update { object: Object::Service(Arc::new(service)), expect }]);
    let view = state.view();
    let plan = pass(&view, NOW, 1, &dirty, &presence(&view));
    let index = state.index().0 + 1;
    let entry = Entry { request: RequestId::from_bits(u128::from(index)), at: NOW, mode: EntryMode::Each, changes: plan.changes };
    let events = state.apply(index, &entry).events;
    let view = state.view();
    let mut ahead = PrefetchPlan::of(&view);
    assert!(view.nodes().any(|node| !ahead.images_for(node.id).is_empty()), "no node prefetches the image");
    group.bench_function("entry_in_an_update_of_5000", |bench| bench.iter(|| black_box(ahead.apply_events(&view, &events))));
    group.finish();
}

criterion_group! {
    name = benches;
    config = Criterion::default().with_measurement(CpuTime);
    targets = place, passes, queries, views, ahead
}
criterion_main!(benches);
