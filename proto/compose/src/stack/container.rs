//! Converts the container settings of a service.

use cluster_types::compose::default_hostname;
use cluster_types::{ComposeOptions, ContainerSpec, Dependency, DependencyCondition, FileKind, Ulimit};

use super::deploy::COMPLETED_CONDITION;
use super::health::health;
use super::host_access::with_security_options;
use super::local_files::ConvertedMounts;
use super::{Converter, dns_label};
use crate::model::{self, Service};

impl Converter<'_> {
    pub(super) fn container(&mut self, path: &str, key: &str, service: &Service) -> ContainerSpec {
        let default = ContainerSpec::default();
        let ConvertedMounts { mounts, mut values, options: mount_options, uploads, .. } = self.mounts(path, key, service);
        for (kind, references) in [(FileKind::Secret, &service.secrets), (FileKind::Config, &service.configs)] {
            for (place, reference) in references.iter().enumerate() {
                values.extend(self.file_mount(&format!("{path}.{}s[{place}]", kind.noun()), kind, reference));
            }
        }
        ContainerSpec {
            image: if service.image.is_empty() { self.name(key) } else { service.image.clone() },
            command: service.entrypoint.clone().map(|words| if words == [""] { Vec::new() } else { words }),
            args: service.command.clone().unwrap_or_default(),
            env: service.environment.iter().filter_map(|(key, value)| Some(format!("{key}={}", value.as_ref()?))).collect(),
            dir: non_empty(&service.working_dir),
            user: user(&service.user),
            groups: service.group_add.clone(),
            hostname: self.hostname(key, service),
            labels: service.labels.clone().into_iter().chain(self.docker_access(path, service)).collect(),
            mounts,
            hosts: service.extra_hosts.iter().map(|host| format!("{}:{}", host.name, host.address)).collect(),
            dns: without_empty(&service.dns),
            dns_search: without_empty(&service.dns_search),
            dns_options: without_empty(&service.dns_opt),
            domain: non_empty(&service.domainname),
            init: service.init.unwrap_or_default(),
            read_only: service.read_only,
            no_new_privileges: with_security_options(service).no_new_privileges,
            isolation: self.isolation(path, service),
            logging: self.logging(path, service.logging.as_ref()),
            cap_add: service.cap_add.clone(),
            cap_drop: service.cap_drop.clone(),
            ulimits: service.ulimits.iter().map(|(name, limit)| ulimit(name, *limit)).collect(),
            sysctls: service.sysctls.clone(),
            stop_signal: non_empty(&service.stop_signal),
            stop_grace: service.stop_grace_period.map_or(default.stop_grace, |period| period.0),
            health: health(service.healthcheck.as_ref()),
            tty: service.tty,
            interactive: service.stdin_open,
            values,
            compose: Some(Box::new(ComposeOptions {
                uploads,
                joins: self.joined_namespaces(path, service),
                post_start: self.hooks(&format!("{path}.post_start"), service, &service.post_start),
                pre_stop: self.hooks(&format!("{path}.pre_stop"), service, &service.pre_stop),
                ..self.compose_options(path, key, service, mount_options)
            })),
            ..default
        }
    }

    /// Returns the host name, or `None` if the container has that of its host or of the container
    /// whose network it shares.
    fn hostname(&self, key: &str, service: &Service) -> Option<String> {
        let is_sidecar = ["service:", "container:"].iter().any(|prefix| service.network_mode.starts_with(prefix));
        let is_global = service.deploy.as_ref().is_some_and(|deploy| deploy.mode.starts_with("global"));
        let has_own = !is_sidecar && self.network_mode_of(service) != "host" && service.uts != "host";
        non_empty(&service.hostname).or_else(|| has_own.then(|| default_hostname(&self.name(key), is_global)))
    }

    /// Converts `depends_on` to the dependencies that the service's tasks wait for.
    pub(super) fn dependencies(&self, service: &Service) -> Vec<Dependency> {
        let name = |key: &String| dns_label(&format!("{}-{key}", self.loaded.project.name));
        let condition = |word: &str| match word {
            "service_healthy" => DependencyCondition::Healthy,
            COMPLETED_CONDITION => DependencyCondition::Completed,
            _ => DependencyCondition::Started,
        };
        let there = service.depends_on.iter().filter(|(key, _)| self.loaded.project.services.contains_key(*key));
        there.map(|(key, dependency)| Dependency { service: name(key), condition: condition(&dependency.condition) }).collect()
    }
}

/// Leaves out the entries that unset variables have left empty, which Compose ignores.
fn without_empty(texts: &[String]) -> Vec<String> {
    texts.iter().filter_map(|text| non_empty(text)).collect()
}

pub(super) fn non_empty(text: &str) -> Option<String> {
    Some(text.to_owned()).filter(|text| !text.is_empty())
}

/// Converts `user`, either half of which may be empty when it comes from unset variables. Docker
/// then uses root, or the user's own group.
pub(super) fn user(text: &str) -> Option<String> {
    match text.split_once(':') {
        None => non_empty(text),
        Some((user, group)) => Some(format!("{}:{group}", if user.is_empty() { "0" } else { user }).trim_end_matches(':').to_owned()),
    }
}

fn ulimit(name: &str, limit: model::Ulimit) -> Ulimit {
    let (soft, hard) = match limit {
        model::Ulimit::Both(both) => (both, both),
        model::Ulimit::Each { soft, hard } => (soft, hard),
    };
    // A negative value means unlimited.
    let number = |limit: i64| u64::try_from(limit).unwrap_or(u64::MAX);
    Ulimit { name: name.to_owned(), soft: number(soft), hard: number(hard) }
}
