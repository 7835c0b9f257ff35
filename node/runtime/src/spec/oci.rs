//! Exports a spec as an OCI `config.json` for other runtimes. Only benchmarks and comparison tests
//! use it.

use std::collections::BTreeMap;

use cluster_types::HostNamespace;
use serde_json::{Value, json};

use super::mounts::FLAGS;
use super::{Mount, MountSource, NetworkNamespace, Process, Spec, cpu_period, cpu_quota, devices, max_processes, memory_and_swap};
use crate::devices::Device;
use crate::record::Record;
use crate::seccomp;

/// Returns the configuration of a bundle whose root is its `rootfs` directory.
pub(crate) fn config(record: &Record, spec: &Spec) -> Value {
    let mounts = std::iter::once(&spec.dev).chain(&spec.system).chain(&spec.mounts);
    let mut config = json!({
        "ociVersion": "1.0.2",
        "root": { "path": "rootfs", "readonly": spec.is_read_only },
        "hostname": spec.hostname.clone().unwrap_or_default(),
        "process": process(&spec.process),
        "mounts": mounts.map(mount).collect::<Value>(),
        "linux": {
            "namespaces": namespaces(record),
            "cgroupsPath": record.cgroup,
            "resources": resources(record),
            "devices": record.edits.devices.iter().map(node).collect::<Value>(),
            "sysctl": spec.default_sysctls.iter().chain(&spec.sysctls).collect::<BTreeMap<_, _>>(),
            "maskedPaths": spec.masked,
            "readonlyPaths": spec.read_only,
            "rootfsPropagation": "private",
        },
    });
    if spec.process.is_filtered {
        config["linux"]["seccomp"] = seccomp::oci_section(&spec.process.capabilities);
    }
    config
}

fn process(process: &Process) -> Value {
    let names: Vec<String> = process.capabilities.iter().map(|name| format!("CAP_{name}")).collect();
    let held = if process.uid == 0 { names.as_slice() } else { &[] };
    let limits = process.limits.iter();
    let limits =
        limits.map(|limit| json!({ "type": format!("RLIMIT_{}", limit.name.to_uppercase()), "soft": limit.soft, "hard": limit.hard }));
    json!({
        "args": process.args,
        "env": process.env,
        "cwd": process.dir,
        "user": { "uid": process.uid, "gid": process.gid, "additionalGids": process.groups },
        "capabilities": { "bounding": names, "effective": held, "permitted": held, "inheritable": [], "ambient": [] },
        "noNewPrivileges": process.no_new_privileges,
        "rlimits": limits.collect::<Value>(),
        "oomScoreAdj": process.oom_score,
    })
}

fn mount(mount: &Mount) -> Value {
    let (kind, source, mut options) = match &mount.source {
        MountSource::New(kind, options) => (*kind, json!(kind), options.iter().map(String::as_str).collect()),
        MountSource::Path(path) | MountSource::Link(path) => ("bind", json!(path), vec!["bind", "private"]),
        MountSource::Parent(parent) => ("bind", json!(format!("/proc/{}/root{}", parent.pid, mount.target)), vec!["bind", "private"]),
        MountSource::Slave(path) => ("bind", json!(path), vec!["rbind", "rslave"]),
        MountSource::Shared(path) => ("bind", json!(path), vec!["rbind", "rshared"]),
        MountSource::Tree(path) => ("bind", json!(path), vec!["rbind", "rprivate"]),
    };
    options.extend(FLAGS.iter().filter(|(_, flag)| mount.flags.contains(*flag)).map(|(word, _)| *word));
    json!({ "destination": mount.target, "type": kind, "source": source, "options": options })
}

fn node(device: &Device) -> Value {
    json!({
        "path": device.path, "type": devices::kind(device), "major": device.major, "minor": device.minor,
        "fileMode": device.mode, "uid": device.uid, "gid": device.gid,
    })
}

fn namespaces(record: &Record) -> Value {
    let isolation = &record.config.spec.container.isolation;
    let kinds = [("pid", HostNamespace::Pid), ("ipc", HostNamespace::Ipc), ("uts", HostNamespace::Uts), ("cgroup", HostNamespace::Cgroup)];
    let own = kinds.into_iter().filter(|(_, shared)| !isolation.shares_namespace(*shared)).map(|(kind, _)| kind);
    let network = match super::network(record) {
        NetworkNamespace::Host => None,
        NetworkNamespace::Existing(path) => Some(json!({ "type": "network", "path": path })),
        NetworkNamespace::Empty => Some(json!({ "type": "network" })),
    };
    std::iter::once("mount").chain(own).map(|kind| json!({ "type": kind })).chain(network).collect()
}

fn resources(record: &Record) -> Value {
    let (limits, more) = (&record.config.spec.limits, record.config.tuning());
    let mut resources = json!({ "devices": devices::rules(record) });
    if limits.memory > 0 {
        resources["memory"] = json!({ "limit": limits.memory, "swap": memory_and_swap(limits, &more) });
    }
    if let Some(quota) = cpu_quota(limits, &more) {
        resources["cpu"] = json!({ "period": cpu_period(&more), "quota": quota });
    }
    if let Some(most) = max_processes(limits) {
        resources["pids"] = json!({ "limit": most });
    }
    resources
}
