//! Finishes what restores and restore tests leave to do: renames directories, and removes scratch
//! services and volumes. It is driven by the state alone, so a new leader continues the work.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_api::pb::relay_request::What;
use cluster_api::{ApiError, pb};
use cluster_decide::storage::backup::next_renames;
use cluster_decide::storage::volume::renames::awaits_rename;
use cluster_raft::StateUpdate;
use cluster_state::View;
use cluster_types::backup::SCRATCH_LABEL;
use cluster_types::{Change, NamedKind, NamedStep, NodeState, Object, ObjectKey, PendingRename, VolumeStep};

use crate::control::{ControlService, connect_back};
use crate::request::IdempotencyKey;

/// The interval between passes while work remains.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Runs until the future is dropped. Deleting a large volume does not delay a rename.
pub(super) async fn run(control: &ControlService) {
    tokio::select! {
        () = repeat(control, || rename(control)) => {}
        () = repeat(control, || remove_scratch(control)) => {}
    }
}

/// Repeats a pass while it reports that work remains, and after each change to a named object or a
/// service.
async fn repeat<F: Future<Output = bool>>(control: &ControlService, pass: impl Fn() -> F) {
    loop {
        let (_, mut feed) = control.core.raft.subscribe();
        let mut has_work = pass().await;
        while !has_work {
            has_work = match feed.next().await {
                Some(StateUpdate::Applied(applied)) => applied.events.iter().any(|event| is_watched(&event.object)),
                Some(StateUpdate::Resync) => true,
                None => return,
            };
            if has_work {
                has_work = pass().await;
            }
        }
        drop(feed);
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

fn is_watched(object: &Object) -> bool {
    match object {
        Object::Named(named) => named.content.volume().is_some() || named.content.standby().is_some(),
        Object::Service(service) => service.spec.labels.contains_key(SCRATCH_LABEL),
        _ => false,
    }
}

/// Performs the renames that are possible now, and returns whether any remain.
async fn rename(control: &ControlService) -> bool {
    loop {
        let (view, mut has_advanced) = (control.core.raft.view(), false);
        for (named, node, pending) in next_renames(&view) {
            let (PendingRename::SetAside(from) | PendingRename::Adopt(from)) = pending;
            let is_replaced = matches!(pending, PendingRename::SetAside(_));
            let what = What::RenameVolume(pb::RenameVolume { from: from.clone(), to: named.name.clone(), is_replaced });
            let Some(node) = view.node(node) else { continue };
            match connect_back::run(control, node, what).await {
                Ok(()) => {
                    let step = Change::Named(named.id, NamedStep::Move(VolumeStep::Renamed(pending.clone())));
                    has_advanced |= control.core.propose(IdempotencyKey::random(), vec![step]).await.is_ok();
                }
                Err(error) => tracing::debug!(volume = named.name, error = error.message, "a restored volume cannot be renamed yet"),
            }
        }
        if !has_advanced {
            return view.named_of(NamedKind::Volume, "").any(|named| awaits_rename(&view, named));
        }
    }
}

/// Removes the scratch objects of operations that have ended, and returns whether any remain.
async fn remove_scratch(control: &ControlService) -> bool {
    let view = control.core.raft.view();
    let owner = |labels: &BTreeMap<String, String>| labels.get(SCRATCH_LABEL)?.parse().ok();
    let services = view.services().filter_map(|service| Some((ObjectKey::Service(service.id), owner(&service.spec.labels)?)));
    let volumes = view.named_of(NamedKind::Volume, "").filter_map(|named| Some((ObjectKey::Named(named.id), owner(&named.labels)?)));
    let scratch: Vec<_> = services.chain(volumes).collect();
    for (key, owner) in &scratch {
        if !control.moves.is_awaited(*owner)
            && is_removable(&view, *key)
            && let Err(error) = remove(control, *key).await
        {
            tracing::debug!(error = error.message, "a scratch object of a restore cannot be removed yet");
        }
    }
    !scratch.is_empty()
}

/// Returns whether an object can be removed now. A volume must be unused, and its node reachable.
fn is_removable(view: &View, key: ObjectKey) -> bool {
    let ObjectKey::Named(id) = key else { return true };
    let volume = view.named(id).filter(|_| view.volume_user(id).is_none()).and_then(|named| named.content.volume());
    volume.is_some_and(|volume| volume.node.and_then(|node| view.node(node)).is_none_or(|node| node.status.state == NodeState::Ready))
}

async fn remove(control: &ControlService, key: ObjectKey) -> Result<(), ApiError> {
    // The operation may have proposed its last entry, which turns a scratch volume into real data.
    let view = control.core.read_after_writes().await?;
    if !is_removable(&view, key) {
        return Ok(());
    }
    if let ObjectKey::Named(id) = key
        && let Some(named) = view.named(id)
        && let Some(node) = named.content.volume().and_then(|volume| view.node(volume.node?))
    {
        connect_back::run(control, node, What::RemoveVolume(named.name.clone())).await?;
    }
    control.core.propose(IdempotencyKey::random(), vec![Change::Remove { key, expect: None }]).await.map(drop)
}
