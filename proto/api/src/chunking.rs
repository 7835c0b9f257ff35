//! Splits updates into messages that stay below the size limit. The receiver reassembles them with
//! [`SyncUpdate::accumulate`].

mod network;
mod peers;

use cluster_types::limits::MAX_MESSAGE_BYTES;
use cluster_types::route::RouteTraffic;
use cluster_types::{FileContent, ImagePrefetch, SyncUpdate, TaskAssignment};
use prost::Message;

use crate::pb;
pub use network::EncodeCache;
pub use peers::{PeerChange, PeerChanges};

/// The maximum size of a chunk. It leaves space in the message for the session stamp and framing,
/// and is large enough to hold a spec of the maximum size plus other items.
const MAX_CHUNK_BYTES: usize = MAX_MESSAGE_BYTES * 3 / 4;
/// The maximum amount of a secret's or config's content in one item.
const MAX_FILE_PART_BYTES: usize = MAX_CHUNK_BYTES / 2;
/// The encoding overhead of one item.
const ITEM_OVERHEAD_BYTES: usize = 8;

/// Splits an update of assignments into messages.
#[must_use]
pub fn assignments(delivery: &SyncUpdate<TaskAssignment>) -> Vec<pb::Assignments> {
    let remove = delivery.remove.iter().map(ToString::to_string);
    let put = delivery.put.iter().map(|assignment| (&**assignment).into());
    let message = |Chunk { full, more, put, remove }| pb::Assignments { full, more, put, remove };
    split(delivery.full, remove, put).into_iter().map(message).collect()
}

/// Splits an update of secrets and configs into messages. The receiver joins the parts of large
/// contents.
#[must_use]
pub fn files(delivery: &SyncUpdate<FileContent>) -> Vec<pb::ValuePiece> {
    let parts = |value: &FileContent| -> Vec<pb::NodeValue> {
        let part = |data: &[u8]| pb::NodeValue { key: Some((&value.key).into()), data: data.to_vec(), nonce: Vec::new() };
        let first = value.data.bytes().is_empty().then(|| part(&[]));
        first.into_iter().chain(value.data.bytes().chunks(MAX_FILE_PART_BYTES).map(part)).collect()
    };
    let put = delivery.put.iter().flat_map(|value| parts(value));
    let message = |Chunk { full, more, put, remove }| pb::ValuePiece { full, more, put, remove };
    split(delivery.full, delivery.remove.iter().map(Into::into), put).into_iter().map(message).collect()
}

/// Splits an update of image prefetches into messages.
#[must_use]
pub fn prefetches(delivery: &SyncUpdate<ImagePrefetch>) -> Vec<pb::AheadPiece> {
    let message = |Chunk { full, more, put, remove }| pb::AheadPiece { full, more, put, remove };
    let put = delivery.put.iter().map(|image| (&**image).into());
    split(delivery.full, delivery.remove.iter().map(ToString::to_string), put).into_iter().map(message).collect()
}

/// Returns the statistics of as many routes as fit in one message (about 8,000), busiest first.
#[must_use]
pub fn traffic(mut all: Vec<RouteTraffic>) -> Vec<pb::RouteTraffic> {
    all.sort_by_key(|traffic| std::cmp::Reverse(traffic.answers.count()));
    split::<_, ()>(false, std::iter::empty(), all.into_iter().map(Into::into)).into_iter().next().map(|first| first.put).unwrap_or_default()
}

/// One chunk of an update. `full` is set on the first chunk of a full set, and `more` on all but
/// the last chunk.
#[derive(Default)]
struct Chunk<P, R> {
    full: bool,
    more: bool,
    put: Vec<P>,
    remove: Vec<R>,
}

/// Splits an update into chunks. An empty update produces none, unless it is a full set.
fn split<P, R>(full: bool, remove: impl Iterator<Item = R>, put: impl Iterator<Item = P>) -> Vec<Chunk<P, R>>
where
    P: Message + Default,
    R: Message + Default,
{
    let mut cut = Splitter { done: Vec::new(), piece: Chunk { full, ..Chunk::default() }, bytes: 0 };
    remove.for_each(|key| cut.chunk_for(key.encoded_len()).remove.push(key));
    put.for_each(|item| cut.chunk_for(item.encoded_len()).put.push(item));
    if cut.bytes > 0 || full {
        cut.done.push(cut.piece);
    }
    cut.done
}

/// The finished chunks and the chunk that is being filled.
struct Splitter<P, R> {
    done: Vec<Chunk<P, R>>,
    piece: Chunk<P, R>,
    bytes: usize,
}

impl<P: Default, R: Default> Splitter<P, R> {
    /// Returns the chunk for an item of `next` bytes, and starts a new chunk if the item does not
    /// fit.
    fn chunk_for(&mut self, next: usize) -> &mut Chunk<P, R> {
        if self.bytes > 0 && self.bytes + next > MAX_CHUNK_BYTES {
            self.done.push(Chunk { more: true, ..std::mem::take(&mut self.piece) });
            self.bytes = 0;
        }
        self.bytes += next + ITEM_OVERHEAD_BYTES;
        &mut self.piece
    }
}

#[cfg(test)]
mod tests;
