//! Streams service and task logs in Docker's multiplexed format. If the stream breaks, for example
//! on a leader change, it resumes at the same position.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use cluster_api::pb;
use cluster_api::pb::logs_response::Item;
use cluster_client::{Client, LogCursor, ServiceView, call_with_timeout};
use cluster_types::ServiceId;
use futures::{StreamExt as _, stream};
use jiff::Timestamp;
use tonic::Streaming;

use super::{cache, tasks};
use crate::engine::Engine;
use crate::wire::{ApiError, ApiResult, Call, frame, reply};

/// The maximum number of hosts and tasks whose logs are reported as missing.
const MAX_NOTICES: usize = 16;
/// The size of the pieces in which a long line is stored, and the size up to which they are joined.
const PIECE_BYTES: usize = 16 << 10;
const MAX_LINE_BYTES: usize = 1 << 20;
/// The stream ID that the Docker daemon uses for its own errors.
const SYSTEM_ERROR_STREAM: u8 = 3;

pub(super) async fn service_logs(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let service = cache::find_one::<ServiceView>(&engine.client, &call.object).await?.service;
    let style = LogFormat::new(&call, service.id, service.spec.task.container.tty)?;
    send(&engine.client, call, service.id.to_string(), style).await
}

pub(super) async fn task_logs(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let moment = cache::snapshot(engine).await?;
    let task = tasks::find_task(&moment.client, &call.object).await?.task;
    let spec = moment.spec(task.service, task.spec_version).await?;
    let style = LogFormat::new(&call, task.service, spec.is_some_and(|written| written.spec.task.container.tty))?;
    send(&engine.client, call, task.id.to_string(), style).await
}

async fn send(client: &Client, call: Call, reference: String, style: LogFormat) -> ApiResult {
    // `all`, or any other non-numeric value, means no limit.
    let tail = call.param("tail").parse().ok();
    let since_ms = Some(style.since_ns / 1_000_000).filter(|since| *since > 0);
    let asked = pb::LogsRequest { reference, follow: call.flag("follow"), tail, since_ms, ..Default::default() };
    let begun_ms = Timestamp::now().as_millisecond().unsigned_abs();
    let items = Some(call_with_timeout(client.control().logs(asked.clone())).await?);
    let media_type = frame::media_type(style.has_terminal, call.version);
    let log = LogStream {
        client: client.clone(),
        asked,
        begun_ms,
        items,
        printed: LogCursor::default(),
        notices: BTreeSet::new(),
        pieces: BTreeMap::new(),
        style,
    };
    reply::stream(media_type, stream::try_unfold(log, |mut log| async move { Ok(log.next().await?.map(|bytes| (bytes, log))) }).boxed())
}

struct LogStream {
    client: Client,
    asked: pb::LogsRequest,
    begun_ms: u64,
    /// `None` after the stream has ended.
    items: Option<Streaming<pb::LogsResponse>>,
    printed: LogCursor,
    /// The reasons why lines are missing.
    notices: BTreeSet<String>,
    /// The start of each unfinished long line, by task and stream. The Docker CLI expects the
    /// prefixes in every frame, so the pieces of a line are sent in one frame.
    pieces: BTreeMap<(String, bool), pb::LogLine>,
    style: LogFormat,
}

impl LogStream {
    async fn next(&mut self) -> io::Result<Option<Bytes>> {
        while let Some(items) = &mut self.items {
            match items.message().await.map(|message| message.map(|message| message.item)) {
                Ok(Some(Some(Item::Line(line)))) if self.printed.record(&line) && self.style.includes(&line) => {
                    if let Some(line) = self.join(line) {
                        return Ok(Some(self.style.write(&line)));
                    }
                }
                Ok(Some(Some(Item::Notice(notice)))) if self.notices.len() < MAX_NOTICES => {
                    self.notices.insert(format!("{}: {}", notice.node, notice.text));
                }
                Ok(Some(_)) => {}
                Ok(None) => self.items = None,
                Err(_) => Box::pin(self.reconnect()).await?,
            }
        }
        Ok(self.pieces.pop_first().map(|(_, line)| self.style.write(&line)).or_else(|| self.incomplete_warning()))
    }

