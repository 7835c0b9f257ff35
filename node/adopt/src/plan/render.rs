//! Writes a service spec as a service of a Compose file. Every field is named here, so a new one must be considered.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_compose::ComposeDuration;
use cluster_runtime::StandaloneOptions;
use cluster_types::limits::MAX_PIDS;
use cluster_types::{
    CgroupOptions, ContainerSpec, DeviceIo, EndpointMode, FileMount, HealthSpec, HealthTest, HostNamespace, Isolation, Mount, MountKind,
    Protection, PublishMode, PublishedPort, RestartPolicy, ServiceSpec, TaskSpec, UpdateConfig,
};
use serde_json::{Value, json};

use crate::json::entries;

const DEFAULT_SHM_BYTES: u64 = 64 << 20;

/// Returns the service with the given further `keys`. Volumes, networks, secrets and configs are among those,
/// because they refer to other sections of the file.
pub(super) fn service(spec: &ServiceSpec, keys: Value) -> Value {
    let ServiceSpec { labels, task, mode, update, rollback, ports, endpoint, name: _, schedule: _, depends_on: _, routes: _, settings: _ } =
        spec;
    let TaskSpec {
        container,
        reservation,
        limits,
        placement,
        generic,
        restart: _,
        network: _,
        networks: _,
        force_update: _,
        on_node_lost: _,
    } = task;
    let cpus = |nano_cpus: u64| (nano_cpus > 0).then(|| (nano_cpus as f64 / 1e9).to_string());
    let generic = generic.iter().map(|(kind, count)| json!({ "discrete_resource_spec": { "kind": kind, "value": count } }));
    let mut deploy = compact(json!({
        "labels": labels,
        "endpoint_mode": (endpoint.mode == EndpointMode::Dnsrr).then_some("dnsrr"),
        "update_config": update_config(update),
        "rollback_config": update_config(rollback),
        "resources": compact(json!({
            "limits": compact(json!({ "cpus": cpus(limits.nano_cpus), "memory": size(limits.memory), "pids": limits.pids % MAX_PIDS })),
            "reservations": compact(json!({ "cpus": cpus(reservation.nano_cpus), "memory": size(reservation.memory), "generic_resources": Value::from_iter(generic) })),
        })),
        "placement": compact(json!({
            "constraints": Value::from_iter(placement.constraints.iter().map(ToString::to_string)),
            "preferences": Value::from_iter(placement.preferences.iter().map(|key| json!({ "spread": key }))),
            "max_replicas_per_node": placement.max_per_node,
        })),
    }));
    if let Some(replicas) = mode.tasks().filter(|replicas| *replicas != 1) {
        deploy["replicas"] = replicas.into();
    }
    entries(&keys["deploy"]).filter(|(_, value)| *value != "replicated").for_each(|(key, value)| deploy[key] = value.clone());
    let mut service = merge([
        keys,
        process(container),
        isolation(container),
        json!({ "deploy": deploy, "ports": Value::from_iter(ports.iter().map(port)) }),
    ]);
    if let Some(entrypoint) = &container.command {
        service["entrypoint"] = json!(entrypoint);
    }
    service
}

fn process(container: &ContainerSpec) -> Value {
    let ContainerSpec {
        image,
        args,
        env,
        dir,
        user,
        groups,
        hostname,
        labels,
        hosts,
        dns,
        init,
        read_only,
        cap_add,
        cap_drop,
        ulimits,
        sysctls,
        stop_signal,
        stop_grace,
        health,
        tty,
        interactive,
        logging,
        dns_search,
        dns_options,
        domain,
        command: _,
        mounts: _,
        no_new_privileges: _,
        readiness: _,
        values: _,
        isolation: _,
        compose: _,
    } = container;
    let limit = |value: u64| i64::try_from(value).unwrap_or(-1);
    let ulimits = ulimits.iter().map(|it| (it.name.clone(), json!({ "soft": limit(it.soft), "hard": limit(it.hard) })));
    let has_logging = !logging.options.is_empty() || logging.driver.forwards() || logging.driver == cluster_types::LogDriver::None;
    json!({
        "image": image, "command": args, "working_dir": dir, "user": user, "group_add": groups, "hostname": hostname, "labels": labels,
        "environment": BTreeMap::from_iter(env.iter().filter_map(|variable| variable.split_once('='))),
        "extra_hosts": hosts, "dns": dns, "dns_search": dns_search, "dns_opt": dns_options, "domainname": domain,
        "init": init, "read_only": read_only, "tty": tty, "stdin_open": interactive, "cap_add": cap_add, "cap_drop": cap_drop,
        "ulimits": Value::from_iter(ulimits), "sysctls": sysctls, "stop_signal": stop_signal, "healthcheck": healthcheck(health),
        "stop_grace_period": (*stop_grace != ContainerSpec::default().stop_grace).then(|| duration(*stop_grace)),
        "logging": has_logging.then(|| compact(json!({ "driver": logging.driver.as_str(), "options": logging.options }))),
    })
}

