//! Keeps this manager's stored history complete: it writes the events, and copies what it lacks from
//! the other managers. The disk is accessed only on blocking threads.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::ApiError;
use cluster_api::pb::history_client::HistoryClient;
use cluster_async::spawn_blocking;
use cluster_history::{History, SAMPLE_INTERVAL_MS};
use cluster_types::NodeState;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::core::{Core, LeaderLocation};
use crate::event_history::{EventCursor, EventHistory};

/// How long events are collected before they are written.
const EVENT_BATCH_DELAY: Duration = Duration::from_secs(1);
/// The delay before a failed write of events is repeated.
const EVENT_RETRY_DELAY: Duration = Duration::from_secs(30);
/// The leader's records are copied after each sample, and those of followers after this many.
const FOLLOWER_ROUNDS: u64 = 6;
/// How long copying from one manager may take. The next round continues where it stopped.
const COPY_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a client that does not read its response may occupy a thread.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);

/// Maintains the history until the future is dropped.
pub(crate) async fn maintain(core: &Core, recent: &EventHistory) {
    if let Some(history) = &core.history {
        tokio::join!(store_events(history, recent), copy_from_managers(core, history));
    }
}

/// Runs a blocking operation on the history.
pub(crate) async fn access<T: Send + 'static>(
    history: &Arc<History>,
    work: impl FnOnce(&History) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let history = Arc::clone(history);
    spawn_blocking(move || work(&history)).await?
}

/// Streams the items that a blocking read passes to its callback.
pub(crate) fn read_in_background<T: Send + 'static>(
    core: &Core,
    read: impl FnOnce(&History, &dyn Fn(T) -> io::Result<()>) -> io::Result<()> + Send + 'static,
) -> Result<BoxStream<'static, Result<T, Status>>, ApiError> {
    let history = core.history.clone().ok_or_else(|| ApiError::precondition("this manager stores no history"))?;
    let ((sender, items), runtime) = (mpsc::channel(4), tokio::runtime::Handle::current());
    cluster_async::spawn(async move {
        let errors = sender.clone();
        let send = move |item| runtime.block_on(sender.send_timeout(Ok(item), SEND_TIMEOUT)).map_err(|_| io::ErrorKind::TimedOut.into());
        let error = match access(&history, move |history| read(history, &send)).await {
            Ok(()) => return,
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => ApiError::precondition(error.to_string()),
            Err(error) if error.kind() == io::ErrorKind::TimedOut => ApiError::unavailable("the client did not read the history in time"),
            Err(error) => ApiError::internal(format!("cannot read the history: {error}")),
        };
        drop(errors.send(Err(error.into())).await);
    });
    Ok(ReceiverStream::new(items).boxed())
}

async fn store_events(history: &Arc<History>, recent: &EventHistory) {
    let (mut changes, mut stored) = (recent.subscribe(), EventCursor::default());
    changes.mark_changed();
    while changes.changed().await.is_ok() {
        let events = recent.buffer().all_after(stored);
        let Some(end) = events.last().map(|last| last.place) else { continue };
        match access(history, move |history| history.record_events(events.iter().map(|event| event.message()))).await {
            Ok(()) => stored = end,
            Err(error) => {
                tracing::debug!(%error, "failed to store events");
                changes.mark_changed();
                sleep(EVENT_RETRY_DELAY).await;
            }
        }
        sleep(EVENT_BATCH_DELAY).await;
    }
}

async fn copy_from_managers(core: &Core, history: &Arc<History>) {
    for round in 0_u64.. {
        // The leader stores a sample early in each interval.
        sleep(Duration::from_millis(SAMPLE_INTERVAL_MS - (core.clock.now().0 + SAMPLE_INTERVAL_MS * 3 / 4) % SAMPLE_INTERVAL_MS)).await;
        if let LeaderLocation::At(leader) = core.leader() {
            try_copy_from(core, history, leader).await;
        }
        if round.is_multiple_of(FOLLOWER_ROUNDS) {
            // A manager can compare its records only once it has caught up with the leader.
            sleep(Duration::from_millis(SAMPLE_INTERVAL_MS / 4)).await;
            let now = core.earliest_time();
            if let Err(error) = access(history, move |history| history.expire(now)).await {
                tracing::warn!(%error, "failed to delete expired history");
            }
            for address in other_managers(core) {
                try_copy_from(core, history, address).await;
            }
        }
    }
}

async fn try_copy_from(core: &Core, history: &Arc<History>, address: SocketAddr) {
    if let Ok(Err(error)) = timeout(COPY_TIMEOUT, copy_from(core, history, address)).await {
        tracing::debug!(%address, %error, "failed to copy history from a manager");
    }
}

fn other_managers(core: &Core) -> Vec<SocketAddr> {
    let view = core.raft.view();
    let others = view.nodes().filter(|node| node.id != core.node && node.status.state == NodeState::Ready);
    others.filter_map(|node| Some(node.manager.as_ref()?.address)).collect()
}

async fn copy_from(core: &Core, history: &Arc<History>, address: SocketAddr) -> Result<(), Status> {
    let inventory = access(history, History::inventory).await?;
    let mut batches = HistoryClient::new(core.channel(address)?).fetch(inventory).await?.into_inner();
    while let Some(batch) = batches.message().await? {
        access(history, move |history| history.merge(&batch)).await?;
    }
    Ok(())
}
