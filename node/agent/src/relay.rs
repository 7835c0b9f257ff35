//! Relay requests: operations that a client performs on a container of this node, such as `exec`,
//! or on its daemon.
//!
//! The leader sends the node a connect-back request that names the manager to which the client is
//! connected. From then on the client and the node communicate only through that manager, so a
//! relay request survives a change of leader or session.
//!
//! All streams are bounded, so a slow client slows down only its own process. When a client
//! disconnects, the process that it started is stopped.

mod connect;
mod copy;
mod exec;
mod in_use;
mod input;
mod volume;

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use cluster_api::pb;
use cluster_api::pb::answer::What as Answer;
use cluster_api::pb::dispatcher_client::DispatcherClient;
use cluster_api::pb::from_node::Item as Say;
use cluster_api::pb::relay_request::What;
use cluster_runtime::Runtime;
use cluster_types::TaskId;
use cluster_types::limits::MAX_MESSAGE_BYTES;
use cluster_types::volume::Deletion;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

pub(crate) use self::in_use::TasksInUse;
use crate::agent::AgentStatus;
use crate::dial::Dial;
use crate::store::HostStore;
use crate::upgrade::Upgrader;

/// The maximum number of concurrent relay requests.
const MAX_RELAY_REQUESTS: usize = 1_000;
/// The number of messages that can be queued for a client.
const OUTGOING_QUEUE_CAPACITY: usize = 4;
/// The maximum payload of one message. It is large enough that the per-message overhead does not
/// limit throughput.
const CHUNK_BYTES: usize = 64 << 10;

/// Serves relay requests until the agent stops.
#[derive(Clone)]
pub(crate) struct RelayHandler {
    dial: Arc<dyn Dial>,
    runtime: Arc<dyn Runtime>,
    successor: Arc<dyn Upgrader>,
    pub(crate) store: Arc<dyn HostStore>,
    status: watch::Receiver<AgentStatus>,
    stop: CancellationToken,
    room: Arc<Semaphore>,
    pub(crate) in_use: TasksInUse,
}

impl RelayHandler {
    pub(crate) fn new(
        dial: Arc<dyn Dial>,
        runtime: Arc<dyn Runtime>,
        successor: Arc<dyn Upgrader>,
        store: Arc<dyn HostStore>,
        status: watch::Receiver<AgentStatus>,
        stop: CancellationToken,
    ) -> Self {
        Self {
            dial,
            runtime,
            successor,
            store,
            status,
            stop,
            room: Arc::new(Semaphore::new(MAX_RELAY_REQUESTS)),
            in_use: TasksInUse::default(),
        }
    }

    /// Handles a connect-back request from the leader in a background task.
    pub(crate) fn spawn(&self, connect_request: pb::ConnectBack) {
        let relay_handler = self.clone();
        cluster_async::spawn(async move {
            let (id, manager) = (connect_request.id.clone(), connect_request.manager.clone());
            if let Some(Err(status)) = relay_handler.stop.run_until_cancelled(relay_handler.serve(connect_request)).await {
                tracing::info!(%id, %manager, code = %status.code(), message = status.message(), "relay request failed");
            }
        });
    }

    async fn serve(&self, connect_request: pb::ConnectBack) -> Result<(), Status> {
        let manager = connect_request.manager.clone();
        let _in_use = self.in_use.mark(&connect_request.task);
        tokio::select! {
            served = self.connect_back(connect_request) => served,
            () = self.wait_for_manager_removal(&manager) => Err(Status::permission_denied("the relaying node is no longer a manager")),
        }
    }

    async fn connect_back(&self, connect_request: pb::ConnectBack) -> Result<(), Status> {
        let channel = self.dial.dial(&connect_request.manager).map_err(|error| Status::unavailable(error.to_string()))?;
        let (sender, messages) = mpsc::channel(OUTGOING_QUEUE_CAPACITY);
        let caller = RelaySender(sender);
        caller.send(pb::FromNode { item: Some(Say::Request(connect_request.id)), takes: input::INPUT_WINDOW_BYTES }).await;
        let mut client = DispatcherClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let mut heard = client.serve(ReceiverStream::new(messages)).await?.into_inner();
        let held = self.room.try_acquire();
        let last = match &held {
            Ok(_) => self.dispatch(&connect_request.task, connect_request.request, &mut heard, &caller).await,
            Err(_) => Err(format!("this node is already serving the maximum of {MAX_RELAY_REQUESTS} relay requests; try again later")),
        };
        caller.send_item(last.map_or_else(Say::Failed, Say::Exited)).await;
        drop(caller);
        // Wait for the manager to close the stream. Closing it from this side could discard the
        // messages just sent, which a slow client may not have read yet.
        while let Ok(Some(_)) = heard.message().await {}
        Ok(())
    }

    /// Waits until `manager` is removed from the list of managers. First waits for `manager` to
    /// appear in the list, because a request from a new manager can arrive before the updated list
    /// does.
    async fn wait_for_manager_removal(&self, manager: &str) {
        let mut status = self.status.clone();
        for listed in [true, false] {
            let listed = |status: &AgentStatus| status.managers.iter().any(|known| known == manager) == listed;
            // An error means that the agent has stopped, which also ends the request.
            let _ = status.wait_for(listed).await;
        }
    }