fn isolation(container: &ContainerSpec) -> Value {
    let Isolation { privileged, devices, device_rules, shares, without, confinement } = &container.isolation;
    let unconfined = without.iter().map(|protection| match protection {
        Protection::Seccomp => "seccomp=unconfined",
        Protection::Paths => "systempaths=unconfined",
    });
    let options = unconfined.chain(container.no_new_privileges.then_some("no-new-privileges:true")).map(str::to_owned);
    let devices = devices.iter().map(|it| [&*it.source, &it.target, &it.access].join(":").trim_end_matches(':').to_owned());
    let mut keys = json!({
        "privileged": privileged, "devices": Value::from_iter(devices), "device_cgroup_rules": device_rules,
        "security_opt": Value::from_iter(options.chain(confinement.texts())),
    });
    for namespace in shares {
        let key = match namespace {
            HostNamespace::Pid => "pid",
            HostNamespace::Ipc => "ipc",
            HostNamespace::Uts => "uts",
            HostNamespace::Cgroup => "cgroup",
        };
        keys[key] = "host".into();
    }
    keys
}

/// Returns the keys for the settings that only containers outside a swarm have, and takes their tmpfs mounts.
pub(super) fn standalone_keys(options: &StandaloneOptions, task: &mut TaskSpec) -> Value {
    let StandaloneOptions {
        shm_size,
        cpu_shares,
        cpus,
        memory_and_swap,
        oom_score,
        tmpfs,
        cgroup,
        executable,
        is_lasting: _,
        joins: _,
        memory_reservation: _,
    } = options;
    let CgroupOptions { parent, cpu_period, swappiness, disables_oom_kill, io_weight, devices } = cgroup;
    let rates = |key: &str, field: fn(&DeviceIo) -> u64| {
        Value::from_iter(devices.iter().filter(|(_, io)| field(io) > 0).map(|(path, io)| json!({ "path": path, key: field(io) })))
    };
    let in_memory = task.container.mounts.extract_if(.., |mount| matches!(mount.kind, MountKind::Tmpfs { .. })).map(|mount| {
        let mut options = tmpfs.get(&mount.target).cloned().unwrap_or_default();
        if let MountKind::Tmpfs { size, mode } = mount.kind {
            options.extend(size.map(|size| format!("size={size}")).into_iter().chain(mode.map(|mode| format!("mode={mode:o}"))));
        }
        options.extend(
            [(mount.read_only, "ro"), (executable.contains(&mount.target), "exec")].iter().filter(|it| it.0).map(|it| it.1.to_owned()),
        );
        format!("{}:{}", mount.target, options.join(",")).trim_end_matches(':').to_owned()
    });
    json!({
        "tmpfs": Value::from_iter(in_memory), "shm_size": size(*shm_size).filter(|_| *shm_size != DEFAULT_SHM_BYTES), "cpu_shares": cpu_shares,
        "cpuset": cpus, "oom_score_adj": oom_score, "cgroup_parent": parent, "cpu_period": cpu_period, "mem_swappiness": swappiness,
        "memswap_limit": Some(memory_and_swap).filter(|both| u64::try_from(**both) != Ok(task.limits.memory.saturating_mul(2))),
        "oom_kill_disable": disables_oom_kill,
        "blkio_config": compact(json!({
            "weight": io_weight, "weight_device": rates("weight", |io| io.weight.into()),
            "device_read_bps": rates("rate", |io| io.read_bps), "device_write_bps": rates("rate", |io| io.write_bps),
            "device_read_iops": rates("rate", |io| io.read_iops), "device_write_iops": rates("rate", |io| io.write_iops),
        })),
    })
}

