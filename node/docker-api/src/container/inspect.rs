//! Formats a container for `docker inspect`. The original create request is included, so that
//! clients can use the output to recreate the container.

use std::sync::Arc;

use cluster_standalone::{BRIDGE, Container, Health, Phase, RestartPolicy, StandaloneEngine, State};
use cluster_types::{MountKind, NetworkMode, PublishedPort};
use serde_json::{Map, Value, json};

use super::exec::Execs;
use super::{find_container, list, task};
use crate::engine::Engine;
use crate::network::endpoint;
use crate::wire::{ApiResult, Call, go, reply, spelling};

pub(super) async fn inspect(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, container) = find_container(engine, &call).await?;
    let line = command_line(&container);
    let mut shown = json!({
        "Id": container.id, "Name": format!("/{}", container.desired.name), "Created": go::time(container.created_ns),
        "Path": line.first(), "Args": line.get(1..), "Image": container.desired.image_id, "State": state(&container.state),
        "RestartCount": container.state.restarts, "Driver": "overlay2", "GraphDriver": { "Name": "overlay2", "Data": {} }, "Platform": "linux",
        "ResolvConfPath": "", "HostnamePath": "", "HostsPath": "", "LogPath": "", "MountLabel": "", "ProcessLabel": "", "AppArmorProfile": "",
        "ExecIDs": engine.state::<Execs>().running_in(&container.id), "Mounts": mounts(plain, &container),
        "Config": config(&container), "HostConfig": host_config(&container), "NetworkSettings": network_settings(plain, &container),
    });
    if call.flag("size") {
        shown = go::overlaid(shown, &list::sizes(plain, &container).await);
    }
    reply::json(&shown)
}

pub(super) fn command_line(container: &Container) -> Vec<&str> {
    let spec = &container.desired.spec.container;
    spec.command.iter().flatten().chain(&spec.args).map(String::as_str).collect()
}

fn state(state: &State) -> Value {
    let shown = json!({
        "Status": state.phase.as_str(), "Running": state.phase.is_up(), "Paused": state.phase == Phase::Paused,
        "Restarting": state.phase == Phase::Restarting, "OOMKilled": state.is_out_of_memory, "Dead": false, "Pid": state.pid,
        "ExitCode": if state.phase.has_process() { 0 } else { state.code }, "Error": state.error,
        "StartedAt": go::time(state.started_ns), "FinishedAt": go::time(state.ended_ns),
    });
    go::overlaid(shown, &json!({ "Health": state.health.as_ref().map(health) }))
}

fn health(health: &Health) -> Value {
    let probes = health.probes.iter();
    let log: Vec<Value> =
        probes.map(|probe| json!({ "Start": go::time(probe.began_ns), "End": go::time(probe.ended_ns), "ExitCode": probe.code, "Output": probe.output })).collect();
    json!({ "Status": health.as_str(), "FailingStreak": health.failures, "Log": log })
}

/// Returns the `Config` section. Values from the original create request take precedence. A task's
/// container has no such request, so its values come from its spec.
fn config(container: &Container) -> Value {
    let (spec, given) = (&container.desired.spec.container, &container.desired.given["Config"]);
    let words = |words: &[String]| if words.is_empty() { Value::Null } else { json!(words) };
    let own = json!({
        "Domainname": "", "User": spec.user.as_deref().unwrap_or_default(), "AttachStdin": false, "AttachStdout": false, "AttachStderr": false,
        "Tty": spec.tty, "OpenStdin": spec.interactive, "StdinOnce": false, "Env": spec.env, "Cmd": words(&spec.args),
        "Entrypoint": words(spec.command.as_deref().unwrap_or_default()), "Image": container.desired.image, "Volumes": null,
        "WorkingDir": spec.dir.as_deref().unwrap_or_default(), "OnBuild": null, "Labels": spec.labels,
    });
    let mut config = go::overlaid(go::overlaid(own, given), &task::config(container));
    config["Hostname"] = json!(spec.hostname.as_deref().unwrap_or_default());
    config
}

