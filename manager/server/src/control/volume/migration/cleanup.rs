//! Cleans up after volume moves: rolls back moves that have no waiting client, and deletes stale
//! copies as `cluster_decide::storage::volume::stale_copies` allows. This runs on the leader and is driven by the state.

use std::time::Duration;

use cluster_api::pb;
use cluster_decide::storage::volume::stale_copies::{Keeper, Presence, may_delete};
use cluster_raft::{StateUpdate, Subscription};
use cluster_types::{Change, Named, NamedContent, NamedKind, NamedStep, NodeId, NodeState, Object, VolumeMove, VolumeStep};

use super::super::super::ControlService;
use super::super::inventory;
use crate::request::IdempotencyKey;
use crate::usage;

/// The delay before retrying while cleanup work remains.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Runs the cleanup until the future is dropped.
pub(crate) async fn run_cleanup(control: &ControlService) {
    let (_, mut feed) = control.core.raft.subscribe();
    loop {
        let is_tidy = clean_up_once(control).await;
        // A stale copy must go at once, because a recovery from an older state would start a task on it.
        tokio::select! {
            change = next_change(&mut feed) => if change.is_none() { return },
            () = tokio::time::sleep(RETRY_INTERVAL), if !is_tidy => {}
        }
    }
}

/// Waits until a volume may have changed. Returns `None` if the feed has ended.
async fn next_change(feed: &mut Subscription) -> Option<()> {
    loop {
        match feed.next().await? {
            StateUpdate::Applied(applied) if !applied.events.iter().any(|event| is_volume(&event.object)) => {}
            StateUpdate::Applied(_) | StateUpdate::Resync => return Some(()),
        }
    }
}

fn is_volume(object: &Object) -> bool {
    object.object().is_some_and(|named| matches!(named.content, NamedContent::Volume(_)))
}

/// Does all cleanup that is currently possible. Returns whether nothing remains.
async fn clean_up_once(control: &ControlService) -> bool {
    let view = control.core.raft.view();
    let mut is_tidy = true;
    for named in view.named_of(NamedKind::Volume, "") {
        let NamedContent::Volume(volume) = &named.content else { continue };
        if let Some(moving) = &volume.moving {
            // The next pass sees whether this succeeded.
            end_if_abandoned(control, named, volume.node, moving).await;
            is_tidy = false;
            continue;
        }
        for node in &volume.remains {
            is_tidy &= clear_copy(control, named, volume.node, *node).await.is_some();
        }
    }
    is_tidy
}

/// Rolls back a move that no client is waiting for. A move from before a recovery may have been
/// completed, so its nodes are asked first.
async fn end_if_abandoned(control: &ControlService, named: &Named, from: Option<NodeId>, moving: &VolumeMove) -> Option<()> {
    if let Some(from) = from.filter(|_| moving.id == VolumeMove::RECOVERED) {
        let (source, target) = (presence(control, from, named).await?, presence(control, moving.to, named).await?);
        tracing::info!(volume = named.name, ?source, ?target, "ending a volume move from before the recovery");
        return propose_kept(control, |keeper| keeper.end_recovered_move(named, (from, source), (moving.to, target))).await;
    }
    if control.moves.is_awaited(moving.id) {
        return None;
    }
    tracing::info!(volume = named.name, "rolling back a volume move that no client is waiting for");
    propose_step(control, named, VolumeStep::Stay(moving.id)).await
}

/// Deletes the stale copy on a node, or keeps it if the volume's own node cannot confirm its data.
async fn clear_copy(control: &ControlService, named: &Named, home: Option<NodeId>, node: NodeId) -> Option<()> {
    let view = control.core.raft.view();
    let Some(holder) = view.node(node) else { return propose_step(control, named, VolumeStep::Clear(node)).await };
    if holder.status.state != NodeState::Ready {
        return None;
    }
    let own = presence(control, home?, named).await?;
    let copy = if may_delete(named, node, own, Presence::Unknown) { Presence::Unknown } else { presence(control, node, named).await? };
    let copies = inventory::of_node(&control.core, node).await.ok()?;
    let is_in_use = copies.is_some_and(|copies| copies.directories.get(&named.name).is_some_and(|copy| !copy.containers.is_empty()));
    if is_in_use || !may_delete(named, node, own, copy) {
        tracing::warn!(volume = named.name, node = holder.description.hostname, is_in_use, "keeping a copy that may have the only data");
        return propose_kept(control, |keeper| keeper.keep(named, node)).await;
    }
    inventory::delete(control, holder, named).await.ok()?;
    propose_step(control, named, VolumeStep::Clear(node)).await
}

/// Asks a node whether it has a volume's directory. Returns `None` if the node may still respond.
async fn presence(control: &ControlService, node: NodeId, named: &Named) -> Option<Presence> {
    if control.core.raft.view().node(node).is_none_or(|node| node.status.state == NodeState::Down) {
        return Some(Presence::Unknown);
    }
    let own = named.content.volume().filter(|volume| volume.node == Some(node)).and_then(|volume| volume.generation);
    if let Some(inventory) = inventory::of_node(&control.core, node).await.ok()?.filter(|_| own.is_some()) {
        return Some(if inventory.generation(&named.name) == own { Presence::Present } else { Presence::Absent });
    }
    let wanted = pb::UsageWanted { volumes: vec![named.name.clone()], ..Default::default() };
    let response = usage::responses(&control.core, [(node, wanted)].into()).await.pop()?;
    Some(if response.volumes.is_empty() { Presence::Absent } else { Presence::Present })
}

async fn propose_kept(control: &ControlService, plan: impl FnOnce(&mut Keeper<'_>) -> Vec<Change>) -> Option<()> {
    let changes = plan(&mut Keeper::new(&control.core.raft.view(), control.core.clock.now(), rand::random()));
    control.core.propose(IdempotencyKey::random(), changes).await.ok().map(drop)
}

async fn propose_step(control: &ControlService, named: &Named, step: VolumeStep) -> Option<()> {
    control.core.propose_each(vec![Change::Named(named.id, NamedStep::Move(step))]).await.ok().map(drop)
}
