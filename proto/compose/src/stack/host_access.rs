//! Converts a service's host access settings: privileges, devices, namespaces and security options.

use cluster_types::{DeviceMount, HostNamespace, Isolation, Protection, SecurityOption};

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

    fn shares(&mut self, path: &str, shared: HostNamespace, whose: &str) -> bool {
        if !["", "private", "shareable", "host"].contains(&whose) {
            let what = match shared {
                HostNamespace::Pid => "PID",
                HostNamespace::Ipc => "IPC",
                HostNamespace::Uts => "UTS",
                HostNamespace::Cgroup => "cgroup",
            };
            self.error(
                path,
                format!("{whose}: sharing another container's {what} namespace is not supported yet"),
                "tasks may run on different hosts; set the value to `host`, or remove the setting",
            );
        }
        whose == "host"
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
    DeviceMount { source: device.source.clone(), target: device.target.clone(), access: device.permissions.clone() }
}
