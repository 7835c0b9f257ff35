//! Starts a backup process on a node, and connects the leader to it.

use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb::backup_frame::Item;
use cluster_api::pb::relay_request::What;
use cluster_api::{ApiError, pb};
use cluster_backup_store::{Grant, Process, frame};
use cluster_types::{NodeId, NodeState};
use tokio::io::AsyncWriteExt as _;

use super::explain::hostname;
use super::{ControlService, connect_back};
use crate::core::Core;
use crate::relay;

const BUFFER_BYTES: usize = 512 << 10;
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Starts a job on a node. The job fails as soon as the node is marked down.
pub(super) async fn start(control: &ControlService, node: NodeId, job: pb::BackupJob, grants: Vec<Grant>) -> Result<Process, ApiError> {
    control.core.wait_for_reconnects(&[node]).await;
    let view = control.core.raft.view();
    let host = hostname(&view, node);
    let found = view.node(node).ok_or_else(|| ApiError::precondition(format!("node {host} was removed from the cluster")))?;
    let connection = connect_back::connect(control, found, What::BackupProcess(pb::StartBackupProcess {})).await;
    let connection = connection.map_err(|error| ApiError::precondition(format!("{host} cannot be reached: {}", error.message)))?;
    let ((ours, theirs), core) = (tokio::io::duplex(BUFFER_BYTES), Arc::clone(&control.core));
    cluster_async::spawn(async move {
        let (input, mut output) = tokio::io::split(ours);
        let outcome = tokio::select! {
            outcome = relay::pump(connection, input, &mut output) => outcome,
            () = wait_until_down(&core, node) => Ok(()),
        };
        if let Err(reason) = outcome {
            // Nobody needs the reason if the job has been dropped.
            let _ = output.write_all(&frame::encode(Item::Failed(reason))).await;
        }
    });
    Ok(Process::start(theirs, &host, job, grants))
}

async fn wait_until_down(core: &Core, node: NodeId) {
    while core.raft.view().node(node).is_some_and(|node| node.status.state != NodeState::Down) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
