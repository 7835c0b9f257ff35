//! Renders service specs in Docker's JSON format.

use std::time::Duration;

use cluster_types::{
    ContainerSpec, DeviceMount, EndpointAffinity, Guard, HealthSpec, HealthTest, Isolation, Mount, MountKind, NetworkAttachment,
    NetworkMode, NodeLoss, Platform, PublishMode, PublishedPort, Ranking, RestartPolicy, ServiceMode, ServiceSpec, Shared, TaskSpec,
    Ulimit, UpdateConfig, ValueKind, ValueMount,
};
use serde_json::{Map, Value, json};

use super::{generic, nanoseconds, put};

/// Renders a service spec.
pub fn service(spec: &ServiceSpec) -> Value {
    let mode = match spec.mode {
        ServiceMode::Replicated { replicas } => json!({ "Replicated": { "Replicas": replicas } }),
        ServiceMode::Global => json!({ "Global": {} }),
        ServiceMode::ReplicatedJob { max_concurrent, total } => {
            json!({ "ReplicatedJob": { "MaxConcurrent": max_concurrent, "TotalCompletions": total } })
        }
        ServiceMode::GlobalJob => json!({ "GlobalJob": {} }),
    };
    let mut object = json!({
        "Name": spec.name,
        "Labels": spec.labels,
        "TaskTemplate": template(&spec.task),
        "Mode": mode,
        "UpdateConfig": update(&spec.update),
        "RollbackConfig": update(&spec.rollback),
        "EndpointSpec": endpoint(spec),
    });
    if let Some(schedule) = &spec.schedule {
        // Docker has no equivalent of this key.
        object["Schedule"] = json!({ "Cron": schedule.cron, "TimeZone": schedule.time_zone, "Overlap": schedule.overlap });
    }
    object
}

fn update(config: &UpdateConfig) -> Value {
    let mut object = json!({
        "Parallelism": config.parallelism,
        "Delay": nanoseconds(config.delay),
        "FailureAction": config.failure_action,
        "Monitor": nanoseconds(config.monitor),
        "MaxFailureRatio": f64::from(config.max_failure_ratio.0) / 1_000.0,
        "Order": config.order,
        "ProgressDeadline": nanoseconds(config.progress_deadline),
    });
    if config.canary > 0 {
        object["Canary"] = json!(config.canary);
    }
    object
}

fn placement(task: &TaskSpec) -> Value {
    let placement = &task.placement;
    let mut object = Map::new();
    put(&mut object, "Constraints", placement.constraints.iter().map(ToString::to_string).collect());
    let spread = |label: &String| json!({ "Spread": { "SpreadDescriptor": label } });
    put(&mut object, "Preferences", placement.preferences.iter().map(spread).collect());
    put(&mut object, "MaxReplicas", json!(placement.max_per_node));
    let platform = |platform: &Platform| json!({ "Architecture": platform.arch, "OS": platform.os });
    put(&mut object, "Platforms", placement.platforms.iter().map(platform).collect());
    // Docker has no equivalent of the following keys.
    put(&mut object, "Affinities", placement.affinities.iter().map(ToString::to_string).collect());
    if placement.auto_rebalance {
        put(&mut object, "AutoRebalance", json!(true));
    }
    if placement.ranking != Ranking::default() {
        put(&mut object, "Ranking", json!(placement.ranking));
    }
    Value::Object(object)
}

/// Renders a health check. Settings inherited from the image are omitted.
fn health(check: &HealthSpec) -> Value {
    let mut object = Map::new();
    match &check.test {
        HealthTest::Inherit => {}
        HealthTest::None => put(&mut object, "Test", json!(["NONE"])),
        HealthTest::Cmd(command) => {
            put(&mut object, "Test", std::iter::once("CMD").chain(command.iter().map(String::as_str)).collect());
        }
        HealthTest::CmdShell(line) => put(&mut object, "Test", json!(["CMD-SHELL", line])),
    }
    put(&mut object, "Interval", check.interval.map_or(Value::Null, nanoseconds));
    put(&mut object, "Timeout", check.timeout.map_or(Value::Null, nanoseconds));
    put(&mut object, "Retries", json!(check.retries));
    put(&mut object, "StartPeriod", check.start_period.map_or(Value::Null, nanoseconds));
    put(&mut object, "StartInterval", check.start_interval.map_or(Value::Null, nanoseconds));
    Value::Object(object)
}

/// Renders the endpoint settings of a spec.
pub(super) fn endpoint(spec: &ServiceSpec) -> Value {
    let mut object = Map::new();
    put(&mut object, "Mode", json!(spec.endpoint.mode));
    if spec.endpoint.affinity != EndpointAffinity::None {
        // Docker has no equivalent of this key.
        put(&mut object, "Affinity", json!(spec.endpoint.affinity));
    }
    put(&mut object, "Ports", ports(&spec.ports));
    // Docker has no equivalent of this key.
    put(&mut object, "Routes", spec.routes.iter().map(ToString::to_string).collect());
    Value::Object(object)
}

