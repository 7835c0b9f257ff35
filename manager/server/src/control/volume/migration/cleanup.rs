//! Cleans up after volume moves: rolls back moves that have no waiting client, and deletes stale
//! copies. This runs on the leader and is driven entirely by the state.

use std::time::Duration;

use cluster_api::pb::errand::What;
use cluster_raft::StateUpdate;
use cluster_types::{Change, NamedContent, NamedKind, NamedStep, NodeState, Object, VolumeStep};

use super::super::super::{ControlService, connect_back};

/// The delay before retrying while cleanup work remains.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Runs the cleanup until the future is dropped.
pub(crate) async fn run_cleanup(control: &ControlService) {
    let (_, mut feed) = control.core.raft.subscribe();
    loop {
        if !clean_up_once(control).await {
            tokio::time::sleep(RETRY_INTERVAL).await;
            continue;
        }
        loop {
            match feed.next().await {
                Some(StateUpdate::Applied(applied)) if !applied.events.iter().any(|event| is_volume(&event.object)) => {}
                Some(StateUpdate::Applied(_) | StateUpdate::Resync) => break,
                None => return,
            }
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
        let step = |step| vec![Change::Named(named.id, NamedStep::Move(step))];
        if let Some(moving) = &volume.moving {
            if !control.moves.is_awaited(moving.id) {
                tracing::info!(volume = named.name, "rolling back a volume move that no client is waiting for");
                // The next pass sees whether this succeeded.
                let _ = control.core.propose_each(step(VolumeStep::Stay(moving.id))).await;
            }
            is_tidy = false;
            continue;
        }
        for id in &volume.remains {
            let gone = match view.node(*id) {
                None => true,
                Some(node) if node.status.state == NodeState::Ready => {
                    connect_back::run(control, node, What::RemoveVolume(named.name.clone())).await.is_ok()
                }
                Some(_) => false,
            };
            is_tidy &= gone && control.core.propose_each(step(VolumeStep::Clear(*id))).await.is_ok();
        }
    }
    is_tidy
}
