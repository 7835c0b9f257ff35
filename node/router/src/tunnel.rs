//! Tunnels an upgraded connection by copying bytes in both directions until either side closes. A
//! tunnel counts as a request in flight.
//!
//! When the replica is draining, a WebSocket is closed with "service restart" between two messages,
//! if possible while the client is not waiting for a reply. Everything that the client still sends
//! reaches the replica.

use std::io;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader, copy, sink, split};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::io::InspectReader;

use crate::http1;
use crate::replica::InFlightRequest;
use crate::stats::RequestRecorder;

/// A WebSocket close frame with code 1012 (service restart).
const SERVICE_RESTART_FRAME: [u8; 4] = [0x88, 2, 0x03, 0xf4];
/// How long one direction may continue after the other has closed.
const HALF_CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Connects the client and the replica once the client's connection is upgraded.
pub(crate) async fn run(
    client: OnUpgrade,
    replica: Box<http1::Connection>,
    is_websocket: bool,
    open: InFlightRequest,
    mut note: RequestRecorder,
) {
    let Ok(client) = client.await else { return };
    let (from_client, mut to_client) = split(TokioIo::new(client));
    let (from_replica, mut to_replica) = replica.into_tunnel();
    let is_asked = AtomicBool::new(false);
    let mut up = pin!(async {
        copy(&mut InspectReader::new(from_client, |_| is_asked.store(true, Ordering::Relaxed)), &mut to_replica).await?;
        to_replica.shutdown().await
    });
    let mut down = pin!(async {
        let mut from_replica = InspectReader::new(from_replica, |bytes| note.add_sent_bytes(bytes.len()));
        if is_websocket {
            forward_websocket(from_replica, &mut to_client, &open, &is_asked).await?;
        } else {
            copy(&mut from_replica, &mut to_client).await?;
        }
        to_client.shutdown().await
    });
    // The results are ignored because no peer is left to report an error to.
    tokio::select! {
        ended = &mut up => if ended.is_ok() { drop(timeout(HALF_CLOSE_TIMEOUT, down).await) },
        ended = &mut down => if ended.is_ok() { drop(timeout(HALF_CLOSE_TIMEOUT, up).await) },
    }
}

/// Forwards the replica's WebSocket frames until it closes the connection or its drain deadline
/// arrives.
async fn forward_websocket(
    from: impl AsyncRead + Unpin,
    to: &mut (impl AsyncWrite + Unpin),
    open: &InFlightRequest,
    is_asked: &AtomicBool,
) -> io::Result<()> {
    let (mut from, mut frames, mut closing_time) = (BufReader::new(from), FrameTracker::default(), pin!(open.0.wait_for_stream_deadline()));
    let mut latest: Option<Instant> = None;
    while !(frames.is_between_messages() && latest.is_some_and(|latest| latest <= Instant::now() || !is_asked.load(Ordering::Relaxed))) {
        tokio::select! {
            bytes = from.fill_buf() => {
                let bytes = bytes?;
                let count = frames.advance(bytes, latest.is_some());
                if count == 0 {
                    return Ok(());
                }
                is_asked.store(false, Ordering::Relaxed);
                to.write_all(&bytes[..count]).await?;
                to.flush().await?;
                from.consume(count);
            }
            grace = &mut closing_time, if latest.is_none() => latest = Some(Instant::now() + grace),
            () = sleep_until(latest.unwrap_or_else(Instant::now)), if latest.is_some() && frames.is_between_messages() => {}
        }
    }
    to.write_all(&SERVICE_RESTART_FRAME).await?;
    to.flush().await?;
    timeout(HALF_CLOSE_TIMEOUT, copy(&mut from, &mut sink())).await?.map(drop)
}

/// Tracks the frame boundaries in the server's side of a WebSocket (RFC 6455, 5.2).
#[derive(Default)]
struct FrameTracker {
    head: Vec<u8>,
    /// The number of payload bytes left in the current frame.
    left: usize,
    is_in_message: bool,
}

impl FrameTracker {
    fn is_between_messages(&self) -> bool {
        self.head.is_empty() && self.left == 0 && !self.is_in_message
    }

    /// Advances over `bytes` and returns how many were consumed. That is all of them, unless
    /// `stops` is set and a message ends.
    fn advance(&mut self, bytes: &[u8], stops: bool) -> usize {
        let mut done = 0;
        while done < bytes.len() && !(stops && done > 0 && self.is_between_messages()) {
            let skipped = self.left.min(bytes.len() - done);
            self.left -= skipped;
            if skipped == 0 {
                self.push_header_byte(bytes[done]);
            }
            done += skipped.max(1);
        }
        done
    }

    fn push_header_byte(&mut self, byte: u8) {
        self.head.push(byte);
        let length = match &self.head[1..] {
            [0..126] => &self.head[1..],
            [126, _, _] | [_, _, _, _, _, _, _, _, _] => &self.head[2..],
            _ => return,
        };
        self.left = length.iter().fold(0, |length, byte| length << 8 | usize::from(*byte));
        // A control frame such as a ping may arrive in the middle of a message.
        let (is_last, is_control) = (self.head[0] & 0x80 != 0, self.head[0] & 0x08 != 0);
        self.is_in_message = if is_control { self.is_in_message } else { !is_last };
        self.head.clear();
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_message_ends_where_its_last_frame_does(piece in 1..400_usize) {
            let message = [&[0x01, 126, 1, 0][..], &[0x81; 256], &[0x89, 0], &[0x80, 127, 0, 0, 0, 0, 0, 0, 0, 2, 7, 7]].concat();
            let (two, mut frames, mut done) = (message.repeat(2), FrameTracker::default(), 0);
            while done == 0 || !frames.is_between_messages() {
                done += frames.advance(&two[done..two.len().min(done + piece)], true);
            }
            prop_assert_eq!(done, message.len());
        }
    }
}
