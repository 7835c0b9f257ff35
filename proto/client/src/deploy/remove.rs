//! Removes a stack with its networks, secrets and configs, and optionally its volumes.

use cluster_api::pb;
use cluster_compose::stack::Stack;
use cluster_types::stack_of;
use cluster_types::volume::plugin;

use super::prune::{leftovers, prune, retry_while_in_use};
use super::stop_order::remove_dependents;
use super::{DeployEvent, DeployObserver};
use crate::{Client, Failure, Resource as _, ServiceView, VolumeView, call_with_timeout, one_off, request_id};

/// Returns the steps of removing a stack, without changing anything.
pub async fn plan_removal(client: &Client, name: &str) -> Result<pb::DeployStackResponse, Failure> {
    deploy_empty_stack(client, name, true).await
}

/// Removes a stack, and waits until its networks, secrets and configs are gone.
pub async fn remove_stack(client: &Client, name: &str, observer: DeployObserver<'_>) -> Result<(), Failure> {
    let stack = Stack { name: name.to_owned(), ..Stack::default() };
    let before = leftovers(client, &stack).await?;
    remove_dependents(client, name).await?;
    deploy_empty_stack(client, name, false).await?;
    for view in client.all::<ServiceView>().await?.iter().filter(|view| one_off::stack_of(view) == Some(name)) {
        one_off::remove(client, view.name()).await?;
        observer(DeployEvent::Removed { noun: "one-off container", name: view.name() });
    }
    prune(client, &stack, &before, observer).await
}

async fn deploy_empty_stack(client: &Client, name: &str, plan_only: bool) -> Result<pb::DeployStackResponse, Failure> {
    let prune = Some(pb::StackPrune::default());
    let request = pb::DeployStackRequest { name: name.to_owned(), plan_only, prune, request_id: request_id(), ..Default::default() };
    call_with_timeout(client.control().deploy_stack(request)).await
}

/// Removes the stack's volumes if `with_data` is true. Otherwise, reports each volume as kept.
pub async fn remove_volumes(client: &Client, stack: &str, with_data: bool, observer: DeployObserver<'_>) -> Result<(), Failure> {
    let mut volumes = client.all::<VolumeView>().await?;
    volumes.retain(|view| stack_of(&view.named.labels) == Some(stack));
    for view in &volumes {
        if with_data {
            retry_while_in_use(|| remove_volume(client, view)).await?;
        }
        observer(match plugin(&view.volume.options) {
            Some(plugin) => DeployEvent::PluginDataKept { volume: view.name(), plugin },
            None if with_data => DeployEvent::Removed { noun: "volume", name: view.name() },
            None => DeployEvent::VolumeKept(view.name()),
        });
    }
    Ok(())
}

async fn remove_volume(client: &Client, view: &VolumeView) -> Result<(), Failure> {
    let request = pb::RemoveVolumeRequest { reference: view.named.id.to_string(), only_forget: false, request_id: request_id() };
    call_with_timeout(client.control().remove_volume(request)).await.map(drop)
}
