//! Converts a service's host access settings: privileges, devices, namespaces and security options.

use cluster_types::{ContainerSpec, DeviceMount, HostNamespace, Isolation, JoinedNamespaces, SecurityOption};

use super::Converter;
use crate::model::{Device, Service};

impl Converter<'_> {
    pub(super) fn isolation(&mut self, path: &str, service: &Service) -> Isolation {
        for (place, option) in service.security_opt.iter().enumerate() {
            self.security(&format!("{path}.security_opt[{place}]"), option);
        }
        let keys = [
            ("pid", HostNamespace::Pid, service.pid.as_deref().unwrap_or_default()),
            ("ipc", HostNamespace::Ipc, service.ipc.as_str()),
            ("uts", HostNamespace::Uts, service.uts.as_str()),
            ("cgroup", HostNamespace::Cgroup, service.cgroup.as_str()),
        ];
        let shares = keys.into_iter().filter(|(key, shared, whose)| self.shares(&format!("{path}.{key}"), *shared, whose));
        Isolation {
            shares: shares.map(|(_, shared, _)| shared).collect(),
            privileged: service.privileged,
            devices: service.devices.iter().map(device).collect(),
            device_rules: service.device_cgroup_rules.clone(),
            ..with_security_options(service).isolation
        }
    }

    /// Returns whether a namespace is the host's, and reports a value that is not supported.
    fn shares(&mut self, path: &str, shared: HostNamespace, whose: &str) -> bool {
        let can_join = matches!(shared, HostNamespace::Pid | HostNamespace::Ipc) && self.namespace_owner(whose).is_some();
        if !can_join && !["", "private", "shareable", "host"].contains(&whose) {
            let help = "use `host`, or with pid and ipc, `service:NAME` for a service of this project";
            self.error(path, format!("the namespace {whose} cannot be shared"), help);
        }
        whose == "host"
    }

    /// Converts `pid` and `ipc` if they name another service.
    pub(super) fn joined_namespaces(&mut self, path: &str, service: &Service) -> Option<JoinedNamespaces> {
        let [pid, ipc] = [service.pid.as_deref().unwrap_or_default(), &service.ipc].map(|whose| self.namespace_owner(whose));
        let owner = pid.as_ref().or(ipc.as_ref())?;
        if ipc.as_ref().is_some_and(|other| other != owner) {
            self.error(&format!("{path}.ipc"), "pid and ipc name different services, which may run on different nodes", "use the same one");
        }
        Some(JoinedNamespaces { service: self.name(owner), pid: pid.is_some(), ipc: ipc.is_some() })
    }

    /// Returns the key of the service that a value such as `service:db` refers to.
    fn namespace_owner(&self, whose: &str) -> Option<String> {
        match whose.split_once(':')? {
            ("service", key) => Some(key.to_owned()),
            ("container", name) => self.service_of_container(name),
            _ => None,
        }
    }

    fn security(&mut self, path: &str, option: &str) {
        if SecurityOption::parse(option).is_none() {
            let help = match option.starts_with("label") {
                true => "use label=disable, or set the user, role, type, filetype or level, as in label=type:TYPE",
                false => "use seccomp=unconfined, or remove the option to use Docker's default profile",
            };
            self.error(path, format!("{option} is not supported"), help);
        }
    }
}

/// Returns a container that has only the service's security options.
pub(super) fn with_security_options(service: &Service) -> ContainerSpec {
    let mut container = ContainerSpec::default();
    service.security_opt.iter().filter_map(|option| SecurityOption::parse(option)).for_each(|option| option.apply(&mut container));
    container
}

fn device(device: &Device) -> DeviceMount {
    if !device.source.starts_with('/') {
        return DeviceMount { source: device.source.clone(), target: String::new(), access: String::new() };
    }
    let or = |value: &str, default: &str| if value.is_empty() { default } else { value }.to_owned();
    DeviceMount { source: device.source.clone(), target: or(&device.target, &device.source), access: or(&device.permissions, "rwm") }
}
