//! The leader's end of the connection to a backup process.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use cluster_api::pb::backup_frame::Item;
use cluster_api::pb::{self, RepositoryFile, StorageOperation};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

use crate::access::{Grant, respond};
use crate::frame::{self, MAX_PENDING_REQUESTS};

/// The number of frames that are buffered in each direction.
const QUEUE_FRAMES: usize = 4;
const MAX_REASON_BYTES: usize = 2_000;

/// The snapshots that a job has stored, each with the position of its repository.
type StoredSnapshots = Arc<Mutex<BTreeSet<(u32, String)>>>;

/// A running job. Dropping it ends the process.
pub struct Process {
    host: String,
    outgoing: mpsc::Sender<Item>,
    incoming: mpsc::Receiver<Item>,
    stored: StoredSnapshots,
    _tasks: JoinSet<()>,
}

/// A message from a job.
#[derive(Debug)]
pub enum ProcessEvent {
    /// The job has made progress.
    Progress(pb::ProcessProgress),
    /// A part of the file that the job reads.
    Data(Bytes),
    /// A part of the volume that the job sends.
    Transfer(pb::TransferItem),
    /// The response of a job that serves a repository.
    Response(pb::StorageResponse),
    /// The job has finished one phase.
    PhaseEnd,
    /// The job has succeeded.
    Done(pb::JobResult),
}

impl Process {
    /// Sends a job to the process at the other end of `stream`, which runs on `host`. The job's
    /// storage requests are served in the background.
    pub fn start(stream: impl AsyncRead + AsyncWrite + Send + 'static, host: &str, job: pb::BackupJob, grants: Vec<Grant>) -> Self {
        let (reader, mut writer) = tokio::io::split(stream);
        let ((outgoing, mut to_write), (events, incoming)) = (mpsc::channel(QUEUE_FRAMES), mpsc::channel(QUEUE_FRAMES));
        let (stored, mut tasks) = (StoredSnapshots::default(), JoinSet::new());
        tasks.spawn(async move {
            let mut next = Some(Item::Job(job));
            while let Some(item) = next {
                // If the process has ended, the reader reports the reason.
                let _ = writer.write_all(&frame::encode(item)).await;
                next = to_write.recv().await;
            }
        });
        tasks.spawn(serve(reader, grants, outgoing.clone(), events, Arc::clone(&stored)));
        Self { host: host.to_owned(), outgoing, incoming, stored, _tasks: tasks }
    }

    /// Sends a frame to the job.
    pub async fn send(&self, item: Item) {
        // The writer runs for as long as `self` exists.
        let _ = self.outgoing.send(item).await;
    }

    /// Waits for the job's next message.
    ///
    /// # Errors
    /// The job has failed, or the connection was lost.
    pub async fn next(&mut self) -> Result<ProcessEvent, String> {
        match self.incoming.recv().await {
            Some(Item::Progress(progress)) => Ok(ProcessEvent::Progress(progress)),
            Some(Item::Data(data)) => Ok(ProcessEvent::Data(data)),
            Some(Item::Transfer(item)) => Ok(ProcessEvent::Transfer(item)),
            Some(Item::Response(response)) => Ok(ProcessEvent::Response(response)),
            Some(Item::PhaseEnd(_)) => Ok(ProcessEvent::PhaseEnd),
            Some(Item::Result(result)) => Ok(ProcessEvent::Done(result)),
            Some(Item::Failed(reason)) => Err(format!("{}: {}", self.host, &reason[..reason.floor_char_boundary(MAX_REASON_BYTES)])),
            Some(Item::Job(_) | Item::Request(_)) | None => {
                Err(format!("the backup process on {} ended unexpectedly: it was killed, or its daemon or host stopped", self.host))
            }
        }
    }

    /// Waits for the job's result, and passes its progress on.
    ///
    /// # Errors
    /// As for [`Process::next`].
    pub async fn finish(&mut self, mut report: impl FnMut(pb::ProcessProgress)) -> Result<pb::JobResult, String> {
        loop {
            match self.next().await? {
                ProcessEvent::Progress(progress) => report(progress),
                ProcessEvent::Done(result) => return Ok(result),
                _ => {}
            }
        }
    }

    /// Returns whether the job has stored this snapshot in the repository at a position.
    #[must_use]
    pub fn has_stored(&self, repository: usize, snapshot: &str) -> bool {
        let stored = self.stored.lock().unwrap_or_else(PoisonError::into_inner);
        u32::try_from(repository).is_ok_and(|repository| stored.contains(&(repository, snapshot.to_owned())))
    }
}

/// Serves the storage requests of a job, and passes its other frames to `events`.
async fn serve(
    mut reader: impl AsyncRead + Unpin,
    grants: Vec<Grant>,
    outgoing: mpsc::Sender<Item>,
    events: mpsc::Sender<Item>,
    stored: StoredSnapshots,
) {
    let (mut requests, room) = (JoinSet::new(), Arc::new(Semaphore::new(2 * MAX_PENDING_REQUESTS)));
    while let Ok(item) = frame::read(&mut reader).await {
        while requests.try_join_next().is_some() {}
        let Item::Request(request) = item else {
            if events.send(item).await.is_err() {
                return;
            }
            continue;
        };
        let Ok(permit) = Arc::clone(&room).try_acquire_owned() else { return };
        let (grant, outgoing, stored) = (grants.get(request.repository as usize).cloned(), outgoing.clone(), Arc::clone(&stored));
        requests.spawn(async move {
            let is_snapshot = request.operation() == StorageOperation::StoragePut && request.kind() == RepositoryFile::FileSnapshot;
            let (id, snapshot) = (request.id, is_snapshot.then(|| (request.repository, request.name.clone())));
            let outcome = match grant {
                Some(grant) => grant.perform(request).await,
                None => Err("this job has no access to that repository".to_owned()),
            };
            stored.lock().unwrap_or_else(PoisonError::into_inner).extend(snapshot.filter(|_| outcome.is_ok()));
            // Nobody needs the response if the job has ended.
            let _ = outgoing.send(Item::Response(respond(id, outcome))).await;
            drop(permit);
        });
    }
}
