//! The type configuration for openraft: the entry payload, the apply response and the member types.

use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;
use cluster_state::codec;
use cluster_types::Entry;
use openraft::impls::{BoxedErrorSource, InlineBatch, ProgressResponder, leader_id_adv};
use openraft::vote::RaftLeaderId;
use openraft::{BasicNode, EntryPayload, OptionalSend, RaftTypeConfig};
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::platform::{Platform, Tokio};
use crate::raft::propose::Committed;

/// The openraft type configuration. An entry carries an encoded [`Command`], and the response is
/// the result of applying it. Only the runtime differs between platforms; entries, votes and
/// snapshots have the same types on all of them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypeConfig<P = Tokio>(PhantomData<P>);

impl<P: Platform> RaftTypeConfig for TypeConfig<P> {
    type D = Command;
    type R = Reply;
    type NodeId = u64;
    type Node = BasicNode;
    type Term = u64;
    type LeaderId = leader_id_adv::LeaderId<u64, u64>;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Membership = openraft::Membership<u64, BasicNode>;
    type MembershipEdit = openraft::ChangeMembers<u64, BasicNode>;
    type Payload = EntryPayload<Command, Self::Membership>;
    type Entry = openraft::Entry<<Self::LeaderId as RaftLeaderId>::Committed, Self::Payload>;
    type AsyncRuntime = P::Runtime;
    type Responder<T>
        = ProgressResponder<Self, T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = BoxedErrorSource;
}

/// Identifies a log entry by the leader that wrote it and its index.
pub type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
/// A log entry.
pub type LogEntry = openraft::type_config::alias::EntryOf<TypeConfig>;
/// A vote, which is marked as committed once its candidate is the leader.
pub type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
/// The membership as of a log id.
pub type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
/// The metadata of a snapshot: its last log id and membership.
pub type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;

/// An encoded [`Entry`]. It is encoded once, when it is proposed, and passes through the log and
/// the network unchanged.
#[derive(Clone, PartialEq, Eq)]
pub struct Command(Bytes);

impl Command {
    /// Encodes an entry.
    ///
    /// # Errors
    /// Fails if the entry cannot be encoded, which does not happen with our types.
    pub fn encode(entry: &Entry) -> Result<Self, rmp_serde::encode::Error> {
        let bytes = codec::encode_entry(entry)?;
        // The buffer is long-lived, so drop its excess capacity.
        Ok(Self(bytes.into_boxed_slice().into()))
    }

    /// Returns the encoded entry.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the encoded size in bytes.
    pub(crate) fn size(&self) -> usize {
        self.0.len()
    }
}

impl fmt::Debug for Command {
    // Entries contain secrets, so show only the size.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Command({} bytes)", self.0.len())
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl Serialize for Command {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Command {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct AsBytes;
        impl Visitor<'_> for AsBytes {
            type Value = Command;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }
            fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Command, E> {
                Ok(Command(Bytes::copy_from_slice(bytes)))
            }
            fn visit_byte_buf<E: de::Error>(self, bytes: Vec<u8>) -> Result<Command, E> {
                Ok(Command(bytes.into()))
            }
        }
        deserializer.deserialize_byte_buf(AsBytes)
    }
}

/// The result of applying an entry, or `None` for blank and membership entries. It is never sent to
/// another manager.
#[derive(Debug, Clone, Default)]
pub struct Reply(pub Option<Committed>);

// openraft requires serde for responses, because some applications forward them. Ours are never
// forwarded.
impl Serialize for Reply {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_unit()
    }
}

impl<'de> Deserialize<'de> for Reply {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <()>::deserialize(deserializer).map(|()| Self(None))
    }
}

/// Returns the approximate size of an entry in a message or in the log.
pub(crate) fn entry_size(entry: &LogEntry) -> usize {
    const OVERHEAD_BYTES: usize = 64;
    OVERHEAD_BYTES
        + match &entry.payload {
            EntryPayload::Blank => 0,
            EntryPayload::Normal(command) => command.size(),
            EntryPayload::Membership(membership) => OVERHEAD_BYTES * (1 + membership.nodes().count()),
        }
}
