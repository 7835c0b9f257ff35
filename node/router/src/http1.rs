//! The HTTP/1.1 client for replicas. It runs in the task of the request and writes the headers without
//! copying them first. hyper's client needs a task per connection and three channels per request.

mod request;
pub(crate) mod response;

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use http::{Method, Response, StatusCode};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::sync::oneshot;
use tokio_util::io::poll_read_buf;

use self::request::{RequestWriter, WriteError};
use self::response::{BodyStep, ResponseDecoder};
use crate::head::RequestHead;
use crate::incoming_body::{BodyError, FramePoll};
use crate::pool::SendError;
use crate::upload::AttemptBody;

/// The size of a read doubles from the minimum to the maximum for as long as reads fill the buffer.
const MIN_READ_BYTES: usize = 8 << 10;
const MAX_READ_BYTES: usize = 128 << 10;
/// How long a request body may continue after its response has ended.
const LATE_UPLOAD_TIMEOUT: Duration = Duration::from_secs(60);

/// A stream to a replica, with or without TLS.
pub(crate) trait ReplicaStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> ReplicaStream for S {}

/// A connection that carries one request at a time.
pub(crate) struct Connection {
    stream: Box<dyn ReplicaStream>,
    input: BytesMut,
    read_size: usize,
    decoder: ResponseDecoder,
    has_sent_request: bool,
    /// An error in the body that has yet to be reported.
    error: Option<BodyError>,
    /// Reports the end of the response to a task that is still sending the request. Dropping it
    /// cancels that task.
    late_upload: Option<oneshot::Sender<()>>,
}

impl Connection {
    pub(crate) fn new(stream: impl ReplicaStream + 'static) -> Box<Self> {
        let (input, decoder, has_sent_request, late_upload) = Default::default();
        Box::new(Self { stream: Box::new(stream), input, read_size: MIN_READ_BYTES, decoder, has_sent_request, error: None, late_upload })
    }

    /// Sends a request and returns the head of its response, which may arrive before the whole
    /// request has been sent.
    pub(crate) async fn send(&mut self, head: &RequestHead, body: AttemptBody) -> Result<Response<()>, SendError> {
        if poll_fn(|context| Poll::Ready(self.poll_closed(context).is_ready())).await {
            return Err(SendError::NotProcessed);
        }
        (self.decoder, self.has_sent_request) = (ResponseDecoder::new(head.parts.method == Method::HEAD), false);
        let mut writer = Some(RequestWriter::new(&head.parts, &head.with_raw_query(head.upstream_target()), body));
        let response = poll_fn(|context| self.poll_response(&mut writer, context)).await.map_err(|_| SendError::Interrupted)?;
        match writer {
            // The new protocol begins after the body.
            Some(mut writer) if response.status() == StatusCode::SWITCHING_PROTOCOLS => {
                poll_fn(|context| writer.poll(&mut self.stream, context)).await.map_err(|_| SendError::Interrupted)?;
            }
            Some(writer) => self.upload_in_background(writer),
            None => {}
        }
        Ok(response)
    }

