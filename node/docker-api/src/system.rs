//! The system endpoints: ping, version, info and plugins.

use std::sync::Arc;

use cluster_standalone::{Phase, now_ns};
use cluster_types::LogDriver;
use http::HeaderValue;
use serde_json::{Value, json};

use crate::engine::Engine;
use crate::handler::{Endpoint, endpoints};
use crate::host::{ARCHITECTURE, HostResources, read_value};
use crate::wire::{ApiError, ApiResult, Call, Version, go, reply};
use crate::{disk_usage, events, swarm};

pub(crate) const ENDPOINTS: &[Endpoint] = endpoints! {
    HEAD "/_ping" Read => ping,
    GET "/_ping" Read => ping,
    GET "/version" Read => version,
    GET "/info" Read => info,
    GET "/events" Read => events::events,
    GET "/system/df" Read => disk_usage::disk_usage,
    GET "/plugins" Read => plugins,
    GET "/plugins/{name}/json" Read => plugin,
    POST "/plugins/{name}" Full => refuse_plugin,
    GET "/plugins/privileges" Full => refuse_plugin,
};

/// The Docker Engine version to report. Some clients check it instead of the API version.
const ENGINE_VERSION: &str = "28.2.2";

fn kernel() -> String {
    read_value("/proc/sys/kernel/osrelease", "")
}

async fn ping(engine: &Arc<Engine>, _: Call) -> ApiResult {
    let mut reply = reply::full_body("text/plain; charset=utf-8", "OK".into());
    for (name, value) in
        [("swarm", swarm::state(engine).await), ("builder-version", "1"), ("cache-control", "no-cache, no-store, must-revalidate")]
    {
        reply.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    Ok(reply)
}

async fn version(_: &Arc<Engine>, _: Call) -> ApiResult {
    let details = json!({
        "ApiVersion": Version::CURRENT.to_string(), "MinAPIVersion": Version::OLDEST.to_string(), "Os": "linux", "Arch": ARCHITECTURE,
        "KernelVersion": kernel(), "GitCommit": "", "GoVersion": "", "BuildTime": "",
    });
    let ours = concat!("cluster ", env!("CARGO_PKG_VERSION"));
    let parts = json!([{ "Name": "Engine", "Version": ENGINE_VERSION, "Details": go::overlaid(details.clone(), &json!({ "Experimental": "false" })) }]);
    reply::json(&go::overlaid(details, &json!({ "Version": ENGINE_VERSION, "Platform": { "Name": ours }, "Components": parts })))
}

async fn info(engine: &Arc<Engine>, _: Call) -> ApiResult {
    let plain = engine.standalone().ok();
    let containers = futures::future::OptionFuture::from(plain.map(|plain| plain.list())).await.unwrap_or_default();
    let count = |is_so: fn(Phase) -> bool| containers.iter().filter(|container| is_so(container.state.phase)).count();
    let swarm = swarm::info(engine).await;
    let now = json!({
        "Containers": containers.len(), "ContainersRunning": count(|phase| phase.is_up() && phase != Phase::Paused),
        "ContainersPaused": count(|phase| phase == Phase::Paused), "ContainersStopped": count(|phase| !phase.is_up()),
        "Images": plain.map_or(0, |plain| plain.image_count()), "Warnings": swarm["Warnings"], "Swarm": swarm, "SystemTime": go::time(now_ns()),
        "DockerRootDir": plain.and_then(|plain| plain.runtime().volumes_dir().parent()?.to_str()).unwrap_or_default(),
    });
    reply::json(&go::overlaid(go::overlaid(now, &host()), &capabilities()))
}

fn host() -> Value {
    let (machine, is_unified) = (HostResources::read(), cluster_runtime::embedded::has_cgroup_v2());
    json!({
        "ID": read_value("/etc/machine-id", ""), "Name": read_value("/proc/sys/kernel/hostname", ""), "KernelVersion": kernel(), "OSType": "linux",
        "OperatingSystem": read_value("/etc/os-release", "PRETTY_NAME="), "Architecture": std::env::consts::ARCH, "NCPU": machine.cpus,
        "MemTotal": machine.memory, "CgroupVersion": if is_unified { "2" } else { "1" },
    })
}

fn capabilities() -> Value {
    let (has_apparmor, has_selinux) = cluster_runtime::confinement::active_modules();
    let security_options = [(has_apparmor, "apparmor"), (true, "seccomp,profile=builtin"), (has_selinux, "selinux"), (true, "cgroupns")];
    let security_options = Vec::from_iter(security_options.iter().filter(|(is_on, _)| *is_on).map(|(_, name)| format!("name={name}")));
    let plugins =
        json!({ "Volume": ["local"], "Network": ["bridge", "host", "null", "overlay"], "Log": LogDriver::ALL.map(LogDriver::as_str) });
    json!({
        "ServerVersion": ENGINE_VERSION, "Driver": "overlay2", "DriverStatus": [], "LoggingDriver": "json-file", "Plugins": plugins, "CgroupDriver": "cgroupfs",
        "MemoryLimit": true, "SwapLimit": true, "CpuCfsPeriod": true, "CpuCfsQuota": true, "CPUShares": true, "CPUSet": true, "PidsLimit": true,
        "IPv4Forwarding": true, "OomKillDisable": !cluster_runtime::embedded::has_cgroup_v2(), "Debug": false, "Labels": [], "ExperimentalBuild": false, "Runtimes": { "runc": {} },
        "DefaultRuntime": "runc", "LiveRestoreEnabled": true, "SecurityOptions": security_options,
        "IndexServerAddress": format!("https://index.{}/v1/", cluster_types::DEFAULT_REGISTRY),
        "RegistryConfig": { "InsecureRegistryCIDRs": ["127.0.0.0/8"], "IndexConfigs": {}, "Mirrors": [] },
    })
}

async fn plugins(_: &Arc<Engine>, _: Call) -> ApiResult {
    reply::json(&json!([]))
}

async fn plugin(_: &Arc<Engine>, call: Call) -> ApiResult {
    Err(ApiError::not_found(format!("plugin {:?} not found", call.object)))
}

async fn refuse_plugin(_: &Arc<Engine>, _: Call) -> ApiResult {
    Err(ApiError::not_implemented(
        "plugins are not supported: NFS and CIFS volumes and the syslog, journald, gelf and fluentd log drivers are built in",
    ))
}
