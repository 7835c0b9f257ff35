//! Splits updates into messages that stay below the size limit. The receiver reassembles them with
//! [`Delivery::gather`].

mod network;

use cluster_types::limits::MESSAGE_BYTES;
use cluster_types::route::RouteTraffic;
use cluster_types::{Delivery, ImageAhead, NodeValue, TaskAssignment};
use prost::Message;

use crate::pb;
pub use network::Wording;

/// The size at which a chunk is split. It leaves space for the session stamp and framing, and fits
/// a spec of the maximum size along with others.
const PIECE_BYTES: usize = MESSAGE_BYTES * 3 / 4;
/// The maximum amount of a secret's or config's content in one item.
const VALUE_BYTES: usize = PIECE_BYTES / 2;
/// The encoding overhead of one item.
const OVERHEAD: usize = 8;

/// Splits an update of assignments into messages.
#[must_use]
pub fn assignments(delivery: &Delivery<TaskAssignment>) -> Vec<pb::Assignments> {
    let remove = delivery.remove.iter().map(ToString::to_string);
    let put = delivery.put.iter().map(|assignment| (&**assignment).into());
    let message = |Piece { full, more, put, remove }| pb::Assignments { full, more, put, remove };
    cut(delivery.full, remove, put).into_iter().map(message).collect()
}

/// Splits an update of secrets and configs into messages. The receiver joins the parts of large
/// contents.
#[must_use]
pub fn values(delivery: &Delivery<NodeValue>) -> Vec<pb::ValuePiece> {
    let parts = |value: &NodeValue| -> Vec<pb::NodeValue> {
        let part = |data: &[u8]| pb::NodeValue { key: Some((&value.key).into()), data: data.to_vec(), nonce: Vec::new() };
        let first = value.data.bytes().is_empty().then(|| part(&[]));
        first.into_iter().chain(value.data.bytes().chunks(VALUE_BYTES).map(part)).collect()
    };
    let put = delivery.put.iter().flat_map(|value| parts(value));
    let message = |Piece { full, more, put, remove }| pb::ValuePiece { full, more, put, remove };
    cut(delivery.full, delivery.remove.iter().map(Into::into), put).into_iter().map(message).collect()
}

/// Splits an update of image prefetches into messages.
#[must_use]
pub fn ahead(delivery: &Delivery<ImageAhead>) -> Vec<pb::AheadPiece> {
    let message = |Piece { full, more, put, remove }| pb::AheadPiece { full, more, put, remove };
    let put = delivery.put.iter().map(|image| (&**image).into());
    cut(delivery.full, delivery.remove.iter().map(ToString::to_string), put).into_iter().map(message).collect()
}

/// Returns the statistics of as many routes as fit in one message (about 8,000), busiest first.
#[must_use]
pub fn traffic(mut all: Vec<RouteTraffic>) -> Vec<pb::RouteTraffic> {
    all.sort_by_key(|traffic| std::cmp::Reverse(traffic.answers.count()));
    cut::<_, ()>(false, std::iter::empty(), all.into_iter().map(Into::into)).into_iter().next().map(|first| first.put).unwrap_or_default()
}

/// One chunk of an update. `full` is set on the first chunk of a full set, and `more` on all but
/// the last chunk.
#[derive(Default)]
struct Piece<P, R> {
    full: bool,
    more: bool,
    put: Vec<P>,
    remove: Vec<R>,
}

/// Splits an update into chunks. An empty update produces none, unless it is a full set.
fn cut<P, R>(full: bool, remove: impl Iterator<Item = R>, put: impl Iterator<Item = P>) -> Vec<Piece<P, R>>
where
    P: Message + Default,
    R: Message + Default,
{
    let mut cut = Cut { done: Vec::new(), piece: Piece { full, ..Piece::default() }, bytes: 0 };
    remove.for_each(|key| cut.place(key.encoded_len()).remove.push(key));
    put.for_each(|item| cut.place(item.encoded_len()).put.push(item));
    if cut.bytes > 0 || full {
        cut.done.push(cut.piece);
    }
    cut.done
}

/// The finished chunks and the chunk that is being filled.
struct Cut<P, R> {
    done: Vec<Piece<P, R>>,
    piece: Piece<P, R>,
    bytes: usize,
}

impl<P: Default, R: Default> Cut<P, R> {
    /// Returns the chunk for an item of `next` bytes, and starts a new chunk if the item does not
    /// fit.
    fn place(&mut self, next: usize) -> &mut Piece<P, R> {
        if self.bytes > 0 && self.bytes + next > PIECE_BYTES {
            self.done.push(Piece { more: true, ..std::mem::take(&mut self.piece) });
            self.bytes = 0;
        }
        self.bytes += next + OVERHEAD;
        &mut self.piece
    }
}

#[cfg(test)]
mod tests;
