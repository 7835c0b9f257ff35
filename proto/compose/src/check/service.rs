//! Consistency checks of one service.

use std::collections::BTreeMap;

use super::Checker;
use crate::model::{Deploy, Service};
use crate::suggest;

impl Checker<'_> {
    pub(super) fn service(&mut self, name: &str, service: &Service) {
        let path = format!("services.{name}");
        if service.image.is_empty() && service.build.is_none() && service.provider.is_none() && !self.report.has_error_under(&path) {
            self.error(&path, format!("{path} has no image"), "set \"image\" or \"build\"".to_owned());
        }
        if !service.network_mode.is_empty() && !service.networks.is_empty() {
            self.error(&format!("{path}.network_mode"), format!("{path} cannot set both \"network_mode\" and \"networks\""), None);
        }
        let first = service.healthcheck.as_ref().and_then(|check| check.test.first());
        if let Some(first) = first.filter(|first| !["CMD", "CMD-SHELL", "NONE"].contains(&first.as_str())) {
            let what = format!("the health check test of {path} starts with \"{first}\"");
            self.error(&format!("{path}.healthcheck.test"), what, "it must start with CMD, CMD-SHELL or NONE".to_owned());
        }
        self.references(&path, service);
        self.dependencies(&path, service);
        self.mounts(&path, service);
        self.duplicate_settings(&path, service);
        self.other_settings(&path, service);
    }

    /// Checks that the resources that a service refers to are defined.
    fn references(&mut self, path: &str, service: &Service) {
        let project = self.project;
        let indexed = |key: &str, index: usize| format!("{path}.{key}[{index}]");
        let mut uses: Vec<(String, &str, &str)> = Vec::new();
        uses.extend(service.networks.keys().map(|name| (format!("{path}.networks.{name}"), "network", name.as_str())));
        uses.extend(service.models.keys().map(|name| (format!("{path}.models.{name}"), "model", name.as_str())));
        let volumes = service.volumes.iter().enumerate().filter(|(_, mount)| mount.kind == "volume" && !mount.source.is_empty());
        uses.extend(volumes.map(|(index, mount)| (indexed("volumes", index), "volume", mount.source.as_str())));
        uses.extend(
            service.secrets.iter().enumerate().map(|(index, secret)| (indexed("secrets", index), "secret", secret.source.as_str())),
        );
        uses.extend(
            service.configs.iter().enumerate().map(|(index, config)| (indexed("configs", index), "config", config.source.as_str())),
        );
        let build = service.build.iter().flat_map(|build| &build.secrets).enumerate();
        uses.extend(build.map(|(index, secret)| (indexed("build.secrets", index), "secret", secret.source.as_str())));
        for (place, kind, name) in uses {
            let is_defined = match kind {
                "network" => project.networks.contains_key(name),
                "volume" => project.volumes.contains_key(name),
                "secret" => project.secrets.contains_key(name),
                "config" => project.configs.contains_key(name),
                _ => project.models.contains_key(name),
            };
            if is_defined || self.report.is_full() {
                continue;
            }
            let known: Vec<&str> = match kind {
                "network" => project.networks.keys().map(String::as_str).collect(),
                "volume" => project.volumes.keys().map(String::as_str).collect(),
                "secret" => project.secrets.keys().map(String::as_str).collect(),
                "config" => project.configs.keys().map(String::as_str).collect(),
                _ => project.models.keys().map(String::as_str).collect(),
            };
            let help = suggest::did_you_mean(name, known).unwrap_or_else(|| format!("define it under the top-level \"{kind}s\" key"));
            self.error(&place, format!("{path} uses the {kind} \"{name}\", which is not defined"), help);
        }
    }

    fn dependencies(&mut self, path: &str, service: &Service) {
        for (name, dependency) in &service.depends_on {
            let place = format!("{path}.depends_on.{name}");
            if self.project.services.contains_key(name) || self.report.is_full() {
                continue;
            }
            match self.project.disabled.get(name) {
                Some(_) if !dependency.required => {}
                Some(other) => {
                    let help = format!("enable one of its profiles ({}), or set \"required: false\"", other.profiles.join(", "));
                    self.error(&place, format!("{path} depends on \"{name}\", which is disabled"), help);
                }
                None => {
                    let help = suggest::did_you_mean(name, self.project.services.keys().map(String::as_str));
                    self.error(&place, format!("{path} depends on \"{name}\", which is not defined"), help);
                }
            }
        }
    }

    /// Checks that no two mounts have the same target.
    fn mounts(&mut self, path: &str, service: &Service) {
        let tmpfs = service
            .tmpfs
            .iter()
            .enumerate()
            .map(|(index, text)| (format!("{path}.tmpfs[{index}]"), text.split(':').next().unwrap_or_default()));
        let volumes = service.volumes.iter().enumerate().map(|(index, mount)| (format!("{path}.volumes[{index}]"), mount.target.as_str()));
        let mut known = BTreeMap::new();
        for (place, target) in tmpfs.chain(volumes) {
            if let Some(other) = known.insert(target, place.clone()) {
                self.error(&place, format!("{place} and {other} are both mounted at {target}"), None);
            }
        }
    }

    /// Checks that settings that can be given under two keys, such as `scale` and
    /// `deploy.replicas`, have the same value in both. Also checks that the replica count is valid.
    fn duplicate_settings(&mut self, path: &str, service: &Service) {
        let none = Deploy::default();
        let deploy = service.deploy.as_ref().unwrap_or(&none);
        let replicas = service.scale.or(deploy.replicas);
        let limits = deploy.resources.limits.as_ref();
        let kept = deploy.resources.reservations.as_ref();
        #[expect(clippy::float_cmp, reason = "both values are parsed from text, not computed")]
        let twice = [
            ("scale", "deploy.replicas", service.scale.zip(deploy.replicas).is_some_and(|(one, other)| one != other)),
            ("cpus", "deploy.resources.limits.cpus", service.cpus != 0.0 && limits.is_some_and(|limits| limits.cpus != service.cpus)),
            (
                "mem_limit",
                "deploy.resources.limits.memory",
                service.mem_limit.0 != 0 && limits.is_some_and(|limits| limits.memory != service.mem_limit),
            ),
            (
                "mem_reservation",
                "deploy.resources.reservations.memory",
                service.mem_reservation.0 != 0 && kept.is_some_and(|kept| kept.memory != service.mem_reservation),
            ),
            (
                "pids_limit",
                "deploy.resources.limits.pids",
                service.pids_limit != 0 && limits.is_some_and(|limits| limits.pids != service.pids_limit),
            ),
        ];
        for (one, other, _) in twice.into_iter().filter(|(_, _, differ)| *differ) {
            self.error(
                &format!("{path}.{one}"),
                format!("{path} sets different values for \"{one}\" and \"{other}\""),
                "remove one of them".to_owned(),
            );
        }
        let key = if service.scale.is_some() { "scale" } else { "deploy.replicas" };
        if replicas.is_some_and(|replicas| replicas < 0) {
            self.error(&format!("{path}.{key}"), format!("\"{key}\" of {path} must not be negative"), None);
        }
        if replicas.is_some_and(|replicas| replicas > 1) && !service.container_name.is_empty() {
            let what = format!("{path} has more than one replica, so it cannot set the container name \"{}\"", service.container_name);
            self.error(&format!("{path}.container_name"), what, None);
        }
    }

    fn other_settings(&mut self, path: &str, service: &Service) {
        for (index, port) in service.ports.iter().enumerate() {
            if !port.host_ip.is_empty() && port.host_ip.parse::<std::net::IpAddr>().is_err() {
                self.error(&format!("{path}.ports[{index}].host_ip"), format!("\"{}\" is not a valid IP address", port.host_ip), None);
            }
        }
        let reserved = service.deploy.iter().flat_map(|deploy| &deploy.resources.reservations).flat_map(|kept| &kept.devices).enumerate();
        let reserved = reserved.map(|(index, device)| (format!("{path}.deploy.resources.reservations.devices[{index}]"), device));
        let gpus = service.gpus.iter().enumerate().map(|(index, device)| (format!("{path}.gpus[{index}]"), device));
        for (place, _) in reserved.chain(gpus).filter(|(_, device)| device.count != 0 && !device.device_ids.is_empty()) {
            self.error(&place, format!("{place} cannot set both \"count\" and \"device_ids\""), None);
        }
        for (index, watch) in service.develop.iter().flat_map(|develop| &develop.watch).enumerate() {
            if watch.target.is_empty() && !["rebuild", "restart"].contains(&watch.action.as_str()) {
                self.error(&format!("{path}.develop.watch[{index}]"), format!("a watch rule in {path} has no \"target\""), None);
            }
        }
        let Some(build) = &service.build else { return };
        if !build.dockerfile.is_empty() && !build.dockerfile_inline.is_empty() {
            self.error(
                &format!("{path}.build.dockerfile"),
                format!("{path} cannot set both \"dockerfile\" and \"dockerfile_inline\""),
                None,
            );
        }
        if !build.platforms.is_empty() && !service.platform.is_empty() && !build.platforms.contains(&service.platform) {
            self.error(&format!("{path}.platform"), format!("the \"platform\" of {path} is not listed in its \"build.platforms\""), None);
        }
    }
}
