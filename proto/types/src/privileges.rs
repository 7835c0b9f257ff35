//! Determines whether a service has access to the hosts that run it. Anyone who can change such a
//! service or run commands in it controls those hosts. If one of the hosts is a manager, they
//! control the whole cluster. Host access is therefore checked whenever the caller has fewer rights
//! than an operator.

use crate::{CgroupOptions, ContainerSpec, Isolation, MountKind, NetworkMode, ServiceSpec, TaskSpec, VolumeOptions};

/// The container label that sets how much access the container has through a mounted Docker socket:
/// `none`, `read` or `full`. Without the label, a task has `read` access and a standalone container
/// has `full` access.
pub const DOCKER_ACCESS_LABEL: &str = "cluster.docker-access";

/// The stack of the published dashboard, whose secret can hold an operator token.
pub const DASHBOARD_STACK: &str = "cluster-dashboard";
/// The prefix of the name of the token with which the dashboard creates the tokens of its users.
pub const ISSUING_TOKEN_PREFIX: &str = "cluster-dashboard-sso-";
/// The label of the dashboard's service that names that token. It is empty without single sign-on.
pub const ISSUING_TOKEN_LABEL: &str = "dashboard.issuing-token";

/// Docker's default capabilities, which give a process no access outside its container.
const DEFAULT_CAPABILITIES: [&str; 14] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

/// Describes each kind of host access that a spec grants. Returns an empty list if it grants none.
/// All fields are destructured, so that a new field does not compile until its host access has been
/// considered.
#[must_use]
pub fn service_host_access(spec: &ServiceSpec) -> Vec<String> {
    let TaskSpec {
        container,
        network,
        reservation: _,
        limits: _,
        restart: _,
        placement: _,
        networks: _,
        force_update: _,
        generic: _,
        on_node_lost: _,
    } = &spec.task;
    let network = (*network == NetworkMode::Host).then(|| "host networking".to_owned());
    network.into_iter().chain(container_host_access(container)).collect()
}

fn container_host_access(spec: &ContainerSpec) -> Vec<String> {
    let ContainerSpec {
        mounts,
        cap_add,
        isolation,
        logging,
        labels,
        compose,
        image: _,
        command: _,
        args: _,
        env: _,
        dir: _,
        user: _,
        groups: _,
        hostname: _,
        hosts: _,
        dns: _,
        init: _,
        read_only: _,
        no_new_privileges: _,
        cap_drop: _,
        ulimits: _,
        // Sysctls grant no host access, because validation accepts only sysctls that apply to the
        // container's own namespaces.
        sysctls: _,
        stop_signal: _,
        stop_grace: _,
        health: _,
        readiness: _,
        tty: _,
        interactive: _,
        values: _,
        dns_search: _,
        dns_options: _,
        domain: _,
    } = spec;
    let binds = mounts.iter().filter_map(|mount| match &mount.kind {
        MountKind::Bind { source } => Some(format!("the bind mount of {source}")),
        MountKind::Volume(volume) => volume_host_access(&volume.name, &volume.options),
        MountKind::Tmpfs { .. } => None,
    });
    let plain = |name: &String| name.to_ascii_uppercase().trim_start_matches("CAP_").to_owned();
    let capabilities = cap_add.iter().map(plain).filter(|name| !DEFAULT_CAPABILITIES.contains(&name.as_str()));
    // A forwarding log driver counts as host access. The host connects to whatever destination the
    // spec names, and other hosts trust connections from its address.
    let receiver = logging.driver.forwards().then(|| format!("the log driver {}, which connects from the host", logging.driver.as_str()));
    // The label counts as host access even if the Docker socket is not mounted. Otherwise a less
    // privileged user could set the label in advance. It would then take effect when an operator
    // mounts the socket and expects the default `read` access.
    let docker = labels.get(DOCKER_ACCESS_LABEL).filter(|access| !["none", "read"].contains(&access.as_str()));
    isolation_host_access(isolation)
        .into_iter()
        .chain(docker.map(|_| "full access to the Docker socket".to_owned()))
        .chain(binds)
        .chain(capabilities.map(|name| format!("the capability {name}")))
        .chain(receiver)
        .chain(compose.iter().filter(|options| options.oom_score < 0).map(|_| "a negative OOM score".to_owned()))
        // The other container may have host access, which its processes and shared memory expose.
        .chain(compose.iter().flat_map(|options| &options.joins).map(|joins| format!("the namespaces of service {}", joins.service)))
        .chain(compose.iter().filter_map(|options| cgroup_host_access(&options.cgroup)))
        .collect()
}

/// A parent cgroup takes a container out of the node's cgroup, and lets it use up the limits of any
/// other. The remaining settings only restrict the container, or set a weight as `cpu_shares` does.
fn cgroup_host_access(options: &CgroupOptions) -> Option<String> {
    let CgroupOptions { parent, cpu_period: _, swappiness: _, disables_oom_kill: _, io_weight: _, devices: _ } = options;
    (!parent.is_empty()).then(|| format!("the parent cgroup {parent}"))
}

