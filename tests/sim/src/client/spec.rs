//! Random specs and operations. The value ranges are small, so that services compete for nodes,
//! ports, networks and addresses.

use std::time::Duration;

use cluster_seeds::SeededRng;
use cluster_state::View;
use cluster_types::{
    Dependency, DependencyCondition, EndpointMode, FailureAction, HealthSpec, HealthTest, NetworkAttachment, NetworkMode, NodeLossPolicy,
    OverlapPolicy, Protocol, PublishMode, PublishedPort, Ratio, RestartCondition, Schedule, ServiceMode, ServiceSpec, UpdateConfig,
    UpdateOrder,
};

use super::data::VolumeSetup;
use super::operation::{NodeEdit, Operation, SpecEdit};
use super::{data, stack};

/// The maximum number of services, excluding those of the stack.
pub(crate) const MAX_SERVICES: u64 = 6;
const NETWORKS: u64 = 3;

fn image(chance: &mut SeededRng) -> String {
    let kind = match chance.below(20) {
        0 => "crash",
        1 => "lost",
        2 => "bad",
        3 => "done",
        _ => "web",
    };
    format!("{kind}:{}", chance.below(4))
}

fn port(chance: &mut SeededRng) -> Vec<PublishedPort> {
    let ingress =
        |published| vec![PublishedPort { target: 80, published, protocol: Protocol::Tcp, mode: PublishMode::Ingress, address: None }];
    match chance.below(10) {
        0 => vec![PublishedPort { target: 80, published: 8_000, protocol: Protocol::Tcp, mode: PublishMode::Host, address: None }],
        1 | 2 => ingress(u16::try_from(9_000 + chance.below(3)).unwrap_or_default()),
        3 => ingress(0),
        _ => Vec::new(),
    }
}

fn networks(view: &View, chance: &mut SeededRng) -> Vec<NetworkAttachment> {
    let mut attachments = Vec::new();
    for network in view.networks().filter(|network| network.id != cluster_types::DEFAULT_NETWORK) {
        if chance.percent(30) {
            let address = network.subnet.address(chance.within(1..=6)).filter(|_| chance.percent(25));
            attachments.push(NetworkAttachment { network: network.id, aliases: Vec::new(), address });
        }
    }
    attachments
}

fn update(chance: &mut SeededRng) -> UpdateConfig {
    UpdateConfig {
        // Small services can exceed only a low limit.
        parallelism: [0, 1, 1, 1, 1, 1, 2, 3][chance.index(8)],
        delay: Duration::from_secs(if chance.percent(30) { chance.within(1..=3) } else { 0 }),
        order: if chance.percent(30) { UpdateOrder::StartFirst } else { UpdateOrder::StopFirst },
        monitor: Duration::from_secs(chance.within(0..=5)),
        failure_action: match chance.below(3) {
            0 => FailureAction::Pause,
            1 => FailureAction::Continue,
            _ => FailureAction::Rollback,
        },
        progress_deadline: Duration::from_secs(60),
        canary: if chance.percent(15) { 1 } else { 0 },
        ..UpdateConfig::default()
    }
}

/// Returns a random health check, or none.
fn health(chance: &mut SeededRng) -> HealthSpec {
    if chance.percent(70) { HealthSpec::default() } else { check(chance) }
}

fn check(chance: &mut SeededRng) -> HealthSpec {
    let mut millis = |most| Some(Duration::from_millis(chance.within(200..=most)));
    HealthSpec {
        test: HealthTest::Cmd(vec!["check".to_owned()]),
        interval: millis(3_000),
        start_period: millis(4_000),
        start_interval: millis(1_000),
        timeout: None,
        retries: u32::try_from(chance.within(1..=3)).ok(),
    }
}

fn constraints(chance: &mut SeededRng) -> Vec<cluster_types::Constraint> {
    let asked = match chance.below(10) {
        0 => "node.labels.zone==a",
        1 => "node.role==worker",
        _ => return Vec::new(),
    };
    asked.parse().into_iter().collect()
}

