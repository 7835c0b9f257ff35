//! Copies a volume while it is in use, and the last changes once its tasks have stopped.

use cluster_api::pb::backup_frame::Item;
use cluster_api::pb::backup_job::What;
use cluster_api::pb::transfer_item::What as Part;
use cluster_api::{ApiError, pb};
use cluster_backup_store::{Process, ProcessEvent};
use cluster_types::NodeId;

use crate::control::{ControlService, backup_process};

/// The copy of one volume. The destination discards what it has received if this is dropped.
pub(super) struct Precopy {
    sender: Process,
    receiver: Process,
}

impl Precopy {
    /// Copies the volume's current content. `passed` is called with the size of each block.
    pub(super) async fn start(
        control: &ControlService,
        name: &str,
        from: NodeId,
        to: NodeId,
        passed: impl FnMut(u64),
    ) -> Result<Self, ApiError> {
        let start = |node, what| backup_process::start(control, node, pb::BackupJob { what: Some(what), ..Default::default() }, Vec::new());
        let receiver = start(to, What::ReceiveVolume(name.to_owned())).await?;
        let mut copy = Self { sender: start(from, What::SendVolume(name.to_owned())).await?, receiver };
        copy.forward(passed).await.map_err(ApiError::precondition).map(|()| copy)
    }

    /// Copies what has changed, and puts the volume in place. Nothing may write to it any more.
    pub(super) async fn finish(mut self) -> Result<(), ApiError> {
        self.sender.send(Item::PhaseEnd(pb::PhaseEnd {})).await;
        self.forward(|_| {}).await.map_err(ApiError::precondition)?;
        self.receiver.send(Item::PhaseEnd(pb::PhaseEnd {})).await;
        self.receiver.finish(drop).await.map(drop).map_err(ApiError::precondition)
    }

    /// Forwards the sender's items up to the end of its current phase.
    async fn forward(&mut self, mut passed: impl FnMut(u64)) -> Result<(), String> {
        loop {
            let event = tokio::select! {
                event = self.sender.next() => event?,
                event = self.receiver.next() => event.map(|_| ProcessEvent::Progress(pb::ProcessProgress::default()))?,
            };
            match event {
                ProcessEvent::Transfer(item) => {
                    if let Some(Part::Block(block)) = &item.what {
                        passed(block.data.len() as u64);
                    }
                    self.receiver.send(Item::Transfer(item)).await;
                }
                ProcessEvent::PhaseEnd | ProcessEvent::Done(_) => return Ok(()),
                ProcessEvent::Progress(_) | ProcessEvent::Data(_) | ProcessEvent::Response(_) => {}
            }
        }
    }
}
