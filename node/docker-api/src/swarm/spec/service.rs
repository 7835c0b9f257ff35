//! Parses a service spec and its task template, except for the container.

use std::collections::BTreeMap;

use cluster_client::NetworkView;
use cluster_types::constraint::as_node_label;
use cluster_types::{
    EndpointSpec, GenericRequests, Limits, NetworkAttachment, NetworkId, NetworkMode, Placement, Platform, PublishedPort, Ratio,
    Reservation, RestartPolicy, ServiceMode, ServiceSpec, TaskSpec, UpdateConfig, limits,
};

use super::{container, passthrough};
use crate::builtin_network::mode_of;
use crate::swarm::fields::Fields;

pub(super) fn read(spec: &Fields<'_>, networks: &[NetworkView]) -> ServiceSpec {
    let (template, endpoint) = (spec.at("TaskTemplate"), spec.at("EndpointSpec"));
    let mut labels: BTreeMap<String, String> = spec.get("Labels");
    labels.remove(passthrough::LABEL);
    let mut task = task(&template);
    // Old clients put the networks next to the template instead of inside it.
    let has_networks = template.each("Networks").next().is_some();
    if has_networks {
        spec.given::<Vec<serde_json::Value>>("Networks");
    }
    if has_networks { &template } else { spec }.each("Networks").for_each(|attachment| attach(&mut task, &attachment, networks));
    ServiceSpec {
        name: spec.get("Name"),
        labels,
        task,
        mode: mode(spec),
        update: update(&spec.at("UpdateConfig")),
        rollback: update(&spec.at("RollbackConfig")),
        ports: endpoint.each("Ports").map(|port| published(&port)).collect(),
        endpoint: EndpointSpec { mode: endpoint.non_zero("Mode").unwrap_or_default(), ..EndpointSpec::default() },
        ..ServiceSpec::default()
    }
}

fn mode(spec: &Fields<'_>) -> ServiceMode {
    let modes = ["Replicated", "Global", "ReplicatedJob", "GlobalJob"].map(|key| spec.at("Mode").at(key));
    let max_concurrent = modes[2].given("MaxConcurrent").unwrap_or(1);
    match modes.each_ref().map(Fields::is_present) {
        [_, false, false, false] => ServiceMode::Replicated { replicas: modes[0].given("Replicas").unwrap_or(1) },
        [false, true, false, false] => ServiceMode::Global,
        [false, false, true, false] => {
            ServiceMode::ReplicatedJob { max_concurrent, total: modes[2].given("TotalCompletions").unwrap_or(max_concurrent) }
        }
        [false, false, false, true] => ServiceMode::GlobalJob,
        _ => {
            spec.invalid("Mode", "must specify only one service mode");
            ServiceMode::Global
        }
    }
}

fn update(config: &Fields<'_>) -> UpdateConfig {
    let usual = UpdateConfig::default();
    let share = config.get::<f64>("MaxFailureRatio");
    if !(0.0..=1.0).contains(&share) {
        config.invalid("MaxFailureRatio", "must be between 0 and 1");
    }
    #[expect(clippy::cast_possible_truncation, reason = "values outside 0 to 1000 are rejected")]
    let max_failure_ratio = Ratio((share * 1_000.0).round() as u32);
    UpdateConfig {
        parallelism: if config.is_present() { config.get("Parallelism") } else { usual.parallelism },
        delay: config.duration("Delay").unwrap_or_default(),
        order: config.non_zero("Order").unwrap_or_default(),
        monitor: config.duration("Monitor").filter(|monitor| !monitor.is_zero()).unwrap_or(usual.monitor),
        failure_action: config.non_zero("FailureAction").unwrap_or_default(),
        max_failure_ratio,
        ..usual
    }
}

fn published(port: &Fields<'_>) -> PublishedPort {
    if port.get::<String>("Protocol") == "sctp" {
        port.unsupported("Protocol", "use tcp or udp");
    }
    // Accept and ignore the port name, which is only informational.
    port.get::<String>("Name");
    PublishedPort {
        target: port.get("TargetPort"),
        published: port.get("PublishedPort"),
        protocol: port.non_zero("Protocol").unwrap_or_default(),
        mode: port.non_zero("PublishMode").unwrap_or_default(),
        address: None,
    }
}

