//! Flags of `docker run` that open a container to its host. Who may give them is the managers' to say.

use clap::Args;
use cluster_client::Failure;
use cluster_types::DOCKER_ACCESS_LABEL;
use cluster_types::isolation::is_access;
use cluster_types::{ContainerSpec, DeviceMount, SecurityOption, Shared};

use super::bounds::set;
use super::edit::add;
use super::gone::take;

/// Those with one value. The same for `create` and `update`.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Access to the host")]
pub(crate) struct Opening {
    /// Gives the container all devices and privileges of its host
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    privileged: Option<bool>,
    /// Whose processes the container sees: host, or private (its own)
    #[arg(long, value_name = "WHOSE", value_parser = is_hosts)]
    pid: Option<bool>,
    /// Whose shared memory it uses: host, or private
    #[arg(long, value_name = "WHOSE", value_parser = is_hosts)]
    ipc: Option<bool>,
    /// Whose host name it has: host, or private
    #[arg(long, value_name = "WHOSE", value_parser = is_hosts)]
    uts: Option<bool>,
    /// Whose control groups it sees: host, or private
    #[arg(long, value_name = "WHOSE", value_parser = is_hosts)]
    cgroupns: Option<bool>,
    /// Docker's security options: seccomp=unconfined (or builtin), systempaths=unconfined, no-new-privileges
    #[arg(long, value_name = "OPTION", value_parser = security)]
    security_opt: Vec<SecurityOption>,
    /// What it may do where it mounts /var/run/docker.sock: none, read (when absent), or full: as much as root on every host
    #[arg(long, value_name = "ACCESS", value_parser = ["none", "read", "full"], hide_possible_values = true)]
    docker_access: Option<String>,
}

impl Opening {
    /// Sets what was given.
    pub(crate) fn apply(&self, container: &mut ContainerSpec) {
        container.labels.extend(self.docker_access.clone().map(|access| (DOCKER_ACCESS_LABEL.to_owned(), access)));
        let isolation = &mut container.isolation;
        set(&mut isolation.privileged, self.privileged);
        for (shared, given) in [(Shared::Pid, self.pid), (Shared::Ipc, self.ipc), (Shared::Uts, self.uts), (Shared::Cgroup, self.cgroupns)]
        {
            if let Some(is_hosts) = given {
                isolation.shares.retain(|other| *other != shared);
                isolation.shares.extend(is_hosts.then_some(shared));
            }
        }
        for option in &self.security_opt {
            match *option {
                SecurityOption::NoNewPrivileges(kept) => container.no_new_privileges = kept,
                SecurityOption::Guard(guard, is_there) => {
                    isolation.without.retain(|other| *other != guard);
                    isolation.without.extend((!is_there).then_some(guard));
                }
                SecurityOption::Usual | SecurityOption::Missing => {}
            }
        }
    }
}

/// The devices of a new service.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Access to the host")]
pub(crate) struct Devices {
    /// Device of the host, or a folder with some: /dev/snd, or SOURCE:TARGET:rwm
    #[arg(long, value_name = "DEVICE", value_parser = device)]
    device: Vec<DeviceMount>,
    /// Further devices that it may use, such as "c 189:* rmw"
    #[arg(long, value_name = "RULE")]
    device_cgroup_rule: Vec<String>,
}

impl Devices {
    /// Gives them to a container.
    pub(crate) fn apply(self, container: &mut ContainerSpec) {
        container.isolation.devices = self.device;
        container.isolation.device_rules = self.device_cgroup_rule;
    }
}

/// Changes of a service's devices.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Access to the host")]
pub(crate) struct OtherDevices {
    /// Add a device of the host
    #[arg(long, value_name = "DEVICE", value_parser = device)]
    device_add: Vec<DeviceMount>,
    /// Take a device away
    #[arg(long, value_name = "DEVICE")]
    device_rm: Vec<String>,
    /// Add a rule for further devices
    #[arg(long, value_name = "RULE")]
    device_cgroup_rule_add: Vec<String>,
    /// Take such a rule away
    #[arg(long, value_name = "RULE")]
    device_cgroup_rule_rm: Vec<String>,
}

impl OtherDevices {
    /// Changes them.
    pub(crate) fn apply(&self, container: &mut ContainerSpec) -> Result<(), Failure> {
        let (devices, rules) = (&mut container.isolation.devices, &mut container.isolation.device_rules);
        let means = |gone: &String, device: &DeviceMount| [&device.source, &device.target].contains(&gone);
        take(devices, "device-rm", &self.device_rm, means, |device| device.source.clone())?;
        devices.retain(|old| self.device_add.iter().all(|new| (&new.source, &new.target) != (&old.source, &old.target)));
        devices.extend(self.device_add.iter().cloned());
        take(rules, "device-cgroup-rule-rm", &self.device_cgroup_rule_rm, |gone, rule| gone == rule, String::clone)?;
        add(rules, &self.device_cgroup_rule_add);
        Ok(())
    }
}

fn is_hosts(text: &str) -> Result<bool, String> {
    match text {
        "host" => Ok(true),
        "" | "private" | "shareable" => Ok(false),
        other => Err(format!("`{other}` is neither host nor private: what is another container's cannot be shared yet")),
    }
}

fn security(text: &str) -> Result<SecurityOption, String> {
    match SecurityOption::parse(text) {
        Some(SecurityOption::Missing) => Err(format!("`{text}`: containers have neither AppArmor nor SELinux here; leave it out")),
        Some(option) => Ok(option),
        None => Err(format!("`{text}` is not supported: use seccomp=unconfined, systempaths=unconfined or no-new-privileges")),
    }
}

/// `SOURCE[:TARGET][:ACCESS]`, or a CDI name such as `vendor.com/gpu=0`.
fn device(text: &str) -> Result<DeviceMount, String> {
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, access) = match *parts.as_slice() {
        [name] if !name.starts_with('/') => (name, "", ""),
        [source] => (source, source, "rwm"),
        [source, access] if is_access(access) => (source, source, access),
        [source, target] => (source, target, "rwm"),
        [source, target, access] => (source, target, access),
        _ => return Err(format!("`{text}` is not a device: write SOURCE:TARGET:rwm")),
    };
    Ok(DeviceMount { source: source.to_owned(), target: target.to_owned(), access: access.to_owned() })
}
