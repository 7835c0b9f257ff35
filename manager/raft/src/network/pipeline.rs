//! Pipelined appends over one streaming call, for both client and server. Entries are sent while
//! earlier ones are still being synced, and the responses arrive in order.

use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use cluster_api::pb::RaftMessage;
use cluster_api::pb::raft_client::RaftClient;
use futures::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::base::BoxStream;
use openraft::errors::{RPCError, Timeout};
use openraft::raft::{AppendEntriesRequest, AppendResult, StreamAppendResult};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::messages::stream_response;
use super::service::stopped_error;
use super::wire::{Recipient, decode_payload};
use crate::machine::StateMachine;
use crate::types::TypeConfig;

/// The stream of responses that the server sends.
pub(crate) type ResponseStream = Pin<Box<dyn Stream<Item = Result<RaftMessage, Status>> + Send>>;

/// The stream of append results that openraft reads.
pub(crate) type AppendResults<'s> = BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>;

/// The server side: passes appends to Raft and streams back its responses. A message that is
/// misaddressed or cannot be decoded ends the stream with that error.
pub(super) fn serve(label: Recipient, raft: &openraft::Raft<TypeConfig, StateMachine>, messages: Streaming<RaftMessage>) -> ResponseStream {
    let failure = Arc::<Mutex<Option<Status>>>::default();
    let first_failure = failure.clone();
    let requests = tokio_stream::StreamExt::map_while(messages, move |message| {
        let request = message.and_then(|message| label.decode::<AppendEntriesRequest<TypeConfig>>(&message));
        request.map_err(|status| *first_failure.lock().unwrap_or_else(PoisonError::into_inner) = Some(status)).ok()
    });
    let results = raft.stream_append(requests).map(move |result| label.encode(&stream_response(result.map_err(stopped_error)?)));
    let ending = futures::stream::once(async move { failure.lock().unwrap_or_else(PoisonError::into_inner).take() });
    Box::pin(results.chain(ending.filter_map(|failure| async move { failure.map(Err) })))
}

/// The client side of an open append stream.
pub(super) struct AppendStream {
    answers: Streaming<RaftMessage>,
    /// The number of appends that await a response.
    open: watch::Sender<usize>,
}

/// Opens an append stream that sends each append as `requests` yields it.
pub(super) async fn open<S>(label: Recipient, mut client: RaftClient<Channel>, requests: S) -> Result<AppendStream, Status>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + 'static,
{
    let open = watch::Sender::new(0);
    let sent = open.clone();
    // An encoding failure would end the stream, but openraft's messages can always be encoded.
    let messages = tokio_stream::StreamExt::map_while(requests, move |request| {
        sent.send_if_modified(|open| std::mem::replace(open, *open + 1) == 0);
        label.encode(&request).ok()
    });
    let answers = client.append_stream(messages).await?.into_inner();
    Ok(AppendStream { answers, open })
}

impl AppendStream {
    /// Returns the results for openraft. Yields `late` if an outstanding append gets no response
    /// within `deadline`. An idle stream does not time out.
    pub(super) fn into_results<'s>(
        self,
        deadline: Duration,
        late: Timeout<TypeConfig>,
        failed: impl Fn(&Status) -> RPCError<TypeConfig> + Send + 's,
    ) -> BoxStream<'s, Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>> {
        let answers = futures::stream::unfold(Some((self, late, failed)), move |row| async move {
            let (mut row, late, failed) = row?;
            match row.next(deadline).await {
                Ok(Some(Ok(message))) => match decode_payload::<StreamAppendResult<TypeConfig>>(&message) {
                    Ok(result) => Some((Ok(result), Some((row, late, failed)))),
                    Err(status) => Some((Err(failed(&status)), None)),
                },
                Ok(Some(Err(status))) => Some((Err(failed(&status)), None)),
                Ok(None) => None,
                Err(TimedOut) => Some((Err(late.into()), None)),
            }
        });
        Box::pin(answers)
    }

    async fn next(&mut self, deadline: Duration) -> Result<Option<Result<RaftMessage, Status>>, TimedOut> {
        let mut open = self.open.subscribe();
        let overdue = async {
            drop(open.wait_for(|open| *open > 0).await);
            tokio::time::sleep(deadline).await;
        };
        let answer = tokio::select! {
            biased;
            answer = self.answers.next() => answer,
            () = overdue => return Err(TimedOut),
        };
        self.open.send_modify(|open| *open = open.saturating_sub(1));
        Ok(answer)
    }
}

/// An append stream for heartbeats, with no request in flight. If a heartbeat is canceled, the
/// stream is dropped, so that a late response cannot be mistaken for the response to the next
/// heartbeat.
pub(super) struct HeartbeatStream {
    requests: mpsc::Sender<AppendEntriesRequest<TypeConfig>>,
    answers: Streaming<RaftMessage>,
}

impl HeartbeatStream {
    /// Sends a heartbeat on the given stream, or on a new one. Returns the stream for reuse, unless
    /// the peer rejected the heartbeat, in which case the peer closes the stream.
    pub(super) async fn send(
        row: Option<Self>,
        label: Recipient,
        client: RaftClient<Channel>,
        beat: AppendEntriesRequest<TypeConfig>,
    ) -> Result<(StreamAppendResult<TypeConfig>, Option<Self>), Status> {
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
        let answer: StreamAppendResult<TypeConfig> = decode_payload(&row.answers.message().await?.ok_or_else(ended)?)?;
        let row = answer.is_ok().then_some(row);
        Ok((answer, row))
    }
}

/// An append got no response in time.
struct TimedOut;
