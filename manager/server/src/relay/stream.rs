//! Presents the input and output of a relay request as one byte stream.

use bytes::BytesMut;
use cluster_api::pb;
use cluster_api::pb::from_node::Item as Said;
use cluster_api::pb::to_node::Item as Hear;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{Semaphore, mpsc};
use tonic::{Status, Streaming};

use super::NodeConnection;

/// The most input in one message. It must not exceed the node's flow control window.
const CHUNK_BYTES: usize = 128 << 10;

/// Forwards `input` to the node and the node's output to `output`, until either of them ends.
///
/// # Errors
/// Returns the reason that the node gave for failing.
pub(crate) async fn pump(node: NodeConnection, input: impl AsyncRead + Unpin, output: impl AsyncWrite + Unpin) -> Result<(), String> {
    let window = Semaphore::new(node.takes as usize);
    tokio::select! {
        () = send(input, &node.hears, &window) => Ok(()),
        outcome = receive(node.said, output, &window) => outcome,
    }
}

async fn send(mut input: impl AsyncRead + Unpin, node: &mpsc::Sender<Result<pb::ToNode, Status>>, window: &Semaphore) {
    loop {
        let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
        let Ok(count @ 1..) = input.read_buf(&mut chunk).await else { return };
        let Ok(room) = window.acquire_many(u32::try_from(count).unwrap_or(u32::MAX)).await else { return };
        room.forget();
        // If the node has stopped reading, its output contains the reason.
        let _ = node.send(Ok(pb::ToNode { item: Some(Hear::Input(chunk.freeze())) })).await;
    }
}

async fn receive(mut node: Streaming<pb::FromNode>, mut output: impl AsyncWrite + Unpin, window: &Semaphore) -> Result<(), String> {
    while let Ok(Some(message)) = node.message().await {
        window.add_permits((message.takes as usize).min(Semaphore::MAX_PERMITS - window.available_permits()));
        match message.item {
            Some(Said::Output(bytes)) if output.write_all(&bytes).await.is_ok() => {}
            Some(Said::Failed(reason)) => return Err(reason),
            Some(Said::Output(_) | Said::OutputEnds(_) | Said::Exited(_)) => break,
            _ => {}
        }
    }
    Ok(())
}