    /// Executes a relay request and returns its exit code.
    async fn dispatch(
        &self,
        task: &str,
        relay_request: Option<pb::RelayRequest>,
        heard: &mut Streaming<pb::ToNode>,
        caller: &RelaySender,
    ) -> Result<i32, String> {
        let runtime = self.runtime.as_ref();
        let task = || task.parse::<TaskId>().map_err(|_| format!("`{task}` is not a valid task ID"));
        match relay_request.and_then(|relay_request| relay_request.what) {
            Some(What::Exec(wanted)) => exec::exec(runtime, task()?, wanted, heard, caller).await,
            Some(What::Attach(pb::Attach {})) => exec::relay_streams(runtime.attach(task()?).await, heard, caller).await,
            Some(What::CopyOut(wanted)) => {
                exec::relay_streams(runtime.copy(task()?, copy::from_container(wanted)).await, heard, caller).await
            }
            Some(What::CopyIn(wanted)) => exec::relay_streams(runtime.copy(task()?, copy::to_container(wanted)).await, heard, caller).await,
            Some(What::Connect(wanted)) => connect::connect(runtime, task()?, wanted, heard, caller).await,
            Some(What::Upgrade(pb::Upgrade { digest })) => {
                let digest = Some(digest.as_str()).filter(|digest| !digest.is_empty());
                exec::relay_streams(self.successor.start_upgrade(digest).await, heard, caller).await
            }
            Some(What::RemoveVolume(name)) => volume::remove(runtime, &name, Deletion::ByName).await,
            Some(What::RemoveGeneration(pb::RemoveGeneration { name, generation })) => {
                volume::remove(runtime, &name, generation.parse().map_or(Deletion::Transfers, Deletion::Only)).await
            }
            Some(What::RenameVolume(pb::RenameVolume { from, to, is_replaced })) => {
                runtime.rename_volume(&from, &to, is_replaced).await.map(|()| 0).map_err(|error| error.to_string())
            }
            Some(What::ExportVolume(wanted)) => volume::export(runtime, self.store.as_ref(), wanted, heard, caller).await,
            Some(What::BackupProcess(pb::StartBackupProcess {})) => {
                let (output, input) = self.store.start_backup_process()?.into_split();
                connect::proxy(output, input, heard, caller).await
            }
            Some(What::ImportVolume(wanted)) => volume::import(runtime, wanted, heard, caller).await,
            Some(What::Commit(wanted)) => {
                let task = task()?;
                tokio::select! {
                    made = self.store.commit(task, wanted) => respond(Answer::Committed(made?), caller).await,
                    () = wait_for_disconnect(heard) => Err("the client disconnected".to_owned()),
                }
            }
            Some(What::Talk(pb::Talk {})) => {
                let (output, input) = self.store.connect_daemon().await?.into_split();
                connect::proxy(output, input, heard, caller).await
            }
            Some(What::Build(limits)) => {
                let (output, input) = self.store.connect_builder(limits).await?.into_split();
                connect::proxy(output, input, heard, caller).await
            }
            Some(What::WakeStandbys(pb::WakeStandbys {})) => self.store.wake_standbys().await.map(|()| 0),
            Some(What::ShowDisk(pb::ShowDisk {})) => respond(Answer::Disk(self.store.usage().await?), caller).await,
            None => {
                Err("this node or the managers run an older version of cluster that does not support this request; upgrade them".to_owned())
            }
        }
    }
}

/// Sends a single response to the client.
async fn respond(what: Answer, caller: &RelaySender) -> Result<i32, String> {
    caller.send_item(Say::Answer(pb::Answer { what: Some(what) })).await;
    Ok(0)
}

/// Waits until the client disconnects. It is used for requests that expect no further messages.
async fn wait_for_disconnect(heard: &mut Streaming<pb::ToNode>) {
    while let Ok(Some(_)) = heard.message().await {}
}

/// Sends messages to the client of a relay request.
#[derive(Clone)]
pub(crate) struct RelaySender(mpsc::Sender<pb::FromNode>);

impl RelaySender {
    /// Sends a message, waiting while the queue is full. Returns whether the client is still
    /// connected.
    pub(crate) async fn send_item(&self, item: Say) -> bool {
        self.send(pb::FromNode { item: Some(item), takes: 0 }).await
    }

    /// Allows the client to send `takes` more bytes of input.
    async fn grant_window(&self, takes: u32) {
        // The result is ignored because a disconnected client sends no more input.
        self.send(pb::FromNode { item: None, takes }).await;
    }

    async fn send(&self, message: pb::FromNode) -> bool {
        self.0.send(message).await.is_ok()
    }
}

/// Forwards a stream to the client until it ends. If the client has disconnected, the data is read
/// and discarded. A read error counts as the end of the stream, because reading from a terminal
/// fails once its process has exited.
async fn forward_output(mut stream: impl AsyncRead + Unpin, item: fn(Bytes) -> Say, caller: &RelaySender) {
    let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
    while let Ok(1..) = stream.read_buf(&mut chunk).await {
        caller.send_item(item(chunk.split().freeze())).await;
        chunk.reserve(CHUNK_BYTES);
    }
}
