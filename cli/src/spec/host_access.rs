//! The `docker run` flags that give a container access to its host. The managers decide who may use
//! them.

use clap::Args;
use cluster_client::Failure;
use cluster_types::DOCKER_ACCESS_LABEL;
use cluster_types::host_access::is_device_access;
use cluster_types::{ContainerSpec, DeviceMount, HostNamespace, SecurityOption};

use super::edit::add;
use super::removals::remove_items;
use super::resources::set;

/// The single-valued host access flags, shared by `create` and `update`.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Host access")]
pub(crate) struct HostAccessFlags {
    /// Give the container all privileges and access to all host devices
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    privileged: Option<bool>,
    /// PID namespace to use: host or private
    #[arg(long, value_name = "MODE", value_parser = parse_namespace_mode)]
    pid: Option<bool>,
    /// IPC namespace to use: host or private
    #[arg(long, value_name = "MODE", value_parser = parse_namespace_mode)]
    ipc: Option<bool>,
    /// UTS (hostname) namespace to use: host or private
    #[arg(long, value_name = "MODE", value_parser = parse_namespace_mode)]
    uts: Option<bool>,
    /// Cgroup namespace to use: host or private
    #[arg(long, value_name = "MODE", value_parser = parse_namespace_mode)]
    cgroupns: Option<bool>,
    /// Set a security option: seccomp=unconfined, seccomp=builtin, systempaths=unconfined,
    /// no-new-privileges, apparmor=PROFILE or label=OPTION
    #[arg(long, value_name = "OPTION", value_parser = security)]
    security_opt: Vec<SecurityOption>,
    /// Access granted through a mounted /var/run/docker.sock: none, read (default), or full
    /// (equivalent to root on every host)
    #[arg(long, value_name = "ACCESS", value_parser = ["none", "read", "full"], hide_possible_values = true)]
    docker_access: Option<String>,
}

impl HostAccessFlags {
    /// Applies the flags that were given.
    pub(crate) fn apply(&self, container: &mut ContainerSpec) {
        container.labels.extend(self.docker_access.clone().map(|access| (DOCKER_ACCESS_LABEL.to_owned(), access)));
        let isolation = &mut container.isolation;
        set(&mut isolation.privileged, self.privileged);
        for (shared, given) in [
            (HostNamespace::Pid, self.pid),
            (HostNamespace::Ipc, self.ipc),
            (HostNamespace::Uts, self.uts),
            (HostNamespace::Cgroup, self.cgroupns),
        ] {
            if let Some(is_hosts) = given {
                isolation.shares.retain(|other| *other != shared);
                isolation.shares.extend(is_hosts.then_some(shared));
            }
        }
        self.security_opt.iter().for_each(|option| option.apply(container));
    }
}

/// The devices of a new service.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Host access")]
pub(crate) struct DeviceFlags {
    /// Add a host device or a directory of devices, such as /dev/snd or SOURCE:TARGET:rwm
    #[arg(long, value_name = "DEVICE", value_parser = device)]
    device: Vec<DeviceMount>,
    /// Add a device cgroup rule, such as "c 189:* rmw"
    #[arg(long, value_name = "RULE")]
    device_cgroup_rule: Vec<String>,
}

impl DeviceFlags {
    /// Sets the container's devices and device rules.
    pub(crate) fn apply(self, container: &mut ContainerSpec) {
        container.isolation.devices = self.device;
        container.isolation.device_rules = self.device_cgroup_rule;
    }
}

/// Changes to a service's devices.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Host access")]
pub(crate) struct DeviceUpdateFlags {
    /// Add a host device
    #[arg(long, value_name = "DEVICE", value_parser = device)]
    device_add: Vec<DeviceMount>,
    /// Remove a device
    #[arg(long, value_name = "DEVICE")]
    device_rm: Vec<String>,
    /// Add a device cgroup rule
    #[arg(long, value_name = "RULE")]
    device_cgroup_rule_add: Vec<String>,
    /// Remove a device cgroup rule
    #[arg(long, value_name = "RULE")]
    device_cgroup_rule_rm: Vec<String>,
}

impl DeviceUpdateFlags {
    /// Applies the removals, then the additions.
    pub(crate) fn apply(&self, container: &mut ContainerSpec) -> Result<(), Failure> {
        let (devices, rules) = (&mut container.isolation.devices, &mut container.isolation.device_rules);
        let means = |gone: &String, device: &DeviceMount| [&device.source, &device.target].contains(&gone);
        remove_items(devices, "device-rm", &self.device_rm, means, |device| device.source.clone())?;
        devices.retain(|old| self.device_add.iter().all(|new| (&new.source, &new.target) != (&old.source, &old.target)));
        devices.extend(self.device_add.iter().cloned());
        remove_items(rules, "device-cgroup-rule-rm", &self.device_cgroup_rule_rm, |gone, rule| gone == rule, String::clone)?;
        add(rules, &self.device_cgroup_rule_add);
        Ok(())
    }
}

fn parse_namespace_mode(text: &str) -> Result<bool, String> {
    match text {
        "host" => Ok(true),
        "" | "private" | "shareable" => Ok(false),
        other => Err(format!(
            "invalid namespace mode `{other}`: use host or private (sharing another container's namespace is not supported yet)"
        )),
    }
}

fn security(text: &str) -> Result<SecurityOption, String> {
    let known = "no-new-privileges, seccomp=unconfined, systempaths=unconfined, apparmor=PROFILE, label=disable or label=type:TYPE";
    SecurityOption::parse(text).ok_or_else(|| format!("`{text}` is not supported: use {known}"))
}

/// Parses `SOURCE[:TARGET][:ACCESS]`, or a CDI name such as `vendor.com/gpu=0`.
fn device(text: &str) -> Result<DeviceMount, String> {
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, access) = match *parts.as_slice() {
        [name] if !name.starts_with('/') => (name, "", ""),
        [source] => (source, source, "rwm"),
        [source, access] if is_device_access(access) => (source, source, access),
        [source, target] => (source, target, "rwm"),
        [source, target, access] => (source, target, access),
        _ => return Err(format!("invalid device `{text}`: use SOURCE:TARGET:rwm")),
    };
    Ok(DeviceMount { source: source.to_owned(), target: target.to_owned(), access: access.to_owned() })
}
