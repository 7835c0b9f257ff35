//! Streams the logs of this node's containers from the runtime to a manager on request. Logs never
//! pass through Raft.
//!
//! The number of subscriptions and of lines per message is limited, and lines are read only as fast
//! as the manager accepts them. A subscription ends when its client disconnects or the session
//! ends.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::merge::{LogMerger, Timestamped};
use cluster_api::pb;
use cluster_api::pb::dispatcher_client::DispatcherClient;
use cluster_runtime::log::archive::{FoundLine, LogSearch};
use cluster_runtime::{LogLine, LogOptions, LogStream, Runtime, RuntimeError, SearchResults};
use cluster_types::{LogFilter, TaskId};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Channel;

use crate::data_path::DataPath;

/// The maximum number of concurrent subscriptions. Each one follows the log files of its
/// containers.
const MAX_SUBSCRIPTIONS: usize = 64;
/// The maximum number of lines in a message. At 16 KiB per line, this is half of the maximum
/// message size.
const MAX_LINES_PER_MESSAGE: usize = 32;
/// The number of messages that can be queued. A slow client slows down the reading of logs, but
/// never the containers that write them.
const OUTGOING_QUEUE_CAPACITY: usize = 4;
/// How long a line is held back for merging, in case another container produces a line with an
/// earlier timestamp.
const MERGE_DELAY: Duration = Duration::from_millis(50);
/// How long a manager may take to accept the end of the stream.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Publishes the logs that a session requests. Dropping it with the session closes all its streams.
pub(crate) struct LogPublisher {
    channel: Channel,
    sources: LogSources,
    open: BTreeMap<String, AbortOnDropHandle<()>>,
}

/// The sources of log lines: container output and the router's access log.
#[derive(Clone)]
struct LogSources {
    runtime: Arc<dyn Runtime>,
    data_path: Arc<dyn DataPath>,
}

impl LogPublisher {
    pub(crate) fn new(channel: Channel, runtime: Arc<dyn Runtime>, data_path: Arc<dyn DataPath>) -> Self {
        Self { channel, sources: LogSources { runtime, data_path }, open: BTreeMap::new() }
    }

    /// Starts publishing a subscription. Does nothing if the subscription is already open or the
    /// limit is reached.
    pub(crate) fn open(&mut self, wanted: pb::LogsWanted) {
        self.open.retain(|_, publishing| !publishing.is_finished());
        if self.open.len() >= MAX_SUBSCRIPTIONS {
            return tracing::warn!(subscription = wanted.subscription, "too many concurrent log subscriptions; ignoring a new one");
        }
        let (channel, sources) = (self.channel.clone(), self.sources.clone());
        self.open
            .entry(wanted.subscription.clone())
            .or_insert_with(|| AbortOnDropHandle::new(cluster_async::spawn(publish(channel, sources, wanted))));
    }

    /// Ends a subscription whose client has disconnected.
    pub(crate) fn close(&mut self, subscription: &str) {
        self.open.remove(subscription);
    }
}

async fn publish(channel: Channel, sources: LogSources, wanted: pb::LogsWanted) {
    let subscription = wanted.subscription.clone();
    let (outgoing, messages) = mpsc::channel(OUTGOING_QUEUE_CAPACITY);
    let mut client = DispatcherClient::new(channel);
    let call = client.publish_logs(ReceiverStream::new(messages));
    let feed = feed(sources, wanted, outgoing);
    let end = async {
        let (mut call, mut feed) = (std::pin::pin!(call), std::pin::pin!(feed));
        tokio::select! {
            answer = &mut call => return answer.map(drop),
            () = &mut feed => {}
        }
        tokio::time::timeout(CLOSE_TIMEOUT, call)
            .await
            .unwrap_or_else(|_| Err(tonic::Status::deadline_exceeded("timed out waiting for a response")))
            .map(drop)
    };
    if let Err(status) = end.await {
        tracing::debug!(subscription, code = %status.code(), message = status.message(), "log stream ended early");
    }
}

