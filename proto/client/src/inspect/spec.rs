//! Renders service specs in Docker's JSON format.

use std::time::Duration;

use cluster_types::{
    ContainerSpec, DeviceMount, EndpointAffinity, FileKind, FileMount, HealthSpec, HealthTest, HostNamespace, Isolation, Mount, MountKind,
    NetworkAttachment, NetworkMode, NodeLossPolicy, Platform, Protection, PublishMode, PublishedPort, Ranking, RestartPolicy, ServiceMode,
    ServiceSpec, TaskSpec, Ulimit, UpdateConfig,
};
use serde_json::{Map, Value, json};

use super::{generic, insert_nonempty, nanoseconds};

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
    if let Some(limit) = spec.settings.run_timeout {
        object["RunTimeout"] = json!(u64::try_from(limit.as_nanos()).unwrap_or(u64::MAX));
    }
    if let Some(policy) = spec.release_policy() {
        let probation = nanoseconds(policy.probation.unwrap_or(cluster_types::verdict::DEFAULT_PROBATION));
        object["Release"] = json!({ "Probe": policy.probe.to_string(), "Probation": probation, "OlderImage": policy.older_image() });
    }
    if !spec.settings.alerts.is_default() {
        object["Alerts"] = json!(spec.settings.alerts);
    }
    if !spec.settings.backups.is_empty() {
        object["Backups"] = json!(spec.settings.backups);
    }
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
    insert_nonempty(&mut object, "Constraints", placement.constraints.iter().map(ToString::to_string).collect());
    let spread = |label: &String| json!({ "Spread": { "SpreadDescriptor": label } });
    insert_nonempty(&mut object, "Preferences", placement.preferences.iter().map(spread).collect());
    insert_nonempty(&mut object, "MaxReplicas", json!(placement.max_per_node));
    let platform = |platform: &Platform| json!({ "Architecture": platform.arch, "OS": platform.os });
    insert_nonempty(&mut object, "Platforms", placement.platforms.iter().map(platform).collect());
    // Docker has no equivalent of the following keys.
    insert_nonempty(&mut object, "Affinities", placement.affinities.iter().map(ToString::to_string).collect());
    if placement.auto_rebalance {
        insert_nonempty(&mut object, "AutoRebalance", json!(true));
    }
    if placement.ranking != Ranking::default() {
        insert_nonempty(&mut object, "Ranking", json!(placement.ranking));
    }
    Value::Object(object)
}

/// Renders a health check. Settings inherited from the image are omitted.
fn health(check: &HealthSpec) -> Value {
    let mut object = Map::new();
    match &check.test {
        HealthTest::Inherit => {}
        HealthTest::None => insert_nonempty(&mut object, "Test", json!(["NONE"])),
        HealthTest::Cmd(command) => {
            insert_nonempty(&mut object, "Test", std::iter::once("CMD").chain(command.iter().map(String::as_str)).collect());
        }
        HealthTest::CmdShell(line) => insert_nonempty(&mut object, "Test", json!(["CMD-SHELL", line])),
    }
    insert_nonempty(&mut object, "Interval", check.interval.map_or(Value::Null, nanoseconds));
    insert_nonempty(&mut object, "Timeout", check.timeout.map_or(Value::Null, nanoseconds));
    insert_nonempty(&mut object, "Retries", json!(check.retries));
    insert_nonempty(&mut object, "StartPeriod", check.start_period.map_or(Value::Null, nanoseconds));
    insert_nonempty(&mut object, "StartInterval", check.start_interval.map_or(Value::Null, nanoseconds));
    Value::Object(object)
}

/// Renders the endpoint settings of a spec.
pub(super) fn endpoint(spec: &ServiceSpec) -> Value {
    let mut object = Map::new();
    insert_nonempty(&mut object, "Mode", json!(spec.endpoint.mode));
    if spec.endpoint.affinity != EndpointAffinity::None {
        // Docker has no equivalent of this key.
        insert_nonempty(&mut object, "Affinity", json!(spec.endpoint.affinity));
    }
    insert_nonempty(&mut object, "Ports", ports(&spec.ports));
    // Docker has no equivalent of this key.
    insert_nonempty(&mut object, "Routes", spec.routes.iter().map(ToString::to_string).collect());
    Value::Object(object)
}