fn host_config(container: &Container) -> Value {
    let (desired, spec) = (&container.desired, &container.desired.spec.container);
    let usual = json!({
        "Binds": null, "PortBindings": {}, "AutoRemove": false, "VolumesFrom": null, "CapAdd": null, "CapDrop": null, "Dns": null, "DnsOptions": null,
        "DnsSearch": null, "ExtraHosts": null, "GroupAdd": null, "Links": null, "OomScoreAdj": 0, "PidMode": "", "UTSMode": "", "UsernsMode": "",
        "Privileged": spec.isolation.privileged, "PublishAllPorts": false, "ReadonlyRootfs": spec.read_only, "SecurityOpt": null, "CpuShares": 0,
        "Memory": desired.spec.limits.memory, "NanoCpus": 0, "CpuPeriod": 0, "CpuQuota": 0, "CpusetCpus": "", "Devices": null, "MemoryReservation": 0,
        "PidsLimit": null, "Ulimits": null,
    });
    let mut host = go::overlaid(usual, &spelling::canonical(&desired.given["HostConfig"]));
    host = go::overlaid(host, &task::host_config(container));
    for (key, usual) in [("ShmSize", json!(64 << 20)), ("IpcMode", json!("private")), ("Runtime", json!("runc"))] {
        if !go::is_set(&host[key]) {
            host[key] = usual;
        }
    }
    let (name, most) = match desired.restart {
        RestartPolicy::No => ("no", 0),
        RestartPolicy::OnFailure(most) => ("on-failure", most),
        RestartPolicy::UnlessStopped => ("unless-stopped", 0),
        RestartPolicy::Always => ("always", 0),
    };
    let log =
        json!({ "Type": spec.logging.driver.as_str(), "Config": host["LogConfig"]["Config"].as_object().cloned().unwrap_or_default() });
    let own = json!({
        "NetworkMode": network_mode(container), "RestartPolicy": { "Name": name, "MaximumRetryCount": most }, "LogConfig": log,
        "MemorySwap": desired.standalone.memory_and_swap,
    });
    go::overlaid(host, &own)
}

pub(super) fn network_mode(container: &Container) -> String {
    match (&container.desired.spec.network, container.desired.given["HostConfig"]["NetworkMode"].as_str()) {
        (NetworkMode::Service(other), _) => format!("container:{other}"),
        (NetworkMode::Host, _) => "host".to_owned(),
        (NetworkMode::None, _) => "none".to_owned(),
        (NetworkMode::Default, None | Some("" | "default")) => BRIDGE.to_owned(),
        (NetworkMode::Default, Some(given)) => given.to_owned(),
    }
}

pub(super) fn mounts(plain: &StandaloneEngine, container: &Container) -> Vec<Value> {
    let shown = container.desired.spec.container.mounts.iter().filter_map(|mount| {
        let what = match &mount.kind {
            MountKind::Bind { source } => json!({ "Type": "bind", "Source": source, "Propagation": mount.sharing.propagation.word() }),
            MountKind::Volume(volume) => {
                json!({ "Type": "volume", "Name": volume.name, "Source": plain.volume_path(&volume.name).to_str(), "Driver": "local", "Propagation": "" })
            }
            MountKind::Tmpfs { .. } if container.desired.given["HostConfig"]["Tmpfs"].get(&mount.target).is_some() => return None,
            MountKind::Tmpfs { .. } => json!({ "Type": "tmpfs", "Source": "", "Propagation": "" }),
        };
        let mut binds = container.desired.given["HostConfig"]["Binds"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let mode = binds.find_map(|bind| bind.split_once(&format!(":{}:", mount.target))).map_or("", |(_, mode)| mode);
        Some(go::overlaid(what, &json!({ "Destination": mount.target, "Mode": mode, "RW": !mount.read_only })))
    });
    shown.collect()
}

/// Returns each exposed or published port with its host bindings. The list is empty for a container
/// that is not running.
pub(super) fn ports(container: &Container) -> Vec<(String, Vec<&PublishedPort>)> {
    let key = |port: &PublishedPort| format!("{}/{}", port.target, port.protocol.as_str());
    let exposed = container.desired.given["Config"]["ExposedPorts"].as_object().into_iter().flat_map(Map::keys).cloned();
    let keys: std::collections::BTreeSet<String> = exposed.chain(container.state.ports.iter().map(key)).collect();
    let with = |inside: String| (container.state.ports.iter().filter(|port| key(port) == inside).collect(), inside);
    keys.into_iter().filter(|_| !container.state.addresses.is_empty()).map(with).map(|(open, inside)| (inside, open)).collect()
}

pub(super) fn host_address(port: &PublishedPort) -> String {
    port.address.unwrap_or(std::net::Ipv4Addr::UNSPECIFIED).to_string()
}

fn network_settings(plain: &StandaloneEngine, container: &Container) -> Value {
    let binding = |port: &&PublishedPort| json!({ "HostIp": host_address(port), "HostPort": port.published.to_string() });
    let open = |open: Vec<&PublishedPort>| if open.is_empty() { Value::Null } else { open.iter().map(binding).collect() };
    let ports: Map<String, Value> = ports(container).into_iter().map(|(inside, at)| (inside, open(at))).collect();
    let networks = endpoint::all(plain, container);
    // Old clients read the default bridge's address from the top level.
    let bridge = |key: &str, none: Value| networks.get(BRIDGE).map_or(none, |bridge| bridge[key].clone());
    json!({
        "Bridge": "", "SandboxID": "", "SandboxKey": "", "Ports": ports, "IPAddress": bridge("IPAddress", json!("")), "Gateway": bridge("Gateway", json!("")),
        "IPPrefixLen": bridge("IPPrefixLen", json!(0)), "MacAddress": bridge("MacAddress", json!("")), "GlobalIPv6Address": "", "Networks": networks,
    })
}
