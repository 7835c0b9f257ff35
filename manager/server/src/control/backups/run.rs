//! One operation in progress, and the stream of its progress to the client.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use cluster_api::{ApiError, pb};
use cluster_backup_store::{Process, ProcessEvent};
use cluster_state::View;
use cluster_types::{Change, RequestId, Timestamp};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::failed;
use super::failed_holders::FailedHolders;
use crate::control::ControlService;
use crate::control::volume::migration::MoveGuard;
use crate::request::IdempotencyKey;

/// The number of messages that are buffered for a slow client.
const PROGRESS_BUFFER: usize = 8;
/// The interval for polling the state while an operation waits.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a backup process may work without any progress, which usually means that a command hangs.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(3_600);
/// The amount of data that counts as progress. A command that waits in a loop prints less than this.
const MIN_PROGRESS_BYTES: u64 = 64 << 10;

/// The messages of an operation for its client.
pub(crate) type ProgressStream = BoxStream<'static, Result<pb::BackupProgress, Status>>;

/// An operation. Its scratch objects are removed, and its stopped tasks restarted, once it is dropped.
pub(super) struct Run {
    pub(super) control: ControlService,
    pub(super) failed_holders: FailedHolders,
    guard: MoveGuard,
    client: Option<mpsc::Sender<Result<pb::BackupProgress, Status>>>,
    /// The time of the last progress, in milliseconds.
    progressed: AtomicU64,
    /// The number of bytes that the activity had processed by then.
    done: AtomicU64,
}

/// Runs an operation for as long as its client is connected and this manager is the leader.
pub(super) fn stream<F>(control: &ControlService, work: impl FnOnce(Run) -> F) -> Result<ProgressStream, ApiError>
where
    F: Future<Output = Result<(), ApiError>> + Send + 'static,
{
    let term = control.core.term().ok_or_else(|| control.core.not_leader_error())?;
    let (client, messages) = mpsc::channel(PROGRESS_BUFFER);
    let work = work(Run { client: Some(client.clone()), ..Run::new(control) });
    cluster_async::spawn(crate::authors::inherited(async move {
        let outcome = tokio::select! {
            outcome = work => outcome,
            () = client.closed() => return,
            () = term.ended.cancelled() => Err(ApiError::unavailable("the leader changed during the operation").hint("run the command again")),
        };
        // The client may have disconnected.
        let _ = client.send(outcome.map(|()| pb::BackupProgress { is_done: true, ..Default::default() }).map_err(Status::from)).await;
    }));
    Ok(ReceiverStream::new(messages).boxed())
}

impl Run {
    /// Begins an operation without a client.
    pub(super) fn new(control: &ControlService) -> Self {
        Self {
            control: control.clone(),
            failed_holders: FailedHolders::default(),
            guard: MoveGuard::begin(&control.moves),
            client: None,
            progressed: AtomicU64::default(),
            done: AtomicU64::default(),
        }
    }

    /// Begins a part of this operation that has scratch objects of its own.
    pub(super) fn part(&self) -> Self {
        Self { client: self.client.clone(), ..Self::new(&self.control) }
    }

    pub(super) fn id(&self) -> RequestId {
        self.guard.id
    }

    pub(super) fn view(&self) -> Arc<View> {
        self.control.core.raft.view()
    }

    /// Applies changes atomically.
    pub(super) async fn propose(&self, changes: Vec<Change>) -> Result<Arc<View>, ApiError> {
        self.control.core.propose(IdempotencyKey::random(), changes).await
    }

    /// Waits until `check` returns a value for the current state.
    pub(super) async fn wait_for<T>(&self, mut check: impl FnMut(&View) -> Option<T>) -> T {
        loop {
            if let Some(value) = check(&self.view()) {
                return value;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Tells the client what is happening now, unless the client is slow.
    pub(super) fn activity(&self, activity: impl Into<String>) {
        self.record_progress(0);
        self.progress(pb::ProcessProgress { activity: activity.into(), ..Default::default() });
    }

    /// Returns when the operation last began an activity or processed [`MIN_PROGRESS_BYTES`].
    pub(super) fn progressed(&self) -> Timestamp {
        Timestamp(self.progressed.load(Ordering::Relaxed))
    }

    fn record_progress(&self, done: u64) {
        self.progressed.store(self.control.core.clock.now().0, Ordering::Relaxed);
        self.done.store(done, Ordering::Relaxed);
    }

    fn progress(&self, pb::ProcessProgress { activity, done, total, .. }: pb::ProcessProgress) {
        if done.abs_diff(self.done.load(Ordering::Relaxed)) >= MIN_PROGRESS_BYTES {
            self.record_progress(done);
        }
        if let Some(client) = &self.client {
            let _ = client.try_send(Ok(pb::BackupProgress { activity, done, total, ..Default::default() }));
        }
    }

    pub(super) async fn outcome(&self, outcome: String) {
        tracing::info!(outcome, "backups");
        self.send(pb::BackupProgress { outcome, ..Default::default() }).await;
    }

    pub(super) async fn warn(&self, warning: String) {
        tracing::warn!(warning, "backups");
        self.send(pb::BackupProgress { warning, ..Default::default() }).await;
    }

    pub(super) async fn send(&self, message: pb::BackupProgress) {
        if let Some(client) = &self.client {
            // The operation is canceled if the client has disconnected.
            let _ = client.send(Ok(message)).await;
        }
    }

    /// Waits for the result of a job, and passes its progress and its data to the client.
    pub(super) async fn finish(&self, process: &mut Process) -> Result<pb::JobResult, ApiError> {
        let stalled = |_| failed(format!("there was no progress for {} minutes", STALL_TIMEOUT.as_secs() / 60));
        let mut command_output = String::new();
        loop {
            let event = timeout_at(Instant::now() + STALL_TIMEOUT, process.next()).await.map_err(stalled)?;
            match event.map_err(|reason| failed(reason).output(&command_output))? {
                ProcessEvent::Progress(progress) => {
                    command_output.clone_from(&progress.command_output);
                    self.progress(progress);
                }
                ProcessEvent::Data(data) => self.send(pb::BackupProgress { data, ..Default::default() }).await,
                ProcessEvent::Done(result) => return Ok(result),
                ProcessEvent::Transfer(_) | ProcessEvent::Response(_) | ProcessEvent::PhaseEnd => {}
            }
        }
    }
}
