//! Tests of creating, redeploying, changing and removing a stack, each as one atomic log entry.

use cluster_state::State;
use cluster_types::*;

use super::{Baseline, Plan, StackService, StackSpec, StepAction, plan, with_versioned_files};
use crate::samples::{add_node, apply, spec};

fn stack_spec(names: &[&str]) -> StackSpec {
    let service = |name: &&str| {
        let labels = [(STACK_LABEL.to_owned(), "shop".to_owned())].into();
        let spec = ServiceSpec { name: format!("shop-{name}"), labels, ..spec() };
        let network = NamedAttachment { network: "shop-default".to_owned(), aliases: vec![(*name).to_owned()], address: None };
        StackService { spec, networks: vec![network], keeps_scale: true, image_volumes: None, ..StackService::default() }
    };
    let network = NetworkSpec { name: "shop-default".to_owned(), ..NetworkSpec::default() };
    StackSpec { name: "shop".to_owned(), networks: vec![network], services: names.iter().map(service).collect(), ..StackSpec::default() }
}

/// Scales a service manually.
fn scale(state: &mut State, name: &str, replicas: u64) {
    let service = state.view().service_by_name(name).cloned().unwrap();
    let spec = ServiceSpec { mode: ServiceMode::Replicated { replicas }, ..ServiceSpec::clone(&service.spec) };
    let object = Object::Service(Service::new(service.id, spec, Author::default()).into());
    apply(state, 0, [Change::Update { object, expect: service.meta.version }]);
}

/// Plans and applies in one atomic entry.
fn deploy(state: &mut State, desired: &StackSpec) -> Plan {
    let index = state.index().0 + 1;
    let plan = plan(&state.view(), desired, &Author::default(), u128::from(index)).unwrap();
    let request = RequestId::from_bits(u128::from(index) << 64);
    let entry = Entry { request, at: Timestamp(index), mode: EntryMode::Atomic, changes: plan.changes.clone() };
    assert!(state.apply(index, &entry).outcomes.iter().all(Result::is_ok), "{plan:?}");
    assert_eq!(state.check(), [] as [String; 0]);
    plan
}

fn summary(plan: &Plan) -> Vec<String> {
    let sign = |action: &StepAction| match action {
        StepAction::Create => '+',
        StepAction::Update(_) => '~',
        StepAction::Remove => '-',
    };
    plan.steps.iter().map(|step| format!("{}{} {}", sign(&step.action), step.noun, step.name)).collect()
}

