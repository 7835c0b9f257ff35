//! Encodes and decodes openraft's messages: a `MessagePack` payload in a protobuf envelope that
//! names the recipient.

use cluster_api::pb::RaftMessage;
use cluster_types::ClusterId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::Status;

/// The size of one snapshot chunk.
pub const SNAPSHOT_CHUNK_BYTES: usize = 512 << 10;

/// The maximum size of a message on either side: the cluster's message limit plus the envelope.
pub const MAX_MESSAGE_BYTES: usize = cluster_types::limits::MAX_MESSAGE_BYTES + (64 << 10);

/// The intended recipient of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recipient {
    /// The cluster id.
    pub cluster: ClusterId,
    /// The recipient's Raft id.
    pub target: u64,
}

impl Recipient {
    /// Encodes a message for this recipient.
    ///
    /// # Errors
    /// Returns `Internal` if encoding fails, which does not happen with openraft's messages.
    pub fn encode<T: Serialize>(self, content: &T) -> Result<RaftMessage, Status> {
        let payload = rmp_serde::to_vec(content).map_err(|error| Status::internal(error.to_string()))?;
        Ok(RaftMessage { cluster_id: self.cluster.to_string(), target: self.target, payload })
    }

    /// Checks that a message is for this recipient and decodes its payload.
    ///
    /// # Errors
    /// Returns `FailedPrecondition` if it is for another recipient, or `InvalidArgument` if it
    /// cannot be decoded.
    pub fn decode<T: DeserializeOwned>(self, message: &RaftMessage) -> Result<T, Status> {
        if message.cluster_id != self.cluster.to_string() {
            return Err(Status::failed_precondition(format!("this manager belongs to cluster {}", self.cluster)));
        }
        if message.target != self.target {
            let (meant, is) = (message.target, self.target);
            return Err(Status::failed_precondition(format!("this manager has raft id {is}, not {meant}")));
        }
        decode_payload(message)
    }
}

/// Decodes the payload of a message without checking its recipient.
///
/// # Errors
/// Returns `InvalidArgument` if it cannot be decoded.
pub fn decode_payload<T: DeserializeOwned>(message: &RaftMessage) -> Result<T, Status> {
    rmp_serde::from_slice(&message.payload).map_err(|error| Status::invalid_argument(format!("failed to decode a raft message: {error}")))
}
