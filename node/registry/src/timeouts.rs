//! Timeouts for HTTP bodies, so that an untrusted peer cannot hold a connection indefinitely by
//! sending nothing or very little.

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::unfold;
use futures::{Stream, StreamExt as _};
use tokio::time::{Instant, timeout};

/// The maximum time without receiving data.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The minimum average transfer rate. The first `IDLE_TIMEOUT` of a transfer is not counted.
const MIN_BYTES_PER_SECOND: u64 = 1024;

/// Wraps a stream so that it ends with an error if it stalls or is too slow.
pub(crate) fn with_timeouts<S, E>(stream: S) -> impl Stream<Item = Result<Bytes, String>> + Send
where
    S: Stream<Item = Result<Bytes, E>> + Send,
    E: Display,
{
    let began = Instant::now();
    unfold((Box::pin(stream), 0, true), move |(mut stream, mut length, goes_on)| async move {
        if !goes_on {
            return None;
        }
        let piece = match timeout(IDLE_TIMEOUT, stream.next()).await {
            Ok(None) => return None,
            Ok(Some(piece)) => piece.map_err(|error| error.to_string()),
            Err(_) => Err(format!("no data was received for {} s", IDLE_TIMEOUT.as_secs())),
        };
        length += piece.as_ref().map_or(0, |piece| piece.len() as u64);
        let piece =
            piece.and_then(
                |piece| if meets_min_rate(began.elapsed(), length) { Ok(piece) } else { Err("the transfer was too slow".to_owned()) },
            );
        let goes_on = piece.is_ok();
        Some((piece, (stream, length, goes_on)))
    })
}

fn meets_min_rate(passed: Duration, length: u64) -> bool {
    length >= passed.saturating_sub(IDLE_TIMEOUT).as_secs().saturating_mul(MIN_BYTES_PER_SECOND)
}
