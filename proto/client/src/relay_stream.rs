//! Bidirectional streams to a container or daemon on any node, relayed through a manager.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use cluster_api::pb;
use cluster_api::pb::answer::What as Answer;
use cluster_api::pb::from_node::Item as Said;
use cluster_api::pb::relay_request::What;
use cluster_api::pb::to_node::Item as Say;
use cluster_async::compile_once;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use crate::client::Client;
use crate::failure::{Exit, Failure};
use crate::model::{NodeView, ServiceView};

/// The capacity of the queue of outgoing messages.
const SEND_QUEUE_CAPACITY: usize = 4;
/// How long opening a stream is retried, and the interval between attempts.
const RETRY_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(300);
/// The maximum payload of one message.
pub const MAX_CHUNK_BYTES: usize = 64 << 10;

/// A bidirectional stream to a container or a node's daemon.
pub struct RelayStream {
    /// The task and node at the other end.
    pub reached: pb::Reached,
    /// Describes what happens on the remote side if the connection is lost. It is used in the error
    /// message.
    aftermath: &'static str,
    speaker: RelaySender,
    said: Streaming<pb::FromNode>,
    /// The response to a query, once it has been received.
    answer: Option<Answer>,
}

/// The sending half of a [`RelayStream`]. Flow control limits input to the rate at which the
/// container reads it.
#[derive(Clone)]
pub struct RelaySender {
    messages: mpsc::Sender<pb::ToNode>,
    /// One permit for each byte that may still be sent. Closed when the stream is dropped.
    room: Arc<Semaphore>,
}

/// A message received from a container.
#[derive(Debug, PartialEq, Eq)]
pub enum RelayMessage {
    /// Data from standard output.
    Stdout(Bytes),
    /// Data from standard error.
    Stderr(Bytes),
    /// The output is closed. Input is still accepted.
    OutputClosed,
    /// The exit code. This is the last message.
    Exited(u8),
}

impl RelayStream {
    /// Opens a stream to the container of a task, or of one task of a service. Retries during a
    /// leader change, which is safe because nothing starts before the first response.
    #[compile_once]
    pub async fn open(client: &Client, reference: &str, what: What) -> Result<Self, Failure> {
        let begun = Instant::now();
        loop {
            match Self::try_open(client, reference, what.clone()).await {
                Err(failure) if failure.exit == Exit::Unavailable && begun.elapsed() < RETRY_TIMEOUT => {
                    tokio::time::sleep(RETRY_INTERVAL.mul_f64(rand::random_range(0.5..1.5))).await;
                }
                opened => return opened,
            }
        }
    }

    async fn try_open(client: &Client, reference: &str, what: What) -> Result<Self, Failure> {
        let (messages, sent) = mpsc::channel(SEND_QUEUE_CAPACITY);
        let speaker = RelaySender { messages, room: Arc::new(Semaphore::new(0)) };
        let aftermath = match what {
            What::Attach(_) => "the container is still running",
            What::ExportVolume(_) => "the export is incomplete",
            What::Commit(_) => "no image was created",
            What::Talk(_) => "the operation on that node was canceled",
            What::ImportVolume(_) => "the volume is unchanged, unless the upload had finished",
            _ => "the remote command was terminated",
        };
        let is_of_node = matches!(what, What::Upgrade(_) | What::ShowDisk(_) | What::Talk(_));
        let relay_request = pb::RelayRequest { reference: reference.to_owned(), what: Some(what) };
        let mut control = client.control();
        let (_, answer) = tokio::join!(speaker.send(Say::Request(relay_request)), control.relay(ReceiverStream::new(sent)));
        let mut said = match answer {
            Ok(said) => said.into_inner(),
            Err(status) if is_of_node => return Err(client.suggest::<NodeView>(reference, status.into()).await),
            Err(status) => return Err(client.suggest::<ServiceView>(reference, status.into()).await),
        };
        match said.message().await? {
            Some(pb::FromNode { item: Some(Said::Reached(reached)), takes }) => {
                speaker.add_credit(takes as usize);
                Ok(Self { reached, aftermath, speaker, said, answer: None })
            }
            Some(_) | None => {
                Err(Failure::new("E0901", "unexpected first message from the manager")
                    .fix("use the same version of `cluster` as the daemon"))
            }
        }
    }

    /// Returns a sender, so that input can be sent concurrently with reading.
    pub fn sender(&self) -> RelaySender {
        self.speaker.clone()
    }

