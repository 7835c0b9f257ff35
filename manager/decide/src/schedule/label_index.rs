//! Interns the nodes' values for one constraint key as numbers, which are much cheaper to compare
//! than node descriptions. Preferences and affinities share these indexes, which the node set
//! caches for a pass.

use std::borrow::Cow;
use std::collections::BTreeMap;

use cluster_types::constraint::ConstraintKey;

use super::node_set::NodeCapacity;
use crate::base::constraint;

/// The interned values of one key.
#[derive(Debug, Clone)]
pub(super) struct LabelIndex {
    /// The number of each node's value, in node set order. Numbers start at 0.
    pub(super) numbers: Vec<u32>,
    /// The index of the first node with each value.
    pub(super) first: Vec<usize>,
}

impl LabelIndex {
    pub(super) fn of(rooms: &[NodeCapacity], key: &ConstraintKey) -> Self {
        let mut known: BTreeMap<Cow<'_, str>, u32> = BTreeMap::new();
        let (mut numbers, mut first) = (Vec::with_capacity(rooms.len()), Vec::new());
        for (place, room) in rooms.iter().enumerate() {
            let next = u32::try_from(first.len()).unwrap_or(u32::MAX);
            let number = *known.entry(constraint::value(&room.node, key)).or_insert(next);
            if number == next {
                first.push(place);
            }
            numbers.push(number);
        }
        Self { numbers, first }
    }
}
