//! Describes the changes since the switch that Docker's version of the stacks does not have.

use std::path::Path;

use cluster_client::{Client, Config, Failure, Secret, ServiceView, VersionedFileResource, VersionedFileView, VolumeView};
use cluster_types::adoption::Adoption;
use cluster_types::compose::dns_label;
use cluster_types::constraint::ConstraintKey;
use cluster_types::host_use::path_on_host;
use cluster_types::{Mount, MountKind, ServiceSpec, stack_of};

use crate::plan::{BACKUP_ADVICE, Plan};

fn adopted_specs(plan: &Plan) -> impl Iterator<Item = ServiceSpec> {
    plan.files.keys().filter_map(|name| plan.load_with_stopped(name).ok()).flat_map(|stack| stack.services).map(|service| service.spec)
}

/// Returns the mounts that a service can write to, each with its volume's name or its path on the host.
fn written(spec: &ServiceSpec) -> impl Iterator<Item = (&Mount, &str)> {
    spec.task.container.mounts.iter().filter(|mount| !mount.read_only).filter_map(|mount| match &mount.kind {
        MountKind::Volume(volume) => Some((mount, path_on_host(mount).unwrap_or(&volume.name))),
        MountKind::Bind { .. } | MountKind::Tmpfs { .. } => Some((mount, path_on_host(mount)?)),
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
            let mut hosts = adopted.task.placement.constraints.iter().filter(|it| it.key == ConstraintKey::Hostname);
            let is_confined = hosts.all(|it| current.task.placement.constraints.contains(it));
            for (_, path) in written(&adopted).filter(|(_, source)| source.starts_with('/') && is_kept(source) && !is_confined) {
                lines.push(format!(
                    "{} has other constraints than at the switch, so it may have written to {path} on another host",
                    current.name
                ));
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

/// Returns a line for each updated secret or config, and for each service that a return may leave stopped.
pub(super) async fn warnings(client: &Client, plan: &Plan) -> Result<Vec<String>, Failure> {
    let unproven = unproven(plan, &client.all().await?);
    Ok([updated::<Secret>(client, plan).await?, updated::<Config>(client, plan).await?, unproven].concat())
}

/// A return waits only for the replicas that Docker ran at the switch.
fn unproven(plan: &Plan, services: &[ServiceView]) -> Vec<String> {
    let own = services.iter().map(ServiceView::spec).filter(|it| stack_of(&it.labels).is_some_and(|it| plan.files.contains_key(it)));
    let has_run = |spec: &ServiceSpec| plan.goals.iter().any(|(name, goal)| dns_label(name) == dns_label(&spec.name) && goal.running > 0);
    let serving = own.filter(|spec| !spec.mode.is_job() && spec.mode.tasks() != Some(0) && !has_run(spec));
    serving.map(|spec| format!("{} did not run in Docker before the switch, so it may not run after the return", spec.name)).collect()
}

/// Returns what becomes of the adopted volumes with the finish.
pub(super) async fn volumes_after_finish(client: &Client, adoption: &Adoption) -> Result<Vec<String>, Failure> {
    let all = client.all::<VolumeView>().await?;
    let unused = all.iter().filter(|view| adoption.volumes.contains(&view.named.name) && view.services.is_empty());
    let unused =
        unused.map(|view| format!("no service mounts the volume {}, so `cluster volume prune --all` can delete it", view.reference()));
    let backups = format!("after the finish, a backup job that mounts one of the volumes in Docker gets an empty one; {BACKUP_ADVICE}");
    Ok(unused.chain((!adoption.volumes.is_empty()).then_some(backups)).collect())
}

async fn updated<K: VersionedFileResource>(client: &Client, plan: &Plan) -> Result<Vec<String>, Failure> {
    let is_copied = |name: &String| plan.values.iter().any(|value| (value.kind, &value.name) == (K::KIND, name));
    let all = client.all::<VersionedFileView<K>>().await?;
    let updated = all.iter().filter(|view| view.latest_version() > 1 && is_copied(&view.named.name));
    Ok(updated
        .map(|view| format!("the {} {} has been updated, but Docker still has the old value", K::KIND.noun(), view.named.name))
        .collect())
}
