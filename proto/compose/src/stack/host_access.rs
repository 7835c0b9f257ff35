//! Converts a service's host access settings: privileges, devices, namespaces and security options.

use cluster_types::{DeviceMount, HostNamespace, Isolation, JoinedNamespaces, Protection, SecurityOption};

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
            without: disabled_protections(service).collect(),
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
        match SecurityOption::parse(option) {
            Some(SecurityOption::Unsupported) => self.note(path, format!("{option} is ignored: containers keep their default protections")),
            Some(_) => {}
            None => self.error(
                path,
                format!("{option} is not supported"),
                "use seccomp=unconfined, or remove the option to use Docker's default profile",
            ),
        }
    }
}

/// Returns the recognized security options.
pub(super) fn options(service: &Service) -> impl Iterator<Item = SecurityOption> + '_ {
    service.security_opt.iter().filter_map(|option| SecurityOption::parse(option))
}

fn disabled_protections(service: &Service) -> impl Iterator<Item = Protection> + '_ {
    options(service).filter_map(|option| match option {
        SecurityOption::Protection(guard, false) => Some(guard),
        _ => None,
    })
}

fn device(device: &Device) -> DeviceMount {
    if !device.source.starts_with('/') {
        return DeviceMount { source: device.source.clone(), target: String::new(), access: String::new() };
    }
    let or = |value: &str, default: &str| if value.is_empty() { default } else { value }.to_owned();
    DeviceMount { source: device.source.clone(), target: or(&device.target, &device.source), access: or(&device.permissions, "rwm") }
}
