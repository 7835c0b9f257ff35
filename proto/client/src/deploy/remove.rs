//! Removes a stack with its networks, secrets and configs, and optionally its volumes.

use cluster_api::pb;
use cluster_compose::model::Project;
use cluster_compose::stack::{Stack, inactive_services, service_name};
use cluster_types::compose::upload::is_upload_volume;
use cluster_types::volume::{ANONYMOUS_LABEL, plugin};
use cluster_types::{Named, NodeId, stack_of};

use super::prune::{leftovers, prune, retry_while_in_use};
use super::stop_order::remove_dependents;
use super::{DeployEvent, DeployObserver};
use crate::{Client, Failure, Resource as _, ServiceView, VolumeView, call_with_timeout, one_off, request_id};

/// Returns the steps of removing a stack, without changing anything.
pub async fn plan_removal(client: &Client, name: &str) -> Result<pb::DeployStackResponse, Failure> {
    deploy_empty_stack(client, name, true, Some(pb::StackPrune::default())).await
}

/// Removes a stack, and waits until its networks, secrets and configs are gone.
pub async fn remove_stack(client: &Client, name: &str, observer: DeployObserver<'_>) -> Result<(), Failure> {
    let stack = Stack { name: name.to_owned(), ..Stack::default() };
    let before = leftovers(client, &stack).await?;
    let client = &client.waiting_for_leader();
    remove_containers(client, name, Some(pb::StackPrune::default()), observer).await?;
    prune(client, &stack, &before, observer).await
}

/// Removes the services of a stack, and keeps its networks, secrets and configs.
pub async fn remove_services(client: &Client, name: &str, observer: DeployObserver<'_>) -> Result<(), Failure> {
    remove_containers(&client.waiting_for_leader(), name, None, observer).await
}

async fn remove_containers(
    client: &Client,
    name: &str,
    prune: Option<pb::StackPrune>,
    observer: DeployObserver<'_>,
) -> Result<(), Failure> {
    remove_dependents(client, name).await?;
    deploy_empty_stack(client, name, false, prune).await?;
    for view in client.all::<ServiceView>().await?.iter().filter(|view| one_off::stack_of(view) == Some(name)) {
        one_off::remove(client, view.name()).await?;
        observer(DeployEvent::Removed { noun: "one-off container", name: view.name() });
    }
    Ok(())
}

async fn deploy_empty_stack(
    client: &Client,
    name: &str,
    plan_only: bool,
    prune: Option<pb::StackPrune>,
) -> Result<pb::DeployStackResponse, Failure> {
    let request = pb::DeployStackRequest { name: name.to_owned(), plan_only, prune, request_id: request_id(), ..Default::default() };
    call_with_timeout(client.control().deploy_stack(request)).await
}

/// Returns the volumes that removing a project with its volumes deletes. As with Compose, these are
/// the volumes that the files declare or imply. External ones are always kept, and so
/// are those that another stack or a service of an inactive profile mounts.
pub async fn volumes_to_remove(client: &Client, project: &Project) -> Result<Vec<VolumeView>, Failure> {
    let services = client.all::<ServiceView>().await?;
    let is_own = |view: &ServiceView| stack_of(&view.service.spec.labels).or_else(|| one_off::stack_of(view)) == Some(&project.name);
    let inactive = inactive_services(project);
    let is_foreign = |name: &String| inactive.contains(name) || services.iter().any(|view| view.name() == name && !is_own(view));
    let mut volumes = volumes_of(client, &project.name).await?;
    volumes
        .retain(|view| belongs_to(project, &view.named) && !may_be_inactive(project, &view.named) && !view.services.iter().any(is_foreign));
    check_not_adopted(client, &volumes).await.map(|()| volumes)
}

/// The managers refuse such a volume too, but only after the services have been removed.
async fn check_not_adopted(client: &Client, volumes: &[VolumeView]) -> Result<(), Failure> {
    // A stack's token may not list them.
    for record in crate::adoptions::list(client, "").await.unwrap_or_default() {
        if let Some(volume) = volumes.iter().map(VolumeView::name).find(|name| record.adoption.volumes.contains(*name)) {
            let what = format!("volume `{volume}` holds Docker's only copy of its data until the adoption of {} is over", record.name);
            let failure = Failure::new(cluster_api::status::code::PRECONDITION, what).note("Nothing was changed.");
            return Err(failure.fix(format!("end the adoption first: cluster adopt {} --finish", record.name)));
        }
    }
    Ok(())
}