/// Renders published ports.
pub(super) fn ports(ports: &[PublishedPort]) -> Value {
    let port = |port: &PublishedPort| {
        let mut object = Map::new();
        insert_nonempty(&mut object, "Protocol", json!(port.protocol.as_str()));
        insert_nonempty(&mut object, "TargetPort", json!(port.target));
        insert_nonempty(&mut object, "PublishedPort", json!(port.published));
        insert_nonempty(
            &mut object,
            "PublishMode",
            json!(match port.mode {
                PublishMode::Ingress => "ingress",
                PublishMode::Host => "host",
            }),
        );
        insert_nonempty(&mut object, "HostIP", json!(port.address));
        Value::Object(object)
    };
    ports.iter().map(port).collect()
}

fn template(task: &TaskSpec) -> Value {
    let mut object = Map::new();
    insert_nonempty(&mut object, "ContainerSpec", container(&task.container));
    insert_nonempty(&mut object, "Resources", resources(task));
    insert_nonempty(&mut object, "RestartPolicy", restart(&task.restart));
    let logging = &task.container.logging;
    if !logging.is_default() {
        insert_nonempty(&mut object, "LogDriver", json!({ "Name": logging.driver.as_str(), "Options": logging.options }));
    }
    object.insert("Placement".to_owned(), placement(task));
    if task.on_node_lost != NodeLossPolicy::default() {
        insert_nonempty(&mut object, "OnNodeLost", json!(node_loss(task.on_node_lost)));
    }
    match &task.network {
        NetworkMode::Default => insert_nonempty(&mut object, "Networks", task.networks.iter().map(attachment).collect()),
        NetworkMode::Host => insert_nonempty(&mut object, "Networks", json!([{ "Target": "host" }])),
        NetworkMode::None => insert_nonempty(&mut object, "Networks", json!([{ "Target": "none" }])),
        NetworkMode::Service(name) => insert_nonempty(&mut object, "Networks", json!([{ "Target": format!("service:{name}") }])),
    }
    object.insert("ForceUpdate".to_owned(), json!(task.force_update));
    object.insert("Runtime".to_owned(), json!("container"));
    Value::Object(object)
}

fn resources(task: &TaskSpec) -> Value {
    let (mut limits, mut reservations, mut object) = (Map::new(), Map::new(), Map::new());
    insert_nonempty(&mut limits, "NanoCPUs", json!(task.limits.nano_cpus));
    insert_nonempty(&mut limits, "MemoryBytes", json!(task.limits.memory));
    insert_nonempty(&mut limits, "Pids", json!(task.limits.pids));
    insert_nonempty(&mut reservations, "NanoCPUs", json!(task.reservation.nano_cpus));
    insert_nonempty(&mut reservations, "MemoryBytes", json!(task.reservation.memory));
    insert_nonempty(&mut reservations, "GenericResources", generic::needs(&task.generic));
    insert_nonempty(&mut object, "Limits", Value::Object(limits));
    insert_nonempty(&mut object, "Reservations", Value::Object(reservations));
    Value::Object(object)
}

