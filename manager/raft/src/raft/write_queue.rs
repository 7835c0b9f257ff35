//! Passes writes to Raft in batches, in the order of their arrival.

use openraft::errors::{ClientWriteError, Fatal, RaftError};
use openraft::impls::ProgressResponder;
use openraft::raft::{ClientWriteResponse, ClientWriteResult};
use tokio::sync::mpsc;

use super::batch::{self, MAX_BATCH};
use crate::machine::StateMachine;
use crate::types::{Command, TypeConfig};

/// The writes that Raft has yet to receive.
pub(super) struct WriteQueue(mpsc::Sender<(Command, ProgressResponder<TypeConfig, ClientWriteResult<TypeConfig>>)>);

impl WriteQueue {
    /// Queues a command, and waits until it is applied.
    pub(super) async fn write(
        &self,
        command: Command,
    ) -> Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>> {
        let (responder, response) = ProgressResponder::complete_only();
        self.0.send((command, responder)).await.map_err(|_| Fatal::Stopped)?;
        response.await.map_err(|_| Fatal::Stopped)?.map_err(RaftError::APIError)
    }
}

/// Returns the queue, and the task that serves it until Raft stops.
pub(super) fn batched(raft: openraft::Raft<TypeConfig, StateMachine>) -> (WriteQueue, impl Future<Output = ()>) {
    let (queue, mut writes) = mpsc::channel(MAX_BATCH);
    (WriteQueue(queue), async move {
        while let Some(batch) = batch::next(&mut writes).await {
            for (command, responder) in batch {
                if raft.client_write_ff(command, Some(responder)).await.is_err() {
                    return;
                }
            }
        }
    })
}