fn belongs_to(project: &Project, volume: &Named) -> bool {
    let is_external = project.volumes.values().any(|it| it.external && may_stand_for(&it.name, &volume.name));
    let is_declared = project.volumes.values().any(|it| it.name == volume.name) || is_from_template(project, volume);
    !is_external && (is_declared || volume.labels.contains_key(ANONYMOUS_LABEL) || is_upload_volume(&volume.name))
}

/// Returns whether a service has created a volume from a templated name that it still mounts. That
/// the name fits is not enough, because a template such as `shop_{{.Task.Slot}}` fits many names.
fn is_from_template(project: &Project, volume: &Named) -> bool {
    project.services.iter().any(|(key, service)| {
        let name = service_name(&project.name, key);
        let mut declared = service.volumes.iter().filter_map(|mount| project.volumes.get(&mount.source));
        volume.author.by.strip_prefix("service ") == Some(&name)
            && declared.any(|it| fits(&it.name.replace("{{.Service.Name}}", &name), &volume.name))
    })
}

/// Like [`may_stand_for`], but if the slot is the only field, it must be a number or a node's ID.
fn fits(declared: &str, name: &str) -> bool {
    let Some((start, end)) = declared.split_once("{{.Task.Slot}}").filter(|_| declared.matches("{{").count() == 1) else {
        return may_stand_for(declared, name);
    };
    let slot = name.strip_prefix(start).and_then(|rest| rest.strip_suffix(end));
    slot.is_some_and(|slot| slot.parse::<u64>().is_ok() || slot.parse::<NodeId>().is_ok())
}

/// Returns whether a service of an inactive profile may mount a volume. That service need not be
/// deployed. One local directory can contain another, so any of its writable uploads protects them all.
fn may_be_inactive(project: &Project, volume: &Named) -> bool {
    if volume.labels.contains_key(ANONYMOUS_LABEL) {
        // The name starts with that of the service, which is shortened if it is long.
        let owner = volume.name.split('_').next().unwrap_or_default();
        let is_active = project.services.keys().any(|key| service_name(&project.name, key) == owner);
        return !is_active && inactive_services(project).iter().any(|service| service.starts_with(owner));
    }
    project.disabled.values().flat_map(|service| &service.volumes).any(|mount| match project.volumes.get(&mount.source) {
        Some(declared) => may_stand_for(&declared.name, &volume.name),
        None => mount.is_relative && !mount.read_only && is_upload_volume(&volume.name),
    })
}

/// Returns whether a declared name, which may be a template, has the start and the end of `name`.
fn may_stand_for(declared: &str, name: &str) -> bool {
    match declared.split_once("{{").zip(declared.rsplit_once("}}")) {
        Some(((start, _), (_, end))) => name.starts_with(start) && name.ends_with(end),
        None => declared == name,
    }
}

async fn volumes_of(client: &Client, stack: &str) -> Result<Vec<VolumeView>, Failure> {
    let mut volumes = client.all::<VolumeView>().await?;
    volumes.retain(|view| stack_of(&view.named.labels) == Some(stack));
    Ok(volumes)
}

/// Removes the `chosen` volumes of a stack, and reports its other volumes as kept.
pub async fn remove_volumes(client: &Client, stack: &str, chosen: &[VolumeView], observer: DeployObserver<'_>) -> Result<(), Failure> {
    for view in &volumes_of(&client.waiting_for_leader(), stack).await? {
        let is_chosen = chosen.iter().any(|other| other.named.id == view.named.id);
        if is_chosen {
            retry_while_in_use(|| remove_volume(client, view), observer).await?;
        }
        let reference = if view.volume.each_node && !view.node_hostname.is_empty() {
            format!("{}@{}", view.name(), view.node_hostname)
        } else {
            view.named.key()
        };
        observer(match plugin(&view.volume.options) {
            Some(plugin) => DeployEvent::PluginDataKept { volume: view.name(), plugin },
            None if is_chosen => DeployEvent::Removed { noun: "volume", name: view.name() },
            None => DeployEvent::VolumeKept(&reference),
        });
    }
    Ok(())
}

async fn remove_volume(client: &Client, view: &VolumeView) -> Result<(), Failure> {
    let request = pb::RemoveVolumeRequest { reference: view.named.id.to_string(), only_forget: false, request_id: request_id() };
    call_with_timeout(client.control().remove_volume(request)).await.map(drop)
}