fn attachment(attachment: &NetworkAttachment) -> Value {
    let mut object = Map::new();
    insert_nonempty(&mut object, "Target", json!(attachment.network.to_string()));
    insert_nonempty(&mut object, "Aliases", json!(attachment.aliases));
    if let Some(address) = attachment.address {
        insert_nonempty(&mut object, "IPv4Address", json!(address));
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
    insert_nonempty(&mut object, "Image", json!(spec.image));
    insert_nonempty(&mut object, "Labels", json!(spec.labels));
    insert_nonempty(&mut object, "Command", json!(spec.command));
    insert_nonempty(&mut object, "Args", json!(spec.args));
    insert_nonempty(&mut object, "Hostname", json!(spec.hostname));
    insert_nonempty(&mut object, "Env", json!(spec.env));
    insert_nonempty(&mut object, "Dir", json!(spec.dir));
    insert_nonempty(&mut object, "User", json!(spec.user));
    insert_nonempty(&mut object, "Groups", json!(spec.groups));
    insert_nonempty(&mut object, "StopSignal", json!(spec.stop_signal));
    insert_nonempty(&mut object, "StopGracePeriod", nanoseconds(spec.stop_grace));
    if spec.tty {
        insert_nonempty(&mut object, "TTY", json!(true));
    }
    if spec.interactive {
        insert_nonempty(&mut object, "OpenStdin", json!(true));
    }
    insert_nonempty(&mut object, "Init", json!(spec.init));
    insert_nonempty(&mut object, "ReadOnly", json!(spec.read_only));
    insert_nonempty(&mut object, "Mounts", spec.mounts.iter().map(mount).collect());
    // Docker stores /etc/hosts entries as `ADDRESS NAME`.
    let line = |line: &String| line.split_once(':').map_or_else(|| line.clone(), |(name, address)| format!("{address} {name}"));
    insert_nonempty(&mut object, "Hosts", json!(spec.hosts.iter().map(line).collect::<Vec<_>>()));
    let mut dns = Map::new();
    insert_nonempty(&mut dns, "Nameservers", json!(spec.dns));
    insert_nonempty(&mut dns, "Search", json!(spec.dns_search));
    insert_nonempty(&mut dns, "Options", json!(spec.dns_options));
    insert_nonempty(&mut object, "DNSConfig", Value::Object(dns));
    insert_nonempty(&mut object, "Domainname", json!(spec.domain));
    insert_nonempty(&mut object, "Privileges", privileges(spec));
    isolation(&mut object, &spec.isolation);
    insert_nonempty(&mut object, "CapabilityAdd", json!(spec.cap_add));
    insert_nonempty(&mut object, "CapabilityDrop", json!(spec.cap_drop));
    insert_nonempty(&mut object, "Healthcheck", health(&spec.health));
    insert_nonempty(&mut object, "Readiness", spec.readiness.as_ref().map_or(Value::Null, health));
    for kind in FileKind::ALL {
        let (key, noun) = match kind {
            FileKind::Secret => ("Secrets", "Secret"),
            FileKind::Config => ("Configs", "Config"),
        };
        insert_nonempty(
            &mut object,
            key,
            spec.values.iter().filter(|value| value.kind == kind).map(|value| file_reference(noun, value)).collect(),
        );
    }
    insert_nonempty(&mut object, "Ulimits", spec.ulimits.iter().map(ulimit).collect());
    insert_nonempty(&mut object, "Sysctls", json!(spec.sysctls));
    Value::Object(object)
}

/// Renders the security options that Docker supports for services.
fn privileges(spec: &ContainerSpec) -> Value {
    let mut object = Map::new();
    if spec.no_new_privileges {
        insert_nonempty(&mut object, "NoNewPrivileges", json!(true));
    }
    if spec.isolation.without.contains(&Protection::Seccomp) {
        insert_nonempty(&mut object, "Seccomp", json!({ "Mode": "unconfined" }));
    }
    let options = &spec.isolation.confinement;
    if options.profile == cluster_types::confinement::UNCONFINED {
        insert_nonempty(&mut object, "AppArmor", json!({ "Mode": "disabled" }));
    }
    if options.is_label_disabled || options.names_label() {
        let context = json!({
            "Disable": options.is_label_disabled, "User": options.user, "Role": options.role, "Type": options.process_type, "Level": options.level,
        });
        insert_nonempty(&mut object, "SELinuxContext", context);
    }
    Value::Object(object)
}

/// Adds the options that Docker supports only for standalone containers, under the keys that Docker
/// uses for them.
fn isolation(object: &mut Map<String, Value>, isolation: &Isolation) {
    if isolation.privileged {
        insert_nonempty(object, "Privileged", json!(true));
    }
    let device =
        |device: &DeviceMount| json!({ "PathOnHost": device.source, "PathInContainer": device.target, "CgroupPermissions": device.access });
    insert_nonempty(object, "Devices", isolation.devices.iter().map(device).collect());
    insert_nonempty(object, "DeviceCgroupRules", json!(isolation.device_rules));
    insert_nonempty(object, "SecurityOpt", isolation.confinement.texts().collect());
    for shared in &isolation.shares {
        let key = match shared {
            HostNamespace::Pid => "PidMode",
            HostNamespace::Ipc => "IpcMode",
            HostNamespace::Uts => "UTSMode",
            HostNamespace::Cgroup => "CgroupnsMode",
        };
        insert_nonempty(object, key, json!("host"));
    }
    if isolation.without.contains(&Protection::Paths) {
        // Docker's format lists the paths that remain protected, so both lists are empty.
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
fn file_reference(noun: &str, value: &FileMount) -> Value {
    let file = json!({ "Name": value.target, "UID": value.uid.to_string(), "GID": value.gid.to_string(), "Mode": value.mode });
    json!({ "File": file, format!("{noun}ID"): value.object, format!("{noun}Name"): value.name, "Version": value.number })
}

fn mount(mount: &Mount) -> Value {
    let mut object = Map::new();
    match &mount.kind {
        MountKind::Bind { source } => {
            insert_nonempty(&mut object, "Type", json!("bind"));
            insert_nonempty(&mut object, "Source", json!(source));
            if mount.sharing.propagation != cluster_types::Propagation::Private {
                insert_nonempty(&mut object, "BindOptions", json!({ "Propagation": mount.sharing.propagation.word() }));
            }
        }
        MountKind::Volume(volume) => {
            insert_nonempty(&mut object, "Type", json!("volume"));
            insert_nonempty(&mut object, "Source", json!(volume.name));
            let mut options = Map::new();
            insert_nonempty(&mut options, "NoCopy", json!(volume.no_copy));
            insert_nonempty(&mut options, "Labels", json!(volume.labels));
            if !volume.options.is_empty() {
                let mut own = volume.options.clone();
                let driver = own.remove(cluster_types::volume::DRIVER_OPTION).unwrap_or_else(|| "local".to_owned());
                insert_nonempty(&mut options, "DriverConfig", json!({ "Name": driver, "Options": own }));
            }
            insert_nonempty(&mut object, "VolumeOptions", Value::Object(options));
        }
        MountKind::Tmpfs { size, mode } => {
            insert_nonempty(&mut object, "Type", json!("tmpfs"));
            let mut options = Map::new();
            insert_nonempty(&mut options, "SizeBytes", json!(size));
            insert_nonempty(&mut options, "Mode", json!(mode));
            insert_nonempty(&mut object, "TmpfsOptions", Value::Object(options));
        }
    }
    insert_nonempty(&mut object, "Relabel", json!(mount.sharing.relabel.map(cluster_types::Relabel::word)));
    insert_nonempty(&mut object, "Target", json!(mount.target));
    object.insert("ReadOnly".to_owned(), json!(mount.read_only));
    Value::Object(object)
}

/// Formats a node-loss policy, such as `keep` or `replace=5m`.
pub fn node_loss(loss: NodeLossPolicy) -> String {
    let (rule, after) = match loss {
        NodeLossPolicy::Keep => return "keep".to_owned(),
        NodeLossPolicy::Replace { after } => ("replace", after),
        NodeLossPolicy::Fresh { after } => ("fresh", after),
        NodeLossPolicy::Restore { after } => ("restore", after),
    };
    if after == Duration::ZERO {
        return rule.to_owned();
    }
    format!("{rule}={}", humantime::format_duration(after).to_string().replace(' ', ""))
}
