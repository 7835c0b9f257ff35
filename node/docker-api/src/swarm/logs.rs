//! Streams service and task logs in Docker's multiplexed format. If the stream breaks, for example
//! on a leader change, it resumes at the same position.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use cluster_api::pb;
use cluster_api::pb::logs_response::Item;
use cluster_client::{Client, Printed, ServiceView, answer};
use cluster_types::ServiceId;
use futures::{StreamExt as _, stream};
use jiff::Timestamp;
use tonic::Streaming;

use super::{memory, tasks};
use crate::engine::Engine;
use crate::wire::{Answer, Call, Fault, frame, reply};

/// The maximum number of hosts and tasks that are reported as missing.
const NOTICES: usize = 16;
/// The stream ID that the Docker daemon uses for its own errors.
const SYSTEM: u8 = 3;

pub(super) async fn of_service(engine: &Arc<Engine>, call: Call) -> Answer {
    let service = memory::one::<ServiceView>(&engine.client, &call.object).await?.service;
    let style = Style::new(&call, service.id, service.spec.task.container.tty)?;
    send(&engine.client, call, service.id.to_string(), style).await
}

pub(super) async fn of_task(engine: &Arc<Engine>, call: Call) -> Answer {
    let moment = memory::now(engine).await?;
    let task = tasks::one(&moment.client, &call.object).await?.task;
    let spec = moment.spec(task.service, task.spec_version).await?;
    let style = Style::new(&call, task.service, spec.is_some_and(|written| written.spec.task.container.tty))?;
    send(&engine.client, call, task.id.to_string(), style).await
}

async fn send(client: &Client, call: Call, reference: String, style: Style) -> Answer {
    // `all`, or any other non-numeric value, means no limit.
    let tail = call.text("tail").parse().ok();
    let since_ms = Some(style.since_ns / 1_000_000).filter(|since| *since > 0);
    let asked = pb::LogsRequest { reference, follow: call.flag("follow"), tail, since_ms, ..Default::default() };
    let begun_ms = Timestamp::now().as_millisecond().unsigned_abs();
    let items = Some(answer(client.control().logs(asked.clone())).await?);
    let media_type = frame::media_type(style.has_terminal, call.version);
    let log = Log { client: client.clone(), asked, begun_ms, items, printed: Printed::default(), notices: BTreeSet::new(), style };
    reply::stream(media_type, stream::try_unfold(log, |mut log| async move { Ok(log.next().await?.map(|bytes| (bytes, log))) }).boxed())
}

struct Log {
    client: Client,
    asked: pb::LogsRequest,
    begun_ms: u64,
    /// `None` after the stream has ended.
    items: Option<Streaming<pb::LogsResponse>>,
    printed: Printed,
    /// The reasons why lines are missing.
    notices: BTreeSet<String>,
    style: Style,
}

impl Log {
    async fn next(&mut self) -> io::Result<Option<Bytes>> {
        while let Some(items) = &mut self.items {
            match items.message().await.map(|message| message.map(|message| message.item)) {
                Ok(Some(Some(Item::Line(line)))) if self.printed.take(&line) && self.style.shows(&line) => {
                    return Ok(Some(self.style.write(&line)));
                }
                Ok(Some(Some(Item::Notice(notice)))) if self.notices.len() < NOTICES => {
                    self.notices.insert(format!("{}: {}", notice.node, notice.text));
                }
                Ok(Some(_)) => {}
                Ok(None) => self.items = None,
                Err(_) => Box::pin(self.go_on()).await?,
            }
        }
        Ok(self.missing())
    }

    async fn go_on(&mut self) -> io::Result<()> {
        let (client, rest) = (&self.client, self.printed.go_on(&self.asked, self.begun_ms));
        let open = || async { answer(client.control().logs(rest.clone())).await };
        self.items = match client.again(rest.follow, open).await.map_err(Fault::from) {
            Ok(items) => Some(items),
            // The service was removed, so its log has ended.
            Err(fault) if fault.status == 404 => None,
            Err(fault) => return Err(io::Error::other(fault.message)),
        };
        Ok(())
    }

    /// Returns the warning that Docker sends at the end of an incomplete log.
    fn missing(&mut self) -> Option<Bytes> {
        let why = Vec::from_iter(std::mem::take(&mut self.notices)).join(", ");
        let words = format!("warning: incomplete log stream. some logs could not be retrieved for the following reasons: {why}\n");
        let mut bytes = Vec::from(frame::output(self.style.has_terminal, true, words.as_bytes()));
        if !self.style.has_terminal {
            bytes[0] = SYSTEM;
        }
        (!why.is_empty()).then(|| bytes.into())
    }
}

/// The line selection and formatting options.
struct Style {
    stdout: bool,
    stderr: bool,
    since_ns: u64,
    timestamps: bool,
    /// The service ID, if each line should be prefixed with its node, service and task.
    details: Option<ServiceId>,
    has_terminal: bool,
}

impl Style {
    fn new(call: &Call, service: ServiceId, has_terminal: bool) -> Result<Self, Fault> {
        let (stdout, stderr) = (call.flag("stdout"), call.flag("stderr"));
        if !stdout && !stderr {
            return Err(Fault::bad("Bad parameters: you must choose at least one stream"));
        }
        let (since_ns, details) = (call.moment("since")?.unwrap_or_default(), call.flag("details").then_some(service));
        Ok(Self { stdout, stderr, since_ns, timestamps: call.flag("timestamps"), details, has_terminal })
    }

    fn shows(&self, line: &pb::LogLine) -> bool {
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
