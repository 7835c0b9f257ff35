//! Streams a container's logs. Each reader only keeps a position in the log files, so a slow reader
//! causes no buffering.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster_runtime::{LogLine, LogOptions, Runtime as _};
use cluster_standalone::now_ns;
use cluster_types::LogDriver;
use futures::{StreamExt as _, TryStreamExt as _};

use super::find_container;
use crate::engine::Engine;
use crate::wire::hijack::AttachOptions;
use crate::wire::{ApiError, ApiResult, Call, frame, go, reply};

/// The maximum number of lines in one write.
const MAX_BATCH_LINES: usize = 16;

pub(super) async fn logs(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, container) = find_container(engine, &call).await?;
    let spec = &container.desired.spec.container;
    let wanted = AttachOptions { has_terminal: spec.tty, input: false, output: call.flag("stdout"), errors: call.flag("stderr") };
    if !wanted.output && !wanted.errors {
        return Err(ApiError::bad_request("Bad parameters: you must choose at least one stream"));
    }
    if spec.logging.driver == LogDriver::None {
        return Err(ApiError::not_implemented("configured logging driver does not support reading"));
    }
    let until = call.timestamp("until")?.unwrap_or(u64::MAX);
    let left = until.checked_sub(now_ns()).filter(|_| call.flag("follow") && container.state.phase.has_process());
    let options = LogOptions { follow: left.is_some(), tail: call.param("tail").parse().ok(), since_ns: call.timestamp("since")? };
    let lines = plain.runtime().logs(container.task, options).await.map_err(ApiError::internal)?;
    let lines = lines.take_until(tokio::time::sleep(left.map_or(Duration::MAX, Duration::from_nanos)));
    let lines =
        lines.try_filter(move |line| std::future::ready(line.at_ns <= until && if line.stderr { wanted.errors } else { wanted.output }));
    let (has_times, has_details) = (call.flag("timestamps"), call.flag("details"));
    // A long line is stored in pieces, of which only the first gets the prefixes.
    let mut is_continued = [false; 2];
    let frames = lines.map_ok(move |line| {
        let is_first = !std::mem::replace(&mut is_continued[usize::from(line.stderr)], line.partial);
        frame::output(wanted.has_terminal, line.stderr, &format_line(&line, has_times && is_first, has_details && is_first))
    });
    let batches = frames.map_err(io::Error::other).ready_chunks(MAX_BATCH_LINES);
    reply::stream(
        frame::media_type(spec.tty, call.version),
        batches.map(|batch| Ok(Bytes::from(batch.into_iter().collect::<io::Result<Vec<_>>>()?.concat()))),
    )
}

/// Formats a log line, with the timestamp and details prefixes if requested.
pub(super) fn format_line(line: &LogLine, has_time: bool, has_details: bool) -> Vec<u8> {
    let time = if has_time { go::time(line.at_ns) + " " } else { String::new() };
    [time.as_bytes(), if has_details { b" " } else { b"" }, &line.text, if line.partial { b"" } else { b"\n" }].concat()
}