    /// Receives the next message.
    pub async fn next(&mut self) -> Result<RelayMessage, Failure> {
        let pb::Reached { task_name, node_hostname, .. } = &self.reached;
        let aftermath = self.aftermath;
        let lost = |why: &str| {
            let what = format!("lost the connection to {task_name} on {node_hostname}: {aftermath}");
            Failure::new("E0503", what).exit(Exit::Unavailable).cause(why)
        };
        loop {
            let message = self.said.message().await.map_err(|status| lost(status.message()))?;
            let pb::FromNode { item, takes } = message.ok_or_else(|| lost("the node closed the stream"))?;
            self.speaker.add_credit(takes as usize);
            return match item {
                Some(Said::Answer(pb::Answer { what })) => {
                    self.answer = what;
                    continue;
                }
                Some(Said::Output(bytes)) => Ok(RelayMessage::Stdout(bytes)),
                Some(Said::Errors(bytes)) => Ok(RelayMessage::Stderr(bytes)),
                Some(Said::OutputEnds(pb::OutputEnds {})) => Ok(RelayMessage::OutputClosed),
                Some(Said::Exited(code)) => Ok(RelayMessage::Exited(u8::try_from(code).unwrap_or(u8::MAX))),
                Some(Said::Failed(reason)) => Err(Failure::new("E0420", reason)),
                // A newer node may send messages that this version does not recognize.
                Some(Said::Request(_) | Said::Reached(_)) | None => continue,
            };
        }
    }
}

impl RelayStream {
    /// Sends a query and waits for its response.
    pub async fn query(client: &Client, reference: &str, what: What) -> Result<(pb::Reached, Answer), Failure> {
        let mut call = Self::open(client, reference, what).await?;
        call.speaker.close_input().await;
        while !matches!(call.next().await?, RelayMessage::Exited(_)) {}
        let answer = call.answer.take();
        let missing = || Failure::new("E0901", format!("{} sent no response", call.reached.node_hostname));
        Ok((call.reached.clone(), answer.ok_or_else(missing)?))
    }
}

impl RelayStream {
    /// Copies data between a local connection and this stream until both directions are closed.
    pub async fn proxy(mut self, connection: impl AsyncRead + AsyncWrite + Send + 'static) -> Result<(), Failure> {
        let (mut requests, mut answers) = split(connection);
        let say = self.sender();
        let asks = cluster_async::spawn(async move {
            let mut chunk = BytesMut::with_capacity(MAX_CHUNK_BYTES);
            while let Ok(1..) = requests.read_buf(&mut chunk).await {
                if !say.send_input(chunk.split().freeze()).await {
                    return;
                }
                chunk.reserve(MAX_CHUNK_BYTES);
            }
            say.close_input().await;
        });
        let outcome = loop {
            match self.next().await {
                Ok(RelayMessage::Stdout(bytes)) if answers.write_all(&bytes).await.is_ok() => {}
                Ok(RelayMessage::OutputClosed) => drop(answers.shutdown().await),
                Ok(RelayMessage::Stdout(_) | RelayMessage::Stderr(_) | RelayMessage::Exited(_)) => break Ok(()),
                Err(failure) => break Err(failure),
            }
        };
        asks.abort();
        outcome
    }
}

impl Drop for RelayStream {
    fn drop(&mut self) {
        // Wake the senders that are waiting for credit, so that they fail.
        self.speaker.room.close();
    }
}

impl RelaySender {
    fn add_credit(&self, bytes: usize) {
        self.room.add_permits(bytes.min(Semaphore::MAX_PERMITS - self.room.available_permits()));
    }

    /// Sends input, at most [`MAX_CHUNK_BYTES`] at a time. Returns false if the stream is closed.
    pub async fn send_input(&self, bytes: Bytes) -> bool {
        let Ok(room) = self.room.acquire_many(u32::try_from(bytes.len()).unwrap_or(u32::MAX)).await else { return false };
        room.forget();
        self.send(Say::Input(bytes)).await
    }

    /// Signals the end of input.
    pub async fn close_input(&self) {
        // The result is ignored because the container may have exited already.
        self.send(Say::InputEnds(pb::InputEnds {})).await;
    }

    /// Sends a message without flow control. Returns false if the stream is closed.
    pub async fn send(&self, item: Say) -> bool {
        self.messages.send(pb::ToNode { item: Some(item) }).await.is_ok()
    }
}
