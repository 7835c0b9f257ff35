//! Pipes the output of one node into the input of another. The nodes never connect to each other;
//! each uses its existing route to the managers.

use bytes::Bytes;
use cluster_api::pb::from_node::Item as Said;
use cluster_api::pb::to_node::Item as Hear;
use cluster_api::{ApiError, pb};
use tonic::Status;

use super::NodeConnection;

/// A message from a node during a transfer.
enum NodeMessage {
    Output(Bytes),
    Done,
    Other,
}

/// Forwards all data, and returns once the target node has finished. `passed` is called with the
/// size of each chunk.
pub(crate) async fn transfer(mut from: NodeConnection, mut to: NodeConnection, mut passed: impl FnMut(u64)) -> Result<(), ApiError> {
    let (mut room, mut goes_on) = (i64::from(to.takes), true);
    loop {
        let item = tokio::select! {
            said = from.said.message(), if goes_on && room > 0 => match parse_message("the source node", said)?.0 {
                NodeMessage::Output(bytes) => {
                    let count = bytes.len();
                    room -= i64::try_from(count).unwrap_or(i64::MAX);
                    passed(count as u64);
                    Hear::Input(bytes)
                }
                NodeMessage::Done => {
                    goes_on = false;
                    Hear::InputEnds(pb::InputEnds {})
                }
                NodeMessage::Other => continue,
            },
            said = to.said.message() => match parse_message("the target node", said)? {
                (NodeMessage::Done, _) if !goes_on => return Ok(()),
                (_, takes) => {
                    room += i64::from(takes);
                    continue;
                }
            },
        };
        // If the target has stopped reading, its next message contains the reason.
        let _ = to.hears.send(Ok(pb::ToNode { item: Some(item) })).await;
    }
}

/// Classifies a message, and returns it with the number of additional input bytes that the node
/// accepts.
fn parse_message(who: &str, said: Result<Option<pb::FromNode>, Status>) -> Result<(NodeMessage, u32), ApiError> {
    let lost = |why: &str| ApiError::unavailable(format!("the connection to {who} was lost: {why}"));
    let message = said.map_err(|status| lost(status.message()))?.ok_or_else(|| lost("the stream ended unexpectedly"))?;
    let word = match message.item {
        Some(Said::Output(bytes)) => NodeMessage::Output(bytes),
        Some(Said::Exited(0)) => NodeMessage::Done,
        Some(Said::Exited(code)) => return Err(ApiError::precondition(format!("{who} failed with exit code {code}"))),
        Some(Said::Failed(reason)) => return Err(ApiError::precondition(format!("{who}: {reason}"))),
        _ => NodeMessage::Other,
    };
    Ok((word, message.takes))
}
