//! Port forwarding between a client and a container. As in TCP, each direction is closed
//! independently.

use cluster_api::pb;
use cluster_api::pb::from_node::Item as Say;
use cluster_runtime::Runtime;
use cluster_types::TaskId;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::Streaming;

use super::input::{receive_input, spawn_input_writer};
use super::{RelaySender, forward_output};

/// Connects the client to a port of a container.
pub(super) async fn connect(
    runtime: &dyn Runtime,
    task: TaskId,
    wanted: pb::Connect,
    heard: &mut Streaming<pb::ToNode>,
    caller: &RelaySender,
) -> Result<i32, String> {
    let port = u16::try_from(wanted.port).map_err(|_| format!("{} is not a valid port", wanted.port))?;
    let stream = runtime.connect(task, port).await.map_err(|error| error.to_string())?;
    let (output, input) = stream.into_split();
    proxy(output, input, heard, caller).await
}

/// Copies data in both directions until both are closed or the client disconnects.
pub(super) async fn proxy(
    output: impl AsyncRead + Unpin,
    input: impl AsyncWrite + Send + Unpin + 'static,
    heard: &mut Streaming<pb::ToNode>,
    caller: &RelaySender,
) -> Result<i32, String> {
    let answers = async {
        forward_output(output, Say::Output, caller).await;
        caller.send_item(Say::OutputEnds(pb::OutputEnds {})).await;
    };
    let (requests, fed) = spawn_input_writer(input, caller);
    tokio::select! {
        _ = async { tokio::join!(answers, fed) } => Ok(0),
        _ = receive_input(heard, requests, |_| {}) => Err("the client disconnected".to_owned()),
    }
}