fn task(template: &Fields<'_>) -> TaskSpec {
    template.allow_only("Runtime", &["container"], "only container tasks are available, not plugins");
    let resources = template.at("Resources");
    ["SwapBytes", "MemorySwappiness"].iter().for_each(|key| resources.ignore::<i64>(key, &[]));
    let (most, least) = (resources.at("Limits"), resources.at("Reservations"));
    TaskSpec {
        container: container::read(&template.at("ContainerSpec"), &template.at("LogDriver")),
        reservation: Reservation { nano_cpus: least.get("NanoCPUs"), memory: least.get("MemoryBytes") },
        limits: Limits {
            nano_cpus: most.get("NanoCPUs"),
            memory: most.get("MemoryBytes"),
            pids: u64::try_from(most.get::<i64>("Pids")).unwrap_or(limits::MAX_PIDS),
        },
        restart: restart(&template.at("RestartPolicy")),
        placement: placement(&template.at("Placement")),
        force_update: template.get("ForceUpdate"),
        generic: generic_resources(&least),
        ..TaskSpec::default()
    }
}

/// Returns the requested count of each kind. The scheduler chooses the instances, so a named
/// resource requests any one instance of its kind.
fn generic_resources(reservations: &Fields<'_>) -> GenericRequests {
    let (mut counts, mut named) = (GenericRequests::new(), GenericRequests::new());
    for resource in reservations.each("GenericResources") {
        let (by_name, by_count) = (resource.at("NamedResourceSpec"), resource.at("DiscreteResourceSpec"));
        if by_name.is_present() {
            by_name.ignore::<String>("Value", &[]);
            *named.entry(by_name.get("Kind")).or_default() += 1;
        }
        if by_count.is_present() {
            counts.insert(by_count.get("Kind"), by_count.get("Value"));
        }
    }
    named.into_iter().chain(counts).collect()
}

fn restart(policy: &Fields<'_>) -> RestartPolicy {
    let usual = RestartPolicy::default();
    let delay = policy.duration("Delay").unwrap_or(usual.delay);
    let max_attempts = policy.get("MaxAttempts");
    if max_attempts > limits::MAX_RESTART_ATTEMPTS {
        policy.warn("MaxAttempts", format!("more than {} attempts count as no limit", limits::MAX_RESTART_ATTEMPTS));
    }
    RestartPolicy {
        condition: policy.non_zero("Condition").unwrap_or_default(),
        delay,
        max_delay: usual.max_delay.max(delay),
        max_attempts: RestartPolicy::countable(max_attempts),
        window: policy.duration("Window").unwrap_or_default(),
    }
}

fn placement(placement: &Fields<'_>) -> Placement {
    // Remove duplicates, because clients send every platform of an image, including several
    // variants of one architecture.
    let mut platforms = Vec::new();
    for platform in placement.each("Platforms").map(|platform| Platform { os: platform.get("OS"), arch: platform.get("Architecture") }) {
        if platform != Platform::default() && platforms.len() <= limits::MAX_PLACEMENT_TERMS && !platforms.contains(&platform) {
            platforms.push(platform);
        }
    }
    let on_nodes = |key: &str, text: &str| {
        as_node_label(text).inspect(|_| placement.warn(key, "engine.labels are read as node labels")).unwrap_or_else(|| text.to_owned())
    };
    let spread = |preference: Fields<'_>| on_nodes("Preferences", &preference.at("Spread").get::<String>("SpreadDescriptor"));
    Placement {
        constraints: placement.parsed("Constraints", |text| on_nodes("Constraints", text).parse()),
        max_per_node: placement.get("MaxReplicas"),
        preferences: placement.each("Preferences").map(spread).collect(),
        platforms,
        ..Placement::default()
    }
}

fn attach(task: &mut TaskSpec, attachment: &Fields<'_>, networks: &[NetworkView]) {
    attachment.ignore::<BTreeMap<String, String>>("DriverOpts", &[]);
    let target: String = attachment.get("Target");
    task.network = match (mode_of(&target).unwrap_or(&target), target.strip_prefix("service:")) {
        (_, Some(service)) => NetworkMode::Service(service.to_owned()),
        ("host", _) => NetworkMode::Host,
        ("none", _) => NetworkMode::None,
        _ => {
            let found = find(&target, networks).ok_or_else(|| format!("network {target} not found in the swarm"));
            let (network, aliases) = (attachment.ok_or_invalid("Target", found), attachment.get("Aliases"));
            return task.networks.extend(network.map(|network| NetworkAttachment { network, aliases, address: None }));
        }
    };
    attachment.ignore::<Vec<String>>("Aliases", &[]);
}

/// Finds a network by name, ID or unique ID prefix.
pub(super) fn find(target: &str, networks: &[NetworkView]) -> Option<NetworkId> {
    let by_name = networks.iter().find(|view| view.name() == target).map(|view| view.network.id);
    let mut alike = networks.iter().map(|view| view.network.id).filter(|id| !target.is_empty() && id.to_string().starts_with(target));
    by_name.or_else(|| target.parse().ok()).or_else(|| alike.next().filter(|_| alike.next().is_none()))
}