/// Returns an entry of `volumes`. `key` is that of a volume in the file.
pub(super) fn mount(Mount { kind, target, read_only, sharing }: &Mount, key: &str) -> Value {
    let own = match kind {
        MountKind::Bind { source } => {
            let options = sharing.modes().map(|mode| (if mode.len() == 1 { "selinux" } else { "propagation" }, mode));
            json!({ "type": "bind", "source": source, "bind": Value::from_iter(options) })
        }
        MountKind::Tmpfs { size, mode } => json!({ "type": "tmpfs", "tmpfs": compact(json!({ "size": size, "mode": mode })) }),
        MountKind::Volume(volume) => json!({ "type": "volume", "source": key, "volume": compact(json!({ "nocopy": volume.no_copy })) }),
    };
    merge([own, json!({ "target": target, "read_only": read_only })])
}

pub(super) fn file_mount(key: &str, mount: &FileMount) -> Value {
    let owner = |id: u32| (id > 0).then(|| id.to_string());
    let mode = (mount.mode != 0o444).then(|| format!("{:04o}", mount.mode));
    compact(json!({ "source": key, "target": mount.target, "uid": owner(mount.uid), "gid": owner(mount.gid), "mode": mode }))
}

pub(super) fn restart_policy(RestartPolicy { condition, delay, max_attempts, window, max_delay: _ }: &RestartPolicy) -> Value {
    let (delay, window) =
        ((*delay != RestartPolicy::default().delay).then(|| duration(*delay)), (!window.is_zero()).then(|| duration(*window)));
    compact(json!({ "condition": condition, "delay": delay, "max_attempts": max_attempts, "window": window }))
}

fn update_config(config: &UpdateConfig) -> Option<Value> {
    (*config != UpdateConfig::default()).then(|| {
        json!({
            "parallelism": config.parallelism, "delay": duration(config.delay), "order": config.order, "monitor": duration(config.monitor),
            "failure_action": config.failure_action, "max_failure_ratio": f64::from(config.max_failure_ratio.0) / 1e3,
        })
    })
}

fn healthcheck(HealthSpec { test, interval, timeout, retries, start_period, start_interval }: &HealthSpec) -> Value {
    let test = match test {
        HealthTest::Inherit => Value::Null,
        HealthTest::None => json!(["NONE"]),
        HealthTest::Cmd(words) => ["CMD"].into_iter().chain(words.iter().map(String::as_str)).collect(),
        HealthTest::CmdShell(line) => json!(["CMD-SHELL", line]),
    };
    let [interval, timeout, start_period, start_interval] =
        [interval, timeout, start_period, start_interval].map(|time| time.map(duration));
    compact(
        json!({ "test": test, "interval": interval, "timeout": timeout, "retries": retries, "start_period": start_period, "start_interval": start_interval }),
    )
}

fn port(PublishedPort { target, published, protocol, mode, address }: &PublishedPort) -> Value {
    let (published, mode) = ((*published > 0).then(|| published.to_string()), (*mode == PublishMode::Host).then_some("host"));
    compact(json!({ "target": target, "published": published, "protocol": protocol, "mode": mode, "host_ip": address }))
}

fn duration(time: Duration) -> String {
    ComposeDuration(time).to_string()
}

fn size(bytes: u64) -> Option<String> {
    (bytes > 0).then(|| if bytes.is_multiple_of(1 << 20) { format!("{}M", bytes >> 20) } else { bytes.to_string() })
}

/// Joins objects, and leaves out the keys that have their zero value.
fn merge<const N: usize>(objects: [Value; N]) -> Value {
    let is_set = |value: &Value| ![json!(null), json!(false), json!(0), json!(""), json!([]), json!({})].contains(value);
    objects.iter().flat_map(entries).filter(|(_, value)| is_set(value)).map(|(key, value)| (key.clone(), value.clone())).collect()
}

pub(super) fn compact(object: Value) -> Value {
    merge([object])
}