/// Renders published ports.
pub(super) fn ports(ports: &[PublishedPort]) -> Value {
    let port = |port: &PublishedPort| {
        let mut object = Map::new();
        put(&mut object, "Protocol", json!(port.protocol.word()));
        put(&mut object, "TargetPort", json!(port.target));
        put(&mut object, "PublishedPort", json!(port.published));
        put(
            &mut object,
            "PublishMode",
            json!(match port.mode {
                PublishMode::Ingress => "ingress",
                PublishMode::Host => "host",
            }),
        );
        put(&mut object, "HostIP", json!(port.address));
        Value::Object(object)
    };
    ports.iter().map(port).collect()
}

fn template(task: &TaskSpec) -> Value {
    let mut object = Map::new();
    put(&mut object, "ContainerSpec", container(&task.container));
    put(&mut object, "Resources", resources(task));
    put(&mut object, "RestartPolicy", restart(&task.restart));
    let logging = &task.container.logging;
    if !logging.is_usual() {
        put(&mut object, "LogDriver", json!({ "Name": logging.driver.word(), "Options": logging.options }));
    }
    object.insert("Placement".to_owned(), placement(task));
    if task.on_node_lost != NodeLoss::default() {
        put(&mut object, "OnNodeLost", json!(node_loss(task.on_node_lost)));
    }
    match &task.network {
        NetworkMode::Default => put(&mut object, "Networks", task.networks.iter().map(attachment).collect()),
        NetworkMode::Host => put(&mut object, "Networks", json!([{ "Target": "host" }])),
        NetworkMode::None => put(&mut object, "Networks", json!([{ "Target": "none" }])),
        NetworkMode::Service(name) => put(&mut object, "Networks", json!([{ "Target": format!("service:{name}") }])),
    }
    object.insert("ForceUpdate".to_owned(), json!(task.force_update));
    object.insert("Runtime".to_owned(), json!("container"));
    Value::Object(object)
}

fn resources(task: &TaskSpec) -> Value {
    let (mut limits, mut reservations, mut object) = (Map::new(), Map::new(), Map::new());
    put(&mut limits, "NanoCPUs", json!(task.limits.nano_cpus));
    put(&mut limits, "MemoryBytes", json!(task.limits.memory));
    put(&mut limits, "Pids", json!(task.limits.pids));
    put(&mut reservations, "NanoCPUs", json!(task.reservation.nano_cpus));
    put(&mut reservations, "MemoryBytes", json!(task.reservation.memory));
    put(&mut reservations, "GenericResources", generic::needs(&task.generic));
    put(&mut object, "Limits", Value::Object(limits));
    put(&mut object, "Reservations", Value::Object(reservations));
    Value::Object(object)
}

fn attachment(attachment: &NetworkAttachment) -> Value {
    let mut object = Map::new();
    put(&mut object, "Target", json!(attachment.network.to_string()));
    put(&mut object, "Aliases", json!(attachment.aliases));
    if let Some(address) = attachment.address {
        put(&mut object, "IPv4Address", json!(address));
    }
    Value::Object(object)
}

fn restart(policy: &RestartPolicy) -> Value {
    json!({
        "Condition": policy.condition,
        "Delay": nanoseconds(policy.delay),
        "MaxDelay": nanoseconds(policy.max_delay),
        "MaxAttempts": policy.max_attempts,
        "Window": nanoseconds(policy.window),
    })
}

fn container(spec: &ContainerSpec) -> Value {
    let mut object = Map::new();
    put(&mut object, "Image", json!(spec.image));
    put(&mut object, "Labels", json!(spec.labels));
    put(&mut object, "Command", json!(spec.command));
    put(&mut object, "Args", json!(spec.args));
    put(&mut object, "Hostname", json!(spec.hostname));
    put(&mut object, "Env", json!(spec.env));
    put(&mut object, "Dir", json!(spec.dir));
    put(&mut object, "User", json!(spec.user));
    put(&mut object, "Groups", json!(spec.groups));
    put(&mut object, "StopSignal", json!(spec.stop_signal));
    put(&mut object, "StopGracePeriod", nanoseconds(spec.stop_grace));
    if spec.tty {
        put(&mut object, "TTY", json!(true));
    }
    if spec.interactive {
        put(&mut object, "OpenStdin", json!(true));
    }
    put(&mut object, "Init", json!(spec.init));
    put(&mut object, "ReadOnly", json!(spec.read_only));
    put(&mut object, "Mounts", spec.mounts.iter().map(mount).collect());
    // Docker stores /etc/hosts entries as `ADDRESS NAME`.
    let line = |line: &String| line.split_once(':').map_or_else(|| line.clone(), |(name, address)| format!("{address} {name}"));
    put(&mut object, "Hosts", json!(spec.hosts.iter().map(line).collect::<Vec<_>>()));
    let mut dns = Map::new();
    put(&mut dns, "Nameservers", json!(spec.dns));
    put(&mut dns, "Search", json!(spec.dns_search));
    put(&mut dns, "Options", json!(spec.dns_options));
    put(&mut object, "DNSConfig", Value::Object(dns));
    put(&mut object, "Domainname", json!(spec.domain));
    put(&mut object, "Privileges", privileges(spec));
    isolation(&mut object, &spec.isolation);
    put(&mut object, "CapabilityAdd", json!(spec.cap_add));
    put(&mut object, "CapabilityDrop", json!(spec.cap_drop));
    put(&mut object, "Healthcheck", health(&spec.health));
    put(&mut object, "Readiness", spec.readiness.as_ref().map_or(Value::Null, health));
    for kind in ValueKind::ALL {
        let (key, noun) = match kind {
            ValueKind::Secret => ("Secrets", "Secret"),
            ValueKind::Config => ("Configs", "Config"),
        };
        put(&mut object, key, spec.values.iter().filter(|value| value.kind == kind).map(|value| given(noun, value)).collect());
    }
    put(&mut object, "Ulimits", spec.ulimits.iter().map(ulimit).collect());
    put(&mut object, "Sysctls", json!(spec.sysctls));
    Value::Object(object)
}

