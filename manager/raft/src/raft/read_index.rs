//! Confirms leadership once for all reads that are waiting. Every write starts with a read, and
//! separate confirmations would keep Raft from batching the writes between them.

use cluster_types::Version;
use openraft::ReadPolicy;
use openraft::errors::{Fatal, LinearizableReadError, RaftError};
use tokio::sync::{mpsc, oneshot};

use super::batch::{self, MAX_BATCH};
use crate::machine::StateMachine;
use crate::types::TypeConfig;

type Confirmation = Result<Version, RaftError<TypeConfig, LinearizableReadError<TypeConfig>>>;

/// The queue of reads that wait for the next confirmation.
pub(super) struct ReadIndex(mpsc::Sender<oneshot::Sender<Confirmation>>);

impl ReadIndex {
    /// Returns the result of a confirmation that started after this call.
    pub(super) async fn confirm(&self) -> Confirmation {
        let (sender, confirmation) = oneshot::channel();
        self.0.send(sender).await.map_err(|_| Fatal::Stopped)?;
        confirmation.await.map_err(|_| Fatal::Stopped)?
    }
}

/// Returns the queue, and the task that serves it.
pub(super) fn batched(raft: openraft::Raft<TypeConfig, StateMachine>) -> (ReadIndex, impl Future<Output = ()>) {
    let (queue, reads) = mpsc::channel(MAX_BATCH);
    let task = async move {
        serve(reads, || async { raft.ensure_linearizable(ReadPolicy::ReadIndex).await.map(|read| Version(read.index())) }).await;
    };
    (ReadIndex(queue), task)
}

async fn serve<F: Future<Output: Clone>>(mut reads: mpsc::Receiver<oneshot::Sender<F::Output>>, mut confirm: impl FnMut() -> F) {
    while let Some(mut batch) = batch::next(&mut reads).await {
        // A confirmation may never end if the entries that it waits for are replaced by another leader.
        let abandoned = async {
            for read in &mut batch {
                read.closed().await;
            }
        };
        tokio::select! {
            result = confirm() => batch.into_iter().for_each(|read| drop(read.send(result.clone()))),
            () = abandoned => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn reads_share_a_confirmation_only_if_it_starts_after_them() {
        let ((queue, reads), (started, mut confirmations)) = (mpsc::channel(8), mpsc::unbounded_channel());
        tokio::spawn(serve(reads, move || {
            let (sender, result) = oneshot::channel();
            started.send(sender).unwrap();
            result
        }));
        let read = || {
            let (sender, result) = oneshot::channel();
            queue.try_send(sender).unwrap();
            result
        };
        let (abandoned, _stuck) = (read(), confirmations.recv().await);
        drop(abandoned);
        let (first, running) = (read(), confirmations.recv().await.unwrap());
        let (second, third) = (read(), read());
        running.send(1).unwrap();
        confirmations.recv().await.unwrap().send(2).unwrap();
        assert_eq!(tokio::try_join!(first, second, third).unwrap(), (Ok(1), Ok(2), Ok(2)));
    }
}