    fn poll_response(
        &mut self,
        writer: &mut Option<RequestWriter<AttemptBody>>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Response<()>>> {
        match writer.as_mut().map(|writer| writer.poll(&mut self.stream, context)) {
            Some(Poll::Ready(Err(WriteError::Body))) => return Poll::Ready(Err(io::ErrorKind::InvalidInput.into())),
            // A replica that rejects a request may close the connection right after its response.
            Some(Poll::Ready(result)) => (*writer, self.has_sent_request) = (None, result.is_ok()),
            Some(Poll::Pending) | None => {}
        }
        loop {
            if let Some(response) = self.decoder.head(&mut self.input)? {
                return Poll::Ready(Ok(response));
            }
            if ready!(self.poll_input(context))? == 0 {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
        }
    }

    /// Moves the rest of the request to its own task, because the client may not read the response
    /// until it has sent everything.
    fn upload_in_background(&mut self, mut writer: RequestWriter<AttemptBody>) {
        let (reader, mut output) = tokio::io::split(std::mem::replace(&mut self.stream, Box::new(tokio::io::empty())));
        let (sender, response_ended) = oneshot::channel();
        (self.stream, self.late_upload) = (Box::new(tokio::io::join(reader, tokio::io::sink())), Some(sender));
        let upload = async move {
            if poll_fn(|context| writer.poll(&mut output, context)).await.is_err() {
                // The replica must learn that the request is incomplete, unless it is gone already.
                let _ = output.shutdown().await;
            }
        };
        cluster_async::spawn(async move {
            let mut upload = std::pin::pin!(upload);
            tokio::select! {
                () = &mut upload => {}
                ended = response_ended => if ended.is_ok() {
                    let _ = tokio::time::timeout(LATE_UPLOAD_TIMEOUT, upload).await;
                },
            }
        });
    }

    /// Polls the next frame of the response's body. An error is reported one poll later, which lets hyper
    /// send what came before it. A client that has received nothing might repeat its request.
    pub(crate) fn poll_frame(&mut self, context: &mut Context<'_>) -> FramePoll {
        if let Some(error) = self.error.take() {
            return Poll::Ready(Some(Err(error)));
        }
        match self.poll_decoder(context) {
            Poll::Ready(Some(Err(error))) => {
                self.error = Some(error);
                context.waker().wake_by_ref();
                Poll::Pending
            }
            polled => polled,
        }
    }

    fn poll_decoder(&mut self, context: &mut Context<'_>) -> FramePoll {
        loop {
            match self.decoder.body(&mut self.input)? {
                BodyStep::Frame(frame) => return Poll::Ready(Some(Ok(frame))),
                BodyStep::End => return Poll::Ready(None),
                BodyStep::NeedsInput if ready!(self.poll_input(context))? == 0 => self.decoder.end_of_input()?,
                BodyStep::NeedsInput => {}
            }
        }
    }

    /// Returns the number of bytes left in the response's body, if it is known.
    pub(crate) fn remaining(&self) -> Option<u64> {
        self.decoder.remaining()
    }

    /// Ends an exchange, and returns whether the connection can carry another request.
    pub(crate) fn finish(&mut self) -> bool {
        if let Some(upload) = self.late_upload.take() {
            let _ = upload.send(());
        }
        let is_reusable = self.has_sent_request && self.decoder.allows_reuse() && self.input.is_empty();
        if self.read_size > MIN_READ_BYTES {
            (self.input, self.read_size) = (BytesMut::new(), MIN_READ_BYTES);
        }
        is_reusable
    }

    /// Completes when an idle connection becomes unusable: it is closed, or it has unsolicited data.
    pub(crate) fn poll_closed(&mut self, context: &mut Context<'_>) -> Poll<()> {
        Pin::new(&mut self.stream).poll_read(context, &mut ReadBuf::new(&mut [0])).map(drop)
    }

    /// Returns both directions of the stream after a 101 response.
    pub(crate) fn into_tunnel(self) -> (impl AsyncRead + Unpin, impl AsyncWrite + Unpin) {
        let (reader, writer) = tokio::io::split(self.stream);
        (io::Cursor::new(self.input.to_vec()).chain(reader), writer)
    }

    fn poll_input(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let spare = |input: &BytesMut| input.capacity() - input.len();
        // Earlier data may still be on its way to a client, which prevents reclaiming the buffer.
        if !self.input.try_reclaim(self.read_size) && spare(&self.input) < self.read_size / 4 {
            self.input.reserve(self.read_size);
        }
        let count = ready!(poll_read_buf(Pin::new(&mut self.stream), context, &mut self.input))?;
        if count >= self.read_size {
            self.read_size = (2 * self.read_size).min(MAX_READ_BYTES);
        }
        Poll::Ready(Ok(count))
    }
}