/// Batches lines into messages until the logs end or the receiver is dropped.
async fn feed(sources: LogSources, wanted: pb::LogsWanted, outgoing: mpsc::Sender<pb::PublishLogsRequest>) {
    let empty = || pb::PublishLogsRequest { subscription: wanted.subscription.clone(), ..pb::PublishLogsRequest::default() };
    let (lines, first) = match search(&*sources.runtime, &wanted).await {
        Ok(Some(found)) => {
            (found.lines.map(TaggedLine::from).boxed(), pb::PublishLogsRequest { archives: Vec::from_iter(found.services), ..empty() })
        }
        Ok(None) => {
            let (lines, notices) = open_all(&sources, &wanted).await;
            (lines.boxed(), pb::PublishLogsRequest { notices, ..empty() })
        }
        // Without a first message, the manager tells the reader that this node's logs are missing.
        Err(error) => return tracing::warn!(%error, "failed to search the logs"),
    };
    // The first message is sent even if it is empty, to show that this node has responded.
    if outgoing.send(first).await.is_err() {
        return;
    }
    let mut chunks = lines.ready_chunks(MAX_LINES_PER_MESSAGE);
    while let Some(chunk) = chunks.next().await {
        let mut ready = empty();
        for TaggedLine { task, task_name, line } in chunk {
            match line {
                Ok(LogLine { at_ns, stderr, text, partial }) => {
                    ready.lines.push(pb::PublishedLine { task, at_ns, stderr, text, partial, task_name })
                }
                Err(error) => ready.notices.push(pb::TaskNotice { task_name, ..notice(&task, &error) }),
            }
        }
        if outgoing.send(ready).await.is_err() {
            return;
        }
    }
}

/// A log line or read error, with the task that it belongs to.
struct TaggedLine {
    task: String,
    /// The task's name if the line is from a search, and otherwise empty.
    task_name: String,
    line: Result<LogLine, RuntimeError>,
}

impl TaggedLine {
    fn new(task: &str, line: Result<LogLine, RuntimeError>) -> Self {
        Self { task: task.to_owned(), task_name: String::new(), line }
    }
}

impl From<FoundLine> for TaggedLine {
    fn from(FoundLine { origin, line }: FoundLine) -> Self {
        Self { task: origin.task.to_string(), task_name: format!("{}.{}", origin.service, origin.replica), line }
    }
}

impl Timestamped for TaggedLine {
    fn at_ns(&self) -> u64 {
        self.line.as_ref().map_or(0, |line| line.at_ns)
    }
}

/// Opens all requested logs and merges them by timestamp. Also returns a notice for each log that
/// cannot be read.
async fn open_all(sources: &LogSources, wanted: &pb::LogsWanted) -> (LogMerger<BoxStream<'static, TaggedLine>>, Vec<pb::TaskNotice>) {
    let since_ns = wanted.since_ms.map(|ms| ms.saturating_mul(1_000_000));
    let options = LogOptions { follow: wanted.follow, tail: wanted.tail, since_ns };
    let (mut lines, mut notices) = (LogMerger::new(MERGE_DELAY), Vec::new());
    for task in &wanted.tasks {
        match open_one(&*sources.runtime, task, options).await {
            Ok(log) => {
                let task = task.clone();
                lines.push(log.map(move |line| TaggedLine::new(&task, line)).boxed());
            }
            Err(error) => notices.push(notice(task, &error)),
        }
    }
    for service in wanted.requests.clone() {
        lines.push(sources.data_path.access_log(service.clone(), options).map(move |line| TaggedLine::new(&service, line)).boxed());
    }
    (lines, notices)
}

async fn open_one(runtime: &dyn Runtime, name: &str, options: LogOptions) -> Result<LogStream, RuntimeError> {
    let task: TaskId = name.parse().map_err(|error: cluster_types::id::InvalidId| RuntimeError::Rejected(error.to_string()))?;
    runtime.logs(task, options).await
}

/// Searches the archives, if the request asks for them and the runtime has them.
async fn search(runtime: &dyn Runtime, wanted: &pb::LogsWanted) -> Result<Option<SearchResults>, RuntimeError> {
    if wanted.archives.is_empty() {
        return Ok(None);
    }
    let filter = LogFilter::new(wanted.since_ms, wanted.until_ms, &wanted.pattern).map_err(RuntimeError::Rejected)?;
    runtime.search_logs(LogSearch { services: wanted.archives.clone(), filter, tail: wanted.tail }).await
}

fn notice(task: &str, error: &RuntimeError) -> pb::TaskNotice {
    pb::TaskNotice {
        task: task.to_owned(),
        text: error.to_string(),
        gone: matches!(error, RuntimeError::Missing(_)),
        task_name: String::new(),
    }
}
