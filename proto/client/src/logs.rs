//! Reads logs, and resumes after the last line when a change of leader interrupts the stream.

use std::time::Duration;

use cluster_api::pb;
use cluster_api::pb::logs_response::Item;
use cluster_async::compile_once;
use cluster_types::{LogFilter, Timestamp};
use tokio::time::Instant;
use tonic::{Code, Status, Streaming};

use crate::{Client, Exit, Failure, LogCursor, ServiceView};

/// How long after its end time a followed log waits for lines that are still on their way.
const LATE_LINES: Duration = Duration::from_secs(1);

/// An open log stream.
pub struct LogReader {
    client: Client,
    request: pb::LogsRequest,
    opened: Timestamp,
    items: Streaming<pb::LogsResponse>,
    cursor: LogCursor,
    filter: LogFilter,
    /// The time at which following ends.
    deadline: Option<Instant>,
}

impl LogReader {
    /// Opens a stream at the time `now`.
    #[compile_once]
    pub async fn open(client: &Client, mut request: pb::LogsRequest, now: Timestamp) -> Result<Self, Failure> {
        let filter = LogFilter::new(None, request.until_ms, &request.pattern).map_err(Failure::usage)?;
        if request.since_ms.zip(request.until_ms).is_some_and(|(since, until)| since > until) {
            return Err(Failure::usage("the time range ends before it starts").fix("give the earlier time first: --since 3d --until 2d"));
        }
        request.follow &= request.until_ms.is_none_or(|until| until > now.0);
        let remaining = request.until_ms.filter(|_| request.follow).map(|until| Timestamp(until).since(now) + LATE_LINES);
        let deadline = remaining.and_then(|remaining| Instant::now().checked_add(remaining));
        let items = match client.control().logs(request.clone()).await {
            Ok(items) => items.into_inner(),
            Err(status) => return Err(explain(client, &request, status).await),
        };
        Ok(Self { client: client.clone(), request, opened: now, items, cursor: LogCursor::default(), filter, deadline })
    }

    /// Returns the next line or notice, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Item>, Failure> {
        match self.deadline {
            Some(deadline) => tokio::time::timeout_at(deadline, self.receive()).await.unwrap_or(Ok(None)),
            None => self.receive().await,
        }
    }

    async fn receive(&mut self) -> Result<Option<Item>, Failure> {
        loop {
            match self.items.message().await.map(|response| response.map(|response| response.item)) {
                Ok(None) => return Ok(None),
                Ok(Some(Some(Item::Line(line)))) if self.filter.matches(line.at_ns, &line.text) && self.cursor.record(&line) => {
                    // The rest of a long line may not match the pattern, so each part stands alone.
                    return Ok(Some(Item::Line(pb::LogLine { partial: line.partial && self.request.pattern.is_empty(), ..line })));
                }
                Ok(Some(Some(Item::Line(_)) | None)) => {}
                Ok(Some(notice)) => return Ok(notice),
                Err(status) if status.code() == Code::NotFound => return Err(explain(&self.client, &self.request, status).await),
                Err(_) => {
                    let (client, rest) = (&self.client, &self.cursor.resume_request(&self.request, self.opened.0));
                    let open = || async move { Ok(client.control().logs(rest.clone()).await?.into_inner()) };
                    self.items = client.reconnect(self.request.follow, open).await?;
                }
            }
        }
    }
}

/// Adds suggestions to the error for an unknown name.
async fn explain(client: &Client, request: &pb::LogsRequest, status: Status) -> Failure {
    let (failure, name) = (Failure::from(status), &request.reference);
    if failure.exit != Exit::NotFound || !request.more.is_empty() {
        return failure;
    }
    let failure = client.suggest::<ServiceView>(name, failure).await;
    if request.archives { failure } else { failure.fix(format!("for a service that was removed: cluster logs --since 14d {name}")) }
}
