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

use super::{ApiResult, Call, DetachKeys, Version, frame, reply};

/// The size of each read.
const CHUNK_BYTES: usize = 64 << 10;
/// The total time to wait for more output after a process exits. The wait is limited because the
/// process's children may keep the streams open.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The streams that a client attaches to.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct AttachOptions {
    pub(crate) has_terminal: bool,
    pub(crate) input: bool,
    pub(crate) output: bool,
    pub(crate) errors: bool,
}

/// The connection to an attached client.
pub(crate) struct HijackedConnection {
    input: Box<dyn AsyncRead + Send + Unpin>,
    output: Box<dyn AsyncWrite + Send + Unpin>,
    wanted: AttachOptions,
}

/// Sends the response headers immediately and runs `work` with the connection. `work` is canceled
/// when the client disconnects.
pub(crate) fn start<F>(call: &mut Call, wanted: AttachOptions, work: impl FnOnce(HijackedConnection) -> F + Send + 'static) -> ApiResult
where
    F: Future<Output = ()> + Send + 'static,
{
    let gone = call.gone.clone();
    let Some(upgrade) = call.upgrade() else {
        let (output, sent) = tokio::io::duplex(CHUNK_BYTES);
        let line = HijackedConnection { input: Box::new(StreamReader::new(call.body())), output: Box::new(output), wanted };
        cluster_async::spawn(gone.run_until_cancelled_owned(work(line)));
        return reply::stream(frame::media_type(true, Version::CURRENT), ReaderStream::with_capacity(sent, CHUNK_BYTES));
    };
    cluster_async::spawn(gone.run_until_cancelled_owned(async move {
        let Ok(connection) = upgrade.await else { return };
        let (input, output) = tokio::io::split(TokioIo::new(connection));
        work(HijackedConnection { input: Box::new(input), output: Box::new(output), wanted }).await;
    }));
    reply::switching("tcp", frame::media_type(wanted.has_terminal, call.version))
}

impl HijackedConnection {
    /// Sends output. Returns false if the client has disconnected.
    pub(crate) async fn send(&mut self, is_stderr: bool, bytes: &[u8]) -> bool {
        write_output(&mut self.output, self.wanted, is_stderr, bytes).await
    }

    /// Forwards a process's streams until it has exited and all its output is sent, and returns its
    /// exit code. Returns `None` if the client disconnects first or types the detach keys. With
    /// `detaches`, the end of the client's input also detaches.
    pub(crate) async fn attach(&mut self, execution: Execution, keys: DetachKeys, detaches: bool) -> Option<Result<i32, String>> {
        let (Execution { input, output, errors, ended, .. }, Self { input: typed, output: shown, wanted }) = (execution, self);
        let wanted = *wanted;
        let feed = async move {
            let end = match wanted.input {
                true => forward_input(typed, input, wanted.has_terminal.then_some(keys)).await,
                false => {
                    drop(input);
                    InputEnd::Closed
                }
            };
            if !(end == InputEnd::Detached || end == InputEnd::Eof && detaches) {
                std::future::pending::<()>().await;
            }
        };
        let show = async {
            let (mut pieces, mut ended) = (pin!(stream::select(chunks(output, false), chunks(errors, true))), ended);
            let end = loop {
                tokio::select! {
                    end = &mut ended => break end,
                    Some((is_stderr, bytes)) = pieces.next() => write_output(shown, wanted, is_stderr, &bytes).await.then_some(())?,
                }
            };
            let (mut left, mut asked) = (DRAIN_TIMEOUT, Instant::now());
            while let Ok(Some((is_stderr, bytes))) = timeout(left, pieces.next()).await {
                left = left.saturating_sub(asked.elapsed());
                write_output(shown, wanted, is_stderr, &bytes).await.then_some(())?;
                asked = Instant::now();
            }
            Some(end.map_err(|error| error.to_string()))
        };
        tokio::select! {
            end = show => end,
            () = feed => None,
        }
    }

    /// Closes the output and drains the input. If the socket were closed with unread data, the
    /// client would get a connection error.
    pub(crate) async fn close(mut self) {
        if self.output.shutdown().await.is_ok() {
            drop(timeout(DRAIN_TIMEOUT, tokio::io::copy(&mut self.input, &mut tokio::io::sink())).await);
        }
    }
}

/// The reason why input forwarding ended.
#[derive(PartialEq, Eq)]
enum InputEnd {
    Eof,
    /// The client typed the detach keys.
    Detached,
    /// The process no longer accepts input.
    Closed,
}

async fn forward_input(from: impl AsyncRead, mut to: impl AsyncWrite + Unpin, mut keys: Option<DetachKeys>) -> InputEnd {
    let mut pieces = pin!(chunks(from, false));
    while let Some((_, piece)) = pieces.next().await {
        let (passed, has_left) =
            keys.as_mut().map(|keys| keys.scan(&piece)).map_or((piece, false), |(passed, has_left)| (passed.into(), has_left));
        match (to.write_all(&passed).await, has_left) {
            (_, true) => return InputEnd::Detached,
            (Err(_), false) => return InputEnd::Closed,
            (Ok(()), false) => {}
        }
    }
    InputEnd::Eof
}

async fn write_output(to: &mut (impl AsyncWrite + Unpin), wanted: AttachOptions, is_stderr: bool, bytes: &[u8]) -> bool {
    let is_wanted = if is_stderr { wanted.errors } else { wanted.output };
    !is_wanted || to.write_all(&frame::output(wanted.has_terminal, is_stderr, bytes)).await.is_ok() && to.flush().await.is_ok()
}

/// Streams output chunks. Read errors are ignored, because a terminal signals its end with an
/// error.
fn chunks(from: impl AsyncRead, is_stderr: bool) -> impl Stream<Item = (bool, Bytes)> {
    ReaderStream::with_capacity(from, CHUNK_BYTES).filter_map(move |piece| std::future::ready(piece.ok().map(|bytes| (is_stderr, bytes))))
}
