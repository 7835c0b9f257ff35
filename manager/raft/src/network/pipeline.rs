//! Pipelined appends over one streaming call, for both client and server. Entries are sent while
//! earlier ones are still being synced, and the responses arrive in order.

use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use cluster_api::pb::RaftMessage;
use cluster_api::pb::raft_client::RaftClient;
use futures::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::base::BoxStream;
use openraft::errors::{RPCError, Timeout};
use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::service::stopped;
use super::wire::{Label, read};
use crate::machine::Machine;
use crate::types::Types;

/// The stream of responses that the server sends.
pub(crate) type Answers = Pin<Box<dyn Stream<Item = Result<RaftMessage, Status>> + Send>>;

/// The stream of append results that openraft reads.
pub(crate) type Appended<'s> = BoxStream<'s, Result<StreamAppendResult<Types>, RPCError<Types>>>;

/// The server side: passes appends to Raft and streams back its responses. A message that is
/// misaddressed or cannot be decoded ends the stream with that error.
pub(super) fn answer(label: Label, raft: &openraft::Raft<Types, Machine>, messages: Streaming<RaftMessage>) -> Answers {
    let failure = Arc::<Mutex<Option<Status>>>::default();
    let keeper = failure.clone();
    let requests = tokio_stream::StreamExt::map_while(messages, move |message| {
        let request = message.and_then(|message| label.open::<AppendEntriesRequest<Types>>(&message));
        request.map_err(|status| *keeper.lock().unwrap_or_else(PoisonError::into_inner) = Some(status)).ok()
    });
    let results = raft.stream_append(requests).map(move |result| label.message(&result.map_err(stopped)?));
    let ending = futures::stream::once(async move { failure.lock().unwrap_or_else(PoisonError::into_inner).take() });
    Box::pin(results.chain(ending.filter_map(|failure| async move { failure.map(Err) })))
}

/// The client side of an open append stream.
pub(super) struct Row {
    answers: Streaming<RaftMessage>,
    /// The number of appends that await a response.
    open: Arc<AtomicUsize>,
}

/// Opens an append stream that sends each append as `requests` yields it.
pub(super) async fn open<S>(label: Label, mut client: RaftClient<Channel>, requests: S) -> Result<Row, Status>
where
    S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + 'static,
{
    let open = Arc::<AtomicUsize>::default();
    let sent = open.clone();
    // An encoding failure would end the stream, but openraft's messages can always be encoded.
    let messages = tokio_stream::StreamExt::map_while(requests, move |request| {
        sent.fetch_add(1, Ordering::Relaxed);
        label.message(&request).ok()
    });
    let answers = client.append_stream(messages).await?.into_inner();
    Ok(Row { answers, open })
}

impl Row {
    /// Returns the results for openraft. Yields `late` if an outstanding append gets no response
    /// within `deadline`. An idle stream does not time out.
    pub(super) fn appended<'s>(
        self,
        deadline: Duration,
        late: Timeout<Types>,
        failed: impl Fn(&Status) -> RPCError<Types> + Send + 's,
    ) -> Appended<'s> {
        let answers = futures::stream::unfold(Some((self, late, failed)), move |row| async move {
            let (mut row, late, failed) = row?;
            match row.next(deadline).await {
                Ok(Some(Ok(message))) => match read::<StreamAppendResult<Types>>(&message) {
                    Ok(result) => Some((Ok(result), Some((row, late, failed)))),
                    Err(status) => Some((Err(failed(&status)), None)),
                },
                Ok(Some(Err(status))) => Some((Err(failed(&status)), None)),
                Ok(None) => None,
                Err(Late) => Some((Err(late.into()), None)),
            }
        });
        Box::pin(answers)
    }

    async fn next(&mut self, deadline: Duration) -> Result<Option<Result<RaftMessage, Status>>, Late> {
        loop {
            let waits = self.open.load(Ordering::Relaxed) > 0;
            match tokio::time::timeout(deadline, self.answers.next()).await {
                Ok(answer) => {
                    self.open.fetch_sub(1, Ordering::Relaxed);
                    return Ok(answer);
                }
                Err(_) if waits => return Err(Late),
                Err(_) => {}
            }
        }
    }
}

/// An append stream for heartbeats, with no request in flight. Abandoning a heartbeat drops the
/// stream, so that its response cannot be mistaken for that of a later one.
pub(super) struct Beats {
    requests: mpsc::Sender<AppendEntriesRequest<Types>>,
    answers: Streaming<RaftMessage>,
}

impl Beats {
    /// Sends a heartbeat on the given stream, or on a new one. Returns the stream for reuse, unless
    /// the peer rejected the heartbeat and therefore closes it.
    pub(super) async fn send(
        row: Option<Self>,
        label: Label,
        client: RaftClient<Channel>,
        beat: AppendEntriesRequest<Types>,
    ) -> Result<(StreamAppendResult<Types>, Option<Self>), Status> {
        let ended = || Status::unavailable("the heartbeat stream was closed");
        let mut row = match row {
            Some(row) => row.requests.try_send(beat).map(|()| row).map_err(|_| ended())?,
            None => {
                // Send the first heartbeat with the call itself. openraft waits only one heartbeat
                // interval, which may be too short for two round trips.
                let (requests, later) = mpsc::channel(1);
                let all = futures::stream::iter([beat]).chain(ReceiverStream::new(later));
                Self { requests, answers: open(label, client, all).await?.answers }
            }
        };
        let answer: StreamAppendResult<Types> = read(&row.answers.message().await?.ok_or_else(ended)?)?;
        let row = answer.is_ok().then_some(row);
        Ok((answer, row))
    }
}

/// An append got no response in time.
struct Late;
