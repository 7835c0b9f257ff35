//! Keeps one service of a Compose project from running twice on the same data: as a task, and as a standalone
//! container of `docker compose up`. Each tool sees only its own containers, and two databases corrupt a directory.

use cluster_types::compose::dns_label;
use cluster_types::{ContainerPhase, MountKind};

use super::Shared;
use crate::ContainerConfig;

/// Fails if a running container of the other kind belongs to the same service and writes to the same data.
pub(super) fn check(shared: &Shared, config: &ContainerConfig) -> Result<(), String> {
    let Some(service) = service_of(config) else { return Ok(()) };
    let all = shared.map();
    let running = all.values().filter(|other| other.phase() == ContainerPhase::Running).map(|other| &other.record.config);
    let others = running.filter(|other| other.standalone.is_some() != config.standalone.is_some());
    for twin in others.filter(|other| service_of(other).as_ref() == Some(&service)) {
        if let Some(data) = written(config).find(|data| written(twin).any(|other| other == *data)) {
            let (owner, fix) = match twin.standalone {
                Some(_) => ("Docker Compose", "stop it with `docker compose down` on the cluster's socket"),
                None => ("the cluster", "use `cluster deploy` instead of `docker compose up`"),
            };
            return Err(format!("{owner} already runs {service}, which writes to {data}; {fix}"));
        }
    }
    Ok(())
}

/// Returns the service's name in one spelling. A container of `docker compose run` belongs to none.
fn service_of(config: &ContainerConfig) -> Option<String> {
    if config.standalone.is_none() {
        return config.name.rsplit_once('.').map(|(service, _)| dns_label(service));
    }
    let label = |key: &str| config.spec.container.labels.get(&format!("com.docker.compose.{key}"));
    label("oneoff").filter(|is_one_off| *is_one_off == "False")?;
    Some(dns_label(&format!("{}-{}", label("project")?, label("service")?)))
}

/// Returns the names of the volumes and the directories of the host that a container can write to.
fn written(config: &ContainerConfig) -> impl Iterator<Item = &str> {
    config.spec.container.mounts.iter().filter(|mount| !mount.read_only).filter_map(|mount| match &mount.kind {
        MountKind::Volume(volume) if !volume.name.is_empty() => Some(volume.name.as_str()),
        MountKind::Bind { source } if !cluster_types::host_use::is_docker_socket(source) => Some(source.as_str()),
        MountKind::Volume(_) | MountKind::Bind { .. } | MountKind::Tmpfs { .. } => None,
    })
}