fn cluster() -> State {
    let mut state = State::default();
    add_node(&mut state, 1, NodeState::Ready, 0);
    let cluster = Cluster {
        meta: Meta::default(),
        id: ClusterId::from_bits(1),
        name: "test".to_owned(),
        incarnation: 0,
        ca: CaRoot { certificate: String::new(), key: String::new() },
        join: JoinSecrets {
            worker: JoinSecret { words: [0; 2], expires: None },
            manager: JoinSecret { words: [0; 2], expires: None },
            limited: Vec::new(),
        },
        network: NetworkPool { pool: "10.192.0.0/10".parse().unwrap(), network_prefix: 18, data_port: 4789 },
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
    apply(&mut state, 0, [Change::Create(Object::Cluster(cluster.into()))]);
    state
}

#[test]
fn a_redeploy_changes_only_the_services_that_differ() {
    let mut state = cluster();
    assert_eq!(
        summary(&deploy(&mut state, &stack_spec(&["web", "db"]))),
        ["+network shop-default", "+service shop-web", "+service shop-db"]
    );
    assert_eq!(deploy(&mut state, &stack_spec(&["web", "db"])), Plan::default());

    // One service is scaled manually, and the files set no replica count.
    scale(&mut state, "shop-web", 7);
    let seen = Baseline::of(&state.view(), "shop");
    let mut next = stack_spec(&["web"]);
    next.services[0].spec.task.container.image = "web:2".to_owned();
    assert_eq!(summary(&deploy(&mut state, &next)), ["-service shop-db", "~service shop-web"]);
    assert_eq!(state.view().service_by_name("shop-web").unwrap().spec.mode, ServiceMode::Replicated { replicas: 7 });
    assert_eq!(seen.changed_services(&state.view(), "shop"), ["shop-web"]);
    assert_eq!(summary(&deploy(&mut state, &StackSpec { name: "shop".to_owned(), ..StackSpec::default() })), ["-service shop-web"]);
}

#[test]
fn autoscaling_is_no_change_even_without_a_task_from_before_the_plan() {
    let (mut state, mut desired) = (cluster(), stack_spec(&["web", "db"]));
    desired.services[0].spec.labels.insert(scaling::AUTOSCALE_LABEL.to_owned(), "1..9".to_owned());
    deploy(&mut state, &desired);
    let seen = Baseline::of(&state.view(), "shop");
    scale(&mut state, "shop-web", 7);
    assert!(seen.changed_services(&state.view(), "shop").is_empty());

    desired.services[0].spec.task.container.image = "web:2".to_owned();
    deploy(&mut state, &desired);
    scale(&mut state, "shop-web", 8);
    assert_eq!(seen.changed_services(&state.view(), "shop"), ["shop-web"]);
    scale(&mut state, "shop-db", 7);
    assert_eq!(seen.changed_services(&state.view(), "shop").len(), 2);
}

/// Adds a volume that is populated from a directory, as the client sends it.
fn filled(desired: &mut StackSpec, numbers: &[u64]) {
    let container = &mut desired.services[0].spec.task.container;
    let volume = VolumeMount { name: "shop_data".to_owned(), ..VolumeMount::default() };
    container.mounts =
        vec![Mount { kind: MountKind::Volume(volume), target: "/data".to_owned(), read_only: false, sharing: Default::default() }];
    let value = |number: &u64| FileMount {
        object: NamedId::from_bits(5),
        number: *number,
        fills: true,
        ..FileMount::newest(FileKind::Config, "tar", "/data")
    };
    container.values = numbers.iter().map(value).collect();
}

#[test]
fn new_initial_files_for_an_existing_volume_do_not_change_its_service() {
    let mut state = cluster();
    let named = |id, name: &str, content| Named {
        meta: Meta::default(),
        id: NamedId::from_bits(id),
        name: name.to_owned(),
        labels: Default::default(),
        author: Author::default(),
        content,
    };
    let tar = named(5, "tar", NamedContent::Value(VersionedFile { kind: FileKind::Config, is_template: false, versions: Vec::new() }));
    let write = |number| Change::Named(NamedId::from_bits(5), NamedStep::Write { number, author: Author::default(), data: vec![1].into() });
    apply(&mut state, 0, [Change::Create(Object::Named(tar.into())), write(1)]);
    let (mut first, mut later) = (stack_spec(&["web"]), stack_spec(&["web"]));
    filled(&mut first, &[1]);
    filled(&mut later, &[2, 2]);
    deploy(&mut state, &first);
    apply(&mut state, 0, [write(2)]);
    // The volume does not exist yet, so no data can be lost.
    assert_eq!(summary(&deploy(&mut state, &later)), ["~service shop-web"]);
    let volume = Volume { node: Some(NodeId::from_bits(1)), ..Volume::default() };
    apply(&mut state, 0, [Change::Create(Object::Named(named(6, "shop_data", NamedContent::Volume(volume)).into()))]);
    assert_eq!(deploy(&mut state, &first), Plan::default());
    first.services[0].spec.task.container.image = "web:2".to_owned();
    deploy(&mut state, &first);
    let spec = &state.view().service_by_name("shop-web").cloned().unwrap().spec;
    assert_eq!(spec.task.container.values.iter().map(|value| value.number).collect::<Vec<_>>(), [2, 2]);
}

/// Ports only need to be free in the final state, so the order of the services must not matter.
#[test]
fn services_can_swap_ports_and_a_renamed_service_keeps_its_port() {
    let published =
        |published| vec![PublishedPort { target: 80, published, protocol: Protocol::Tcp, mode: PublishMode::Ingress, address: None }];
    let with = |ports: &[(&str, u16)]| {
        let mut desired = stack_spec(&ports.iter().map(|(name, _)| *name).collect::<Vec<_>>());
        desired.services.iter_mut().zip(ports).for_each(|(service, (_, port))| service.spec.ports = published(*port));
        desired
    };
    let mut state = cluster();
    deploy(&mut state, &with(&[("a", 8001), ("b", 8002), ("c", 8003)]));
    deploy(&mut state, &with(&[("a", 8002), ("b", 8003), ("c", 8001)]));
    let port = |state: &State, name: &str| state.view().service_by_name(name).unwrap().spec.ports[0].published;
    assert_eq!(["shop-a", "shop-b", "shop-c"].map(|name| port(&state, name)), [8002, 8003, 8001]);
    assert_eq!(summary(&deploy(&mut state, &with(&[("z", 8002), ("b", 8003), ("c", 8001)]))), ["-service shop-a", "+service shop-z"]);
}

#[test]
fn an_invalid_stack_reports_each_problem_by_name_and_produces_no_plan() {
    let mut state = cluster();
    let foreign = Service::new(ServiceId::from_bits(9), ServiceSpec { name: "shop-web".to_owned(), ..spec() }, Author::default());
    apply(&mut state, 0, [Change::Create(Object::Service(foreign.into()))]);
    let mut desired = stack_spec(&["web", "db", "api"]);
    desired.services[1].networks.push(NamedAttachment { network: "elsewhere".to_owned(), ..NamedAttachment::default() });
    desired.services[2].spec.task.container.image = "NOT AN IMAGE".to_owned();
    let problems = plan(&state.view(), &desired, &Author::default(), 1).unwrap_err();
    let told: Vec<String> = problems.iter().map(ToString::to_string).collect();
    for (said, part) in
        told.iter().zip(["does not belong to this stack", "network elsewhere does not exist", "shop-api.task.container.image"])
    {
        assert!(said.contains(part), "{told:?}");
    }
    assert_eq!(told.len(), 3);
}

#[test]
fn a_plan_can_reference_secrets_that_are_not_yet_written() {
    let state = cluster();
    let (view, steps) = with_versioned_files(&state.view(), "shop", &[(FileKind::Secret, "db".to_owned())], 7).unwrap();
    assert_eq!(steps.iter().map(|step| (step.noun, step.action.clone())).collect::<Vec<_>>(), [("secret", StepAction::Create)]);
    assert_eq!(view.named_by_name(FileKind::Secret.into(), "db").map(|named| named.latest_version()), Some(1));
    assert!(state.view().named_by_name(FileKind::Secret.into(), "db").is_none());
    let wrong = with_versioned_files(&state.view(), "shop", &[(FileKind::Secret, "db".to_owned()), (FileKind::Config, "x".repeat(64))], 7);
    assert_eq!(wrong.map(|_| ()).unwrap_err().len(), 1);
}

#[test]
fn manual_scaling_persists_until_the_files_change_the_replica_count() {
    let mut state = cluster();
    let asks = |replicas| {
        let mut desired = stack_spec(&["app"]);
        desired.services[0].keeps_scale = false;
        desired.services[0].spec.mode = ServiceMode::Replicated { replicas };
        desired
    };
    deploy(&mut state, &asks(2));
    scale(&mut state, "shop-app", 10);
    assert_eq!(deploy(&mut state, &asks(2)), Plan::default());
    deploy(&mut state, &asks(3));
    assert_eq!(state.view().service_by_name("shop-app").unwrap().spec.mode, ServiceMode::Replicated { replicas: 3 });
}

#[test]
fn a_compose_service_that_becomes_a_job_is_created_again_in_the_same_entry() {
    let (mut state, mut desired) = (cluster(), stack_spec(&["seed"]));
    desired.services[0].spec.task.container.compose = Some(Box::default());
    deploy(&mut state, &desired);
    desired.keeps_others = true;
    for mode in [ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 }, ServiceMode::Replicated { replicas: 1 }] {
        desired.services[0].spec.mode = mode;
        assert_eq!(summary(&deploy(&mut state, &desired)), ["-service shop-seed", "+service shop-seed"]);
    }
    desired.services[0].spec.mode = ServiceMode::Global;
    assert!(plan(&state.view(), &desired, &Author::default(), 1).is_err());
}
