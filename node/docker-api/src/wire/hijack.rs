//! Hijacked connections, which carry a process's standard streams: the client's data goes to stdin,
//! and the output is sent back in frames.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use cluster_runtime::Execution;
use futures::{Stream, StreamExt as _, stream};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{Instant, timeout};
use tokio_util::io::{ReaderStream, StreamReader};

use super::{Answer, Call, DetachKeys, Version, frame, reply};

/// The size of each read.
const CHUNK: usize = 64 << 10;
/// The total time to wait for more output after a process exits, because its children may keep the
/// streams open.
const AFTERMATH: Duration = Duration::from_secs(1);

/// The streams that a client attaches to.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Wanted {
    pub(crate) has_terminal: bool,
    pub(crate) input: bool,
    pub(crate) output: bool,
    pub(crate) errors: bool,
}

/// The connection to an attached client.
pub(crate) struct Line {
    input: Box<dyn AsyncRead + Send + Unpin>,
    output: Box<dyn AsyncWrite + Send + Unpin>,
    wanted: Wanted,
}

/// Sends the response headers immediately and runs `work` with the connection. `work` is canceled
/// when the client disconnects.
pub(crate) fn take<F>(call: &mut Call, wanted: Wanted, work: impl FnOnce(Line) -> F + Send + 'static) -> Answer
where
    F: Future<Output = ()> + Send + 'static,
{
    let gone = call.gone.clone();
    let Some(upgrade) = call.upgrade() else {
        let (output, sent) = tokio::io::duplex(CHUNK);
        let line = Line { input: Box::new(StreamReader::new(call.body())), output: Box::new(output), wanted };
        tokio::spawn(gone.run_until_cancelled_owned(work(line)));
        return reply::stream(frame::media_type(true, Version::OWN), ReaderStream::with_capacity(sent, CHUNK));
    };
    tokio::spawn(gone.run_until_cancelled_owned(async move {
        let Ok(connection) = upgrade.await else { return };
        let (input, output) = tokio::io::split(TokioIo::new(connection));
        work(Line { input: Box::new(input), output: Box::new(output), wanted }).await;
    }));
    reply::switching("tcp", frame::media_type(wanted.has_terminal, call.version))
}

impl Line {
    /// Sends output. Returns false if the client has disconnected.
    pub(crate) async fn say(&mut self, is_stderr: bool, bytes: &[u8]) -> bool {
        say(&mut self.output, self.wanted, is_stderr, bytes).await
    }

    /// Forwards a process's streams until it has exited and all its output is sent, and returns its
    /// exit code. Returns `None` if the client disconnects first or types the detach keys. With
    /// `detaches`, the end of the client's input also detaches.
    pub(crate) async fn join(&mut self, execution: Execution, keys: DetachKeys, detaches: bool) -> Option<Result<i32, String>> {
        let (Execution { input, output, errors, ended, .. }, Self { input: typed, output: shown, wanted }) = (execution, self);
        let wanted = *wanted;
        let feed = async move {
            let end = match wanted.input {
                true => feed(typed, input, wanted.has_terminal.then_some(keys)).await,
                false => {
                    drop(input);
                    Fed::Refused
                }
            };
            if !(end == Fed::Left || end == Fed::All && detaches) {
                std::future::pending::<()>().await;
            }
        };
        let show = async {
            let (mut pieces, mut ended) = (pin!(stream::select(pieces(output, false), pieces(errors, true))), ended);
            let end = loop {
                tokio::select! {
                    end = &mut ended => break end,
                    Some((is_stderr, bytes)) = pieces.next() => say(shown, wanted, is_stderr, &bytes).await.then_some(())?,
                }
            };
            let (mut left, mut asked) = (AFTERMATH, Instant::now());
            while let Ok(Some((is_stderr, bytes))) = timeout(left, pieces.next()).await {
                left = left.saturating_sub(asked.elapsed());
                say(shown, wanted, is_stderr, &bytes).await.then_some(())?;
                asked = Instant::now();
            }
            Some(end.map_err(|error| error.to_string()))
        };
        tokio::select! {
            end = show => end,
            () = feed => None,
        }
    }

    /// Closes the output and drains the input, because closing a socket with unread data would
    /// reach the client as an error.
    pub(crate) async fn close(mut self) {
        if self.output.shutdown().await.is_ok() {
            drop(timeout(AFTERMATH, tokio::io::copy(&mut self.input, &mut tokio::io::sink())).await);
        }
    }
}

/// The reason why input forwarding ended.
#[derive(PartialEq, Eq)]
enum Fed {
    All,
    /// The client typed the detach keys.
    Left,
    /// The process no longer accepts input.
    Refused,
}

async fn feed(from: impl AsyncRead, mut to: impl AsyncWrite + Unpin, mut keys: Option<DetachKeys>) -> Fed {
    let mut pieces = pin!(pieces(from, false));
    while let Some((_, piece)) = pieces.next().await {
        let (passed, has_left) =
            keys.as_mut().map(|keys| keys.pass(&piece)).map_or((piece, false), |(passed, has_left)| (passed.into(), has_left));
        match (to.write_all(&passed).await, has_left) {
            (_, true) => return Fed::Left,
            (Err(_), false) => return Fed::Refused,
            (Ok(()), false) => {}
        }
    }
    Fed::All
}

async fn say(to: &mut (impl AsyncWrite + Unpin), wanted: Wanted, is_stderr: bool, bytes: &[u8]) -> bool {
    let is_wanted = if is_stderr { wanted.errors } else { wanted.output };
    !is_wanted || to.write_all(&frame::output(wanted.has_terminal, is_stderr, bytes)).await.is_ok() && to.flush().await.is_ok()
}

/// Streams output chunks. Read errors are ignored, because a terminal signals its end with an
/// error.
fn pieces(from: impl AsyncRead, is_stderr: bool) -> impl Stream<Item = (bool, Bytes)> {
    ReaderStream::with_capacity(from, CHUNK).filter_map(move |piece| std::future::ready(piece.ok().map(|bytes| (is_stderr, bytes))))
}
