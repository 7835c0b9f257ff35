//! Converts a service's host access settings: privileges, devices, namespaces and security options.

use cluster_types::{DeviceMount, Guard, Isolation, SecurityOption, Shared};

use super::Maker;
use crate::model::{Device, Service};

impl Maker<'_> {
    pub(super) fn isolation(&mut self, path: &str, service: &Service) -> Isolation {
        for (place, option) in service.security_opt.iter().enumerate() {
            self.security(&format!("{path}.security_opt[{place}]"), option);
        }
        let keys = [
            ("pid", Shared::Pid, service.pid.as_deref().unwrap_or_default()),
            ("ipc", Shared::Ipc, service.ipc.as_str()),
            ("uts", Shared::Uts, service.uts.as_str()),
            ("cgroup", Shared::Cgroup, service.cgroup.as_str()),
        ];
        let shares = keys.into_iter().filter(|(key, shared, whose)| self.shares(&format!("{path}.{key}"), *shared, whose));
        Isolation {
            shares: shares.map(|(_, shared, _)| shared).collect(),
            privileged: service.privileged,
            devices: service.devices.iter().map(device).collect(),
            device_rules: service.device_cgroup_rules.clone(),
            without: without(service).collect(),
        }
    }

    fn shares(&mut self, path: &str, shared: Shared, whose: &str) -> bool {
        if !["", "private", "shareable", "host"].contains(&whose) {
            let what = match shared {
                Shared::Pid => "PID",
                Shared::Ipc => "IPC",
                Shared::Uts => "UTS",
                Shared::Cgroup => "cgroup",
            };
            self.problem(
                path,
                format!("{whose}: sharing another container's {what} namespace is not supported yet"),
                "tasks may run on different hosts; use host, or remove the setting",
            );
        }
        whose == "host"
    }

    fn security(&mut self, path: &str, option: &str) {
        match SecurityOption::parse(option) {
            Some(SecurityOption::Missing) => self.note(path, format!("{option} is ignored: containers keep their default protections")),
            Some(_) => {}
            None => self.problem(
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

fn without(service: &Service) -> impl Iterator<Item = Guard> + '_ {
    options(service).filter_map(|option| match option {
        SecurityOption::Guard(guard, false) => Some(guard),
        _ => None,
    })
}

fn device(device: &Device) -> DeviceMount {
    if !device.source.starts_with('/') {
        return DeviceMount { source: device.source.clone(), target: String::new(), access: String::new() };
    }
    DeviceMount { source: device.source.clone(), target: device.target.clone(), access: device.permissions.clone() }
}
