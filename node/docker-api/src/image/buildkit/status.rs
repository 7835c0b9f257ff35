//! Converts build events to BuildKit status messages. The whole vertex is resent whenever a step
//! changes.

use std::collections::BTreeMap;

use cluster_api::pb::BuildEvent;
use futures::stream::{self, BoxStream, StreamExt as _};
use tokio::sync::mpsc;

use super::messages::{Log, StatusResponse, Time, Vertex};
use crate::image::build::Event;

/// Streams status messages until the build ends. `kept` is not dropped until the stream is dropped.
pub(super) fn reports(mut events: mpsc::Receiver<Event>, kept: impl Send + 'static) -> BoxStream<'static, StatusResponse> {
    // Make the digests unique per build, because a client shows all its builds together and merges
    // steps with the same digest.
    let mut steps = Steps { build: cluster_client::request_id(), open: BTreeMap::new() };
    let events = stream::poll_fn(move |context| {
        let _ = &kept;
        events.poll_recv(context)
    });
    events.map(move |event| steps.report(event)).boxed()
}

struct Steps {
    build: String,
    open: BTreeMap<u32, Vertex>,
}

impl Steps {
    fn report(&mut self, event: Event) -> StatusResponse {
        let (now, digest) = (jiff::Timestamp::now(), format!("step:{}-{}", self.build, event.step));
        let time = Some(Time { seconds: now.as_second(), nanos: now.subsec_nanosecond() });
        let step = match event.event() {
            BuildEvent::Line => {
                let line = Log { vertex: digest, time, stream: if event.stderr { 2 } else { 1 }, text: (event.line + "\n").into_bytes() };
                return StatusResponse { lines: vec![line], ..StatusResponse::default() };
            }
            BuildEvent::Began => {
                Some(self.open.entry(event.step).or_insert(Vertex { digest, name: event.line, started: time, ..Vertex::default() }).clone())
            }
            end => {
                let error = if end == BuildEvent::Failed { "the step failed" } else { "" }.to_owned();
                self.open.remove(&event.step).map(|step| Vertex { completed: time, is_cached: end == BuildEvent::Cached, error, ..step })
            }
        };
        StatusResponse { steps: step.into_iter().collect(), ..StatusResponse::default() }
    }
}
