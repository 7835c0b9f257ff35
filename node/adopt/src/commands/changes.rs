//! Describes the changes since the switch that Docker's version of the stacks does not have.

use std::path::Path;

use cluster_client::{Client, Config, Failure, Secret, ServiceView, VersionedFileResource, VersionedFileView, VolumeView};
use cluster_types::adoption::Adoption;
use cluster_types::compose::dns_label;
use cluster_types::{Mount, MountKind, ServiceSpec, stack_of};

use crate::plan::Plan;

fn adopted_specs(plan: &Plan) -> impl Iterator<Item = ServiceSpec> {
    plan.files.keys().filter_map(|name| plan.try_load(name).ok()).flat_map(|stack| stack.services).map(|service| service.spec)
}

/// Returns the mounts that a service can write to, each with its volume's name or its path on the host.
fn written(spec: &ServiceSpec) -> impl Iterator<Item = (&Mount, &str)> {
    spec.task.container.mounts.iter().filter(|mount| !mount.read_only).filter_map(|mount| match &mount.kind {
        MountKind::Volume(volume) => Some((mount, volume.name.as_str())),
        MountKind::Bind { source } if !cluster_runtime::is_docker_socket(source) => Some((mount, source.as_str())),
        MountKind::Bind { .. } | MountKind::Tmpfs { .. } => None,
    })
}

/// Returns a line for each adopted volume or directory in whose place a service now uses other data.
pub(super) fn outdated_data(plan: &Plan, services: &[ServiceView]) -> Vec<String> {
    let mut lines = Vec::new();
    for adopted in adopted_specs(plan) {
        for current in services.iter().map(ServiceView::spec).filter(|spec| dns_label(&spec.name) == dns_label(&adopted.name)) {
            let is_kept = |source: &str| written(current).any(|(_, other)| Path::new(other) == Path::new(source));
            for (mount, source) in written(&adopted).filter(|(_, source)| !is_kept(source)) {
                lines.push(format!("{} no longer keeps {} in {source}, which lacks its later writes", current.name, mount.target));
            }
        }
    }
    lines
}

/// Returns a line for each other service that writes to a directory of the stacks.
pub(super) fn other_writers(plan: &Plan, services: &[ServiceView]) -> Vec<String> {
    let (adopted, mut lines) = (Vec::from_iter(adopted_specs(plan)), Vec::new());
    let is_adopted = |path: &&str| path.starts_with('/') && adopted.iter().flat_map(written).any(|(_, other)| other == *path);
    for other in services.iter().map(ServiceView::spec).filter(|it| stack_of(&it.labels).is_none_or(|it| !plan.files.contains_key(it))) {
        let shared = written(other).map(|(_, source)| source).filter(is_adopted);
        lines.extend(shared.map(|path| format!("{} stays in the cluster, and can write to {path} beside Docker", other.name)));
    }
    lines
}

/// Returns a line for each updated secret or config.
pub(super) async fn warnings(client: &Client, plan: &Plan) -> Result<Vec<String>, Failure> {
    Ok([updated::<Secret>(client, plan).await?, updated::<Config>(client, plan).await?].concat())
}

/// Returns a line for each adopted volume that nothing protects after the finish.
pub(super) async fn unused_volumes(client: &Client, adoption: &Adoption) -> Result<Vec<String>, Failure> {
    let all = client.all::<VolumeView>().await?;
    let unused = all.iter().filter(|view| adoption.volumes.contains(&view.named.name) && view.services.is_empty());
    Ok(unused.map(|view| format!("no service mounts the volume {}, so `cluster volume prune` can delete it", view.reference())).collect())
}

async fn updated<K: VersionedFileResource>(client: &Client, plan: &Plan) -> Result<Vec<String>, Failure> {
    let is_copied = |name: &String| plan.values.iter().any(|value| (value.kind, &value.name) == (K::KIND, name));
    let all = client.all::<VersionedFileView<K>>().await?;
    let updated = all.iter().filter(|view| view.latest_version() > 1 && is_copied(&view.named.name));
    Ok(updated
        .map(|view| format!("the {} {} has been updated, but Docker still has the old value", K::KIND.noun(), view.named.name))
        .collect())
}