/// Returns a random service spec.
pub(crate) fn random(name: &str, view: &View, chance: &mut SeededRng) -> ServiceSpec {
    let mut spec = ServiceSpec { name: name.to_owned(), update: update(chance), rollback: update(chance), ..ServiceSpec::default() };
    spec.mode = match chance.below(20) {
        0..=3 => ServiceMode::Global,
        4 | 5 => ServiceMode::ReplicatedJob { max_concurrent: chance.within(1..=3), total: chance.within(1..=5) },
        6 => ServiceMode::GlobalJob,
        _ => ServiceMode::Replicated { replicas: chance.below(7) },
    };
    spec.task.container.image = image(chance);
    if spec.mode.is_job() {
        configure_job(&mut spec, chance);
    }
    spec.task.placement.auto_rebalance = chance.percent(20);
    spec.task.on_node_lost = node_loss(chance);
    spec.task.container.stop_grace = Duration::from_secs(chance.within(1..=8));
    spec.task.container.health = health(chance);
    spec.task.container.readiness = if chance.percent(10) { Some(check(chance)) } else { None };
    spec.task.reservation.nano_cpus = chance.below(3) * 500_000_000;
    spec.task.restart.delay = Duration::from_secs(chance.below(4));
    spec.task.restart.max_delay = Duration::from_secs(8);
    spec.task.restart.condition = match chance.below(8) {
        0 => RestartCondition::None,
        1 | 2 => RestartCondition::OnFailure,
        _ => RestartCondition::Any,
    };
    spec.task.restart.max_attempts = if chance.percent(15) { chance.within(1..=4) } else { 0 };
    spec.task.placement.max_per_node = if chance.percent(15) { 2 } else { 0 };
    spec.task.placement.constraints = constraints(chance);
    spec.task.networks = networks(view, chance);
    spec.ports = port(chance);
    spec.endpoint.mode = if chance.percent(20) { EndpointMode::Dnsrr } else { EndpointMode::Vip };
    spec.task.container.values = data::file_mounts(view, chance);
    spec.depends_on = depends_on(name, chance);
    data::random(spec.mode, chance).apply(&mut spec);
    SpecEdit::Network(network(name, chance)).apply(&mut spec);
    route(&mut spec);
    spec
}

/// Adds a route and canary analysis to services with canaries, and a route to some other services.
fn route(spec: &mut ServiceSpec) {
    let has_canaries = spec.update.canary > 0;
    if spec.task.network_ids().next().is_some() && (has_canaries || spec.task.restart.delay.is_zero()) {
        spec.routes.extend(format!("https://{}.example,drain=5s", spec.name).parse());
        (spec.update.judge, spec.update.canary_share) = has_canaries.then_some((Duration::ZERO, Ratio(100))).unzip();
    }
}

/// Sometimes makes the service a sidecar of another one, without creating cycles.
fn network(name: &str, chance: &mut SeededRng) -> NetworkMode {
    let service = service(chance);
    if *service < *name && chance.percent(50) { NetworkMode::Service(service) } else { NetworkMode::Default }
}

/// Gives most jobs an image that exits. Some jobs run every minute, and are short enough to be idle
/// between runs.
fn configure_job(spec: &mut ServiceSpec, chance: &mut SeededRng) {
    if chance.percent(80) {
        spec.task.container.image = format!("done:{}", chance.below(4));
    }
    if chance.percent(40) {
        if let ServiceMode::ReplicatedJob { total, .. } = &mut spec.mode {
            *total = 1;
        }
        let overlap = if chance.percent(50) { OverlapPolicy::Forbid } else { OverlapPolicy::Replace };
        spec.schedule = Some(Schedule { cron: "0 * * * * *".to_owned(), time_zone: "UTC".to_owned(), overlap });
    }
}

fn node_loss(chance: &mut SeededRng) -> NodeLossPolicy {
    match chance.below(10) {
        0 => NodeLossPolicy::Keep,
        1 | 2 => NodeLossPolicy::Replace { after: Duration::from_secs(chance.within(1..=20)) },
        _ => NodeLossPolicy::default(),
    }
}

/// Occasionally adds a dependency on another service, without creating cycles.
fn depends_on(name: &str, chance: &mut SeededRng) -> Vec<Dependency> {
    let condition = [DependencyCondition::Started, DependencyCondition::Healthy, DependencyCondition::Completed][chance.index(3)];
    let service = service(chance);
    if *service < *name && chance.percent(30) { vec![Dependency { service, condition }] } else { Vec::new() }
}

fn service(chance: &mut SeededRng) -> String {
    format!("service-{}", chance.below(MAX_SERVICES))
}

fn data(name: &str, view: &View, chance: &mut SeededRng) -> VolumeSetup {
    let mode = view.service_by_name(name).map_or(ServiceMode::Global, |service| service.spec.mode);
    data::random(mode, chance)
}