/// Renders the security options that Docker supports for services.
fn privileges(spec: &ContainerSpec) -> Value {
    let mut object = Map::new();
    if spec.no_new_privileges {
        put(&mut object, "NoNewPrivileges", json!(true));
    }
    if spec.isolation.without.contains(&Guard::Seccomp) {
        put(&mut object, "Seccomp", json!({ "Mode": "unconfined" }));
    }
    Value::Object(object)
}

/// Adds the options that Docker supports only for standalone containers, under the same keys.
fn isolation(object: &mut Map<String, Value>, isolation: &Isolation) {
    if isolation.privileged {
        put(object, "Privileged", json!(true));
    }
    let device =
        |device: &DeviceMount| json!({ "PathOnHost": device.source, "PathInContainer": device.target, "CgroupPermissions": device.access });
    put(object, "Devices", isolation.devices.iter().map(device).collect());
    put(object, "DeviceCgroupRules", json!(isolation.device_rules));
    for shared in &isolation.shares {
        let key = match shared {
            Shared::Pid => "PidMode",
            Shared::Ipc => "IpcMode",
            Shared::Uts => "UTSMode",
            Shared::Cgroup => "CgroupnsMode",
        };
        put(object, key, json!("host"));
    }
    if isolation.without.contains(&Guard::Paths) {
        // Docker lists the paths that remain protected, which is none.
        object.insert("MaskedPaths".to_owned(), json!([]));
        object.insert("ReadonlyPaths".to_owned(), json!([]));
    }
}

/// Renders a ulimit. Docker represents "unlimited" as -1.
fn ulimit(ulimit: &Ulimit) -> Value {
    let number = |value: u64| i64::try_from(value).unwrap_or(-1);
    json!({ "Name": ulimit.name, "Soft": number(ulimit.soft), "Hard": number(ulimit.hard) })
}

/// Renders a secret or config reference, with an extra key for its version.
fn given(noun: &str, value: &ValueMount) -> Value {
    let file = json!({ "Name": value.target, "UID": value.uid.to_string(), "GID": value.gid.to_string(), "Mode": value.mode });
    json!({ "File": file, format!("{noun}ID"): value.object, format!("{noun}Name"): value.name, "Version": value.number })
}

fn mount(mount: &Mount) -> Value {
    let mut object = Map::new();
    match &mount.kind {
        MountKind::Bind { source } => {
            put(&mut object, "Type", json!("bind"));
            put(&mut object, "Source", json!(source));
        }
        MountKind::Volume(volume) => {
            put(&mut object, "Type", json!("volume"));
            put(&mut object, "Source", json!(volume.name));
            let mut options = Map::new();
            put(&mut options, "NoCopy", json!(volume.no_copy));
            put(&mut options, "Labels", json!(volume.labels));
            if !volume.options.is_empty() {
                put(&mut options, "DriverConfig", json!({ "Name": "local", "Options": volume.options }));
            }
            put(&mut object, "VolumeOptions", Value::Object(options));
        }
        MountKind::Tmpfs { size, mode } => {
            put(&mut object, "Type", json!("tmpfs"));
            let mut options = Map::new();
            put(&mut options, "SizeBytes", json!(size));
            put(&mut options, "Mode", json!(mode));
            put(&mut object, "TmpfsOptions", Value::Object(options));
        }
    }
    put(&mut object, "Target", json!(mount.target));
    object.insert("ReadOnly".to_owned(), json!(mount.read_only));
    Value::Object(object)
}

/// Formats a node-loss policy, such as `keep` or `replace=5m`.
pub fn node_loss(loss: NodeLoss) -> String {
    let (rule, after) = match loss {
        NodeLoss::Keep => return "keep".to_owned(),
        NodeLoss::Replace { after } => ("replace", after),
        NodeLoss::Fresh { after } => ("fresh", after),
    };
    if after == Duration::ZERO {
        return rule.to_owned();
    }
    format!("{rule}={}", humantime::format_duration(after).to_string().replace(' ', ""))
}