fn isolation_host_access(isolation: &Isolation) -> Vec<String> {
    let Isolation { privileged, devices, device_rules, shares, without, confinement } = isolation;
    let privileged = privileged.then(|| "privileged mode".to_owned());
    let devices = devices.iter().map(|device| format!("the device {}", device.source));
    let rules = device_rules.iter().map(|rule| format!("the device rule {rule}"));
    let shares = shares.iter().map(|shared| shared.description().to_owned());
    let without = without.iter().map(|guard| guard.description().to_owned());
    // Any profile or label may allow more than the default.
    let confinement = confinement.texts().map(|option| format!("the security option {option}"));
    privileged.into_iter().chain(devices).chain(rules).chain(shares).chain(without).chain(confinement).collect()
}

/// Describes the host access that a volume grants, if any. A volume with a `device` option mounts
/// either a host path or a network share. A share also counts, because the host mounts it from a
/// network that containers may not be able to reach.
#[must_use]
pub fn volume_host_access(name: &str, options: &VolumeOptions) -> Option<String> {
    if let Some(plugin) = crate::volume::plugin(options) {
        return Some(format!("volume {name}, which the plugin {plugin} provides"));
    }
    let device = options.get("device").filter(|_| options.get("type").is_none_or(|kind| kind != "tmpfs"))?;
    Some(format!("volume {name}, which mounts {device}"))
}

#[cfg(test)]
mod tests {
    use crate::{ComposeOptions, HostNamespace, Mount, Protection, VolumeMount};

    use super::*;

    fn service(container: ContainerSpec, network: NetworkMode) -> ServiceSpec {
        ServiceSpec { task: TaskSpec { container, network, ..TaskSpec::default() }, ..ServiceSpec::default() }
    }

    #[test]
    fn options_that_grant_host_access_are_reported() {
        let mount = |kind| Mount { kind, target: "/x".into(), read_only: true, sharing: Default::default() };
        let mounts = |kind| ContainerSpec { mounts: vec![mount(kind)], ..ContainerSpec::default() };
        let volume = |kind: &str| {
            let options = [("type", kind), ("device", "/etc")].map(|(key, value)| (key.to_owned(), value.to_owned()));
            let options = if kind.is_empty() { VolumeOptions::new() } else { options.into() };
            MountKind::Volume(VolumeMount { name: "data".into(), options, ..VolumeMount::default() })
        };
        let adds = |name: &str| ContainerSpec { cap_add: vec![name.to_owned()], ..ContainerSpec::default() };
        let docker =
            |access: &str| ContainerSpec { labels: [(DOCKER_ACCESS_LABEL.into(), access.into())].into(), ..ContainerSpec::default() };
        let open = |change: fn(&mut Isolation)| {
            let mut spec = ContainerSpec::default();
            change(&mut spec.isolation);
            spec
        };
        let below = |parent: &str| {
            let cgroup = CgroupOptions { parent: parent.into(), io_weight: 1000, disables_oom_kill: true, ..CgroupOptions::default() };
            ContainerSpec { compose: Some(Box::new(ComposeOptions { cgroup, ..ComposeOptions::default() })), ..ContainerSpec::default() }
        };
        for (spec, reaches) in [
            (service(below(""), NetworkMode::Default), None),
            (service(below("/batch"), NetworkMode::Default), Some("the parent cgroup /batch")),
            (service(ContainerSpec::default(), NetworkMode::Default), None),
            (service(mounts(MountKind::Tmpfs { size: None, mode: None }), NetworkMode::None), None),
            (service(mounts(MountKind::Bind { source: "/etc".into() }), NetworkMode::Default), Some("the bind mount of /etc")),
            (service(mounts(volume("")), NetworkMode::Default), None),
            (service(mounts(volume("tmpfs")), NetworkMode::Default), None),
            (service(mounts(volume("none")), NetworkMode::Default), Some("volume data, which mounts /etc")),
            (service(mounts(volume("nfs")), NetworkMode::Default), Some("volume data, which mounts /etc")),
            (service(ContainerSpec::default(), NetworkMode::Host), Some("host networking")),
            (service(adds("NET_BIND_SERVICE"), NetworkMode::Default), None),
            (service(adds("cap_sys_admin"), NetworkMode::Default), Some("the capability SYS_ADMIN")),
            (service(docker("read"), NetworkMode::Default), None),
            (service(docker("full"), NetworkMode::Default), Some("full access to the Docker socket")),
            (service(adds("ALL"), NetworkMode::Default), Some("the capability ALL")),
            (service(open(|open| open.privileged = true), NetworkMode::Default), Some("privileged mode")),
            (service(open(|open| open.shares = [HostNamespace::Pid].into()), NetworkMode::None), Some("the processes of its host")),
            (service(open(|open| open.confinement.set_profile("a")), NetworkMode::None), Some("the security option apparmor=a")),
            (service(open(|open| open.without = [Protection::Seccomp].into()), NetworkMode::None), Some("any system call")),
            (service(open(|open| open.device_rules = vec!["c 1:1 r".into()]), NetworkMode::None), Some("the device rule c 1:1 r")),
        ] {
            assert_eq!(super::service_host_access(&spec).first().map(String::as_str), reaches);
        }
    }
}