fn edit(name: &str, view: &View, chance: &mut SeededRng) -> SpecEdit {
    match chance.below(26) {
        0 => SpecEdit::Autoscale(1, chance.below(8)),
        1..=5 => SpecEdit::Replicas(chance.below(8)),
        6..=10 => SpecEdit::Image(image(chance)),
        11 => SpecEdit::Cpus(chance.below(3) * 500_000_000),
        12 | 13 => SpecEdit::Force,
        14 => SpecEdit::Ports(port(chance)),
        15 => SpecEdit::Networks(networks(view, chance)),
        16 => SpecEdit::Mode(if chance.percent(50) { EndpointMode::Dnsrr } else { EndpointMode::Vip }),
        17 => SpecEdit::Update(Box::new(update(chance))),
        18 => SpecEdit::RestartDelay(Duration::from_secs(chance.below(4))),
        19 => SpecEdit::Health(Box::new(health(chance))),
        20 | 21 => SpecEdit::Values(data::file_mounts(view, chance)),
        22 => SpecEdit::Data(data(name, view, chance)),
        23 => SpecEdit::DependsOn(depends_on(name, chance)),
        24 => SpecEdit::Network(network(name, chance)),
        _ => SpecEdit::Constraints(constraints(chance)),
    }
}

fn drain(chance: &mut SeededRng) -> NodeEdit {
    let within = Some(Duration::from_secs(chance.within(2..=40))).filter(|_| chance.percent(70));
    NodeEdit::Drain(chance.within(1..=3), within)
}

/// Returns a random operation that suits the current state.
pub(crate) fn random_operation(view: &View, chance: &mut SeededRng) -> Option<Operation> {
    use cluster_types::{Availability, NetworkSpec, Role, RolloutAction};
    if chance.percent(15)
        && let Some(desired) = data::random_backup(view, chance)
    {
        return Some(desired);
    }
    if chance.percent(24) {
        return Some(if chance.percent(50) { stack::random_deploy(view, chance) } else { data::random_operation(view, chance) });
    }
    let name = service(chance);
    let network = format!("net-{}", chance.below(NETWORKS));
    let exists = view.service_by_name(&name).is_some();
    let nodes: Vec<_> = view.nodes().map(|node| node.id).collect();
    Some(match chance.below(100) {
        _ if !exists && chance.percent(60) => Operation::Create(Box::new(random(&name, view, chance))),
        0..=44 => {
            let name = if chance.percent(10) { stack::service(chance) } else { name };
            let edit = edit(&name, view, chance);
            Operation::Update(name, edit)
        }
        45..=49 => Operation::Remove(name),
        50..=56 => Operation::RollBack(name),
        57..=58 => Operation::ControlUpdate(name, RolloutAction::Pause),
        59..=62 => Operation::ControlUpdate(name, RolloutAction::Resume),
        63..=65 => Operation::ControlUpdate(name, RolloutAction::Promote),
        66..=69 => Operation::CreateNetwork(NetworkSpec {
            name: network,
            // The subnet is small, so that it runs out of addresses.
            subnet: format!("10.{}.0.0/27", 1 + chance.below(NETWORKS)).parse().ok(),
            attachable: true,
            ..NetworkSpec::default()
        }),
        70..=71 => Operation::RemoveNetwork(network),
        72 | 73 => Operation::Rebalance,
        74 | 75 => Operation::Node(chance.pick(&nodes)?, drain(chance)),
        76..=79 => Operation::Node(chance.pick(&nodes)?, NodeEdit::Availability(Availability::Drain)),
        80 | 81 => Operation::EncryptOverlay(chance.percent(70)),
        82..=89 => Operation::Node(chance.pick(&nodes)?, NodeEdit::Availability(Availability::Active)),
        90 => Operation::Node(chance.pick(&nodes)?, NodeEdit::Role(Role::Manager)),
        91 => Operation::Node(chance.pick(&nodes)?, NodeEdit::Role(Role::Worker)),
        92 => Operation::Node(chance.pick(&nodes)?, NodeEdit::Availability(Availability::Pause)),
        93..=96 => Operation::Node(chance.pick(&nodes)?, NodeEdit::Zone(chance.percent(60).then(|| "a".to_owned()))),
        97 => Operation::LeaseBlock(chance.pick(&nodes)?, network, chance.within(1..=2)),
        98 => Operation::RemoveNode(chance.pick(nodes.get(5..)?)?),
        _ => {
            let (network, (block, node, lease_id)) = view.networks().find_map(|network| Some((network, network.leases().next()?)))?;
            if network.names.is_empty() { Operation::PublishName(node, network.id, block) } else { Operation::ReleaseBlock(node, lease_id) }
        }
    })
}