    /// Appends a piece to its line, and returns the line if it is complete.
    fn join(&mut self, piece: pb::LogLine) -> Option<pb::LogLine> {
        let (key, continues) = ((piece.task.clone(), piece.stderr), piece.partial && piece.text.len() > PIECE_BYTES / 2);
        let line = match self.pieces.remove(&key) {
            Some(start) => pb::LogLine { text: [&start.text[..], &piece.text[..]].concat(), at_ns: start.at_ns, ..piece },
            None => piece,
        };
        if !continues || line.text.len() >= MAX_LINE_BYTES {
            return Some(line);
        }
        self.pieces.insert(key, line);
        None
    }

    async fn reconnect(&mut self) -> io::Result<()> {
        let (client, rest) = (&self.client, self.printed.resume_request(&self.asked, self.begun_ms));
        let open = || async { call_with_timeout(client.control().logs(rest.clone())).await };
        self.items = match client.reconnect(rest.follow, open).await.map_err(ApiError::from) {
            Ok(items) => Some(items),
            // The service was removed, so its log has ended.
            Err(fault) if fault.status == 404 => None,
            Err(fault) => return Err(io::Error::other(fault.message)),
        };
        Ok(())
    }

    /// Returns the warning that Docker sends at the end of an incomplete log.
    fn incomplete_warning(&mut self) -> Option<Bytes> {
        let why = Vec::from_iter(std::mem::take(&mut self.notices)).join(", ");
        let words = format!("warning: incomplete log stream. some logs could not be retrieved for the following reasons: {why}\n");
        let mut bytes = Vec::from(frame::output(self.style.has_terminal, true, words.as_bytes()));
        if !self.style.has_terminal {
            bytes[0] = SYSTEM_ERROR_STREAM;
        }
        (!why.is_empty()).then(|| bytes.into())
    }
}

/// The line selection and formatting options.
struct LogFormat {
    stdout: bool,
    stderr: bool,
    since_ns: u64,
    timestamps: bool,
    /// The service ID, if each line should be prefixed with its node, service and task.
    details: Option<ServiceId>,
    has_terminal: bool,
}

impl LogFormat {
    fn new(call: &Call, service: ServiceId, has_terminal: bool) -> Result<Self, ApiError> {
        let (stdout, stderr) = (call.flag("stdout"), call.flag("stderr"));
        if !stdout && !stderr {
            return Err(ApiError::bad_request("Bad parameters: you must choose at least one stream"));
        }
        let (since_ns, details) = (call.timestamp("since")?.unwrap_or_default(), call.flag("details").then_some(service));
        Ok(Self { stdout, stderr, since_ns, timestamps: call.flag("timestamps"), details, has_terminal })
    }

    fn includes(&self, line: &pb::LogLine) -> bool {
        line.at_ns >= self.since_ns && if line.stderr { self.stderr } else { self.stdout }
    }

    fn write(&self, line: &pb::LogLine) -> Bytes {
        let at = self.timestamps.then(|| format!("{:.9} ", Timestamp::from_nanosecond(line.at_ns.into()).unwrap_or_default()));
        let whose = self.details.map(|service| {
            format!("com.docker.swarm.node.id={},com.docker.swarm.service.id={service},com.docker.swarm.task.id={} ", line.node, line.task)
        });
        let end: &[u8] = if line.partial { b"" } else { b"\n" };
        let bytes = [at.unwrap_or_default().as_bytes(), whose.unwrap_or_default().as_bytes(), &line.text[..], end].concat();
        frame::output(self.has_terminal, line.stderr, &bytes)
    }
}
