//! Converts the container settings of a service.

use cluster_types::{ContainerSpec, Dependency, DependencyCondition, FileKind, Mount, MountKind, SecurityOption, Ulimit};

use super::deploy::COMPLETED_CONDITION;
use super::health::health;
use super::host_access::options;
use super::local_files::ConvertedMounts;
use super::{Converter, dns_label};
use crate::model::{self, Service};

impl Converter<'_> {
    pub(super) fn container(&mut self, path: &str, key: &str, service: &Service) -> ContainerSpec {
        let default = ContainerSpec::default();
        let ConvertedMounts { mut mounts, mut values, .. } = self.mounts(path, key, service);
        mounts.extend(tmpfs_mounts(service));
        for (kind, references) in [(FileKind::Secret, &service.secrets), (FileKind::Config, &service.configs)] {
            for (place, reference) in references.iter().enumerate() {
                values.extend(self.file_mount(&format!("{path}.{}s[{place}]", kind.noun()), kind, reference));
            }
        }
        ContainerSpec {
            image: if service.image.is_empty() { self.name(key) } else { service.image.clone() },
            command: service.entrypoint.clone().filter(|words| !words.is_empty()),
            args: service.command.clone().unwrap_or_default(),
            env: service.environment.iter().filter_map(|(key, value)| Some(format!("{key}={}", value.as_ref()?))).collect(),
            dir: non_empty(&service.working_dir),
            user: non_empty(&service.user),
            groups: service.group_add.clone(),
            hostname: non_empty(&service.hostname),
            labels: service.labels.clone().into_iter().chain(self.docker_access(path, service)).collect(),
            mounts,
            hosts: service.extra_hosts.iter().map(|host| format!("{}:{}", host.name, host.address)).collect(),
            dns: service.dns.clone(),
            dns_search: service.dns_search.clone(),
            dns_options: service.dns_opt.clone(),
            domain: non_empty(&service.domainname),
            init: service.init.unwrap_or(default.init),
            read_only: service.read_only,
            no_new_privileges: options(service).any(|option| option == SecurityOption::NoNewPrivileges(true)),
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
            ..default
        }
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

fn non_empty(text: &str) -> Option<String> {
    Some(text.to_owned()).filter(|text| !text.is_empty())
}

/// Converts `tmpfs` entries, such as `/run:size=64m,mode=1777`, and `shm_size`.
fn tmpfs_mounts(service: &Service) -> Vec<Mount> {
    let tmpfs = |text: &String| {
        let (target, options) = text.split_once(':').unwrap_or((text, ""));
        let option = |name: &str| options.split(',').find_map(|option| option.strip_prefix(name)?.strip_prefix('='));
        let size = option("size").and_then(|size| cluster_types::bytes::parse_bytes(size).ok());
        let mode = option("mode").and_then(|mode| u32::from_str_radix(mode, 8).ok());
        Mount { kind: MountKind::Tmpfs { size, mode }, target: target.to_owned(), read_only: false }
    };
    let shared = u64::try_from(service.shm_size.0).ok().filter(|size| *size > 0);
    let shared = shared.map(|size| MountKind::Tmpfs { size: Some(size), mode: Some(0o1777) });
    let shared = shared.map(|kind| Mount { kind, target: "/dev/shm".to_owned(), read_only: false });
    service.tmpfs.iter().map(tmpfs).chain(shared).collect()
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
