//! Assigns each node its overlay number: the lowest free number, from 1 up to the number of node
//! addresses in the pool.

use cluster_types::{Change, NodeId, NodeStep, ObjectKey, bug};

use crate::base::draft::Draft;

/// Assigns numbers to the nodes that have none. If the pool is exhausted, they wait until another
/// node is removed.
pub(super) fn assign(draft: &mut Draft<'_>) {
    let Some(pool) = draft.view.cluster().map(|cluster| cluster.network) else { return };
    let lacks = |id: &NodeId| draft.node(*id).is_some_and(|node| node.number.is_none());
    let nodes: Vec<NodeId> = draft.numbers_due().into_iter().filter(lacks).collect();
    if nodes.is_empty() {
        return;
    }
    let last = u16::try_from(pool.nodes().size() - 1).unwrap_or(u16::MAX);
    let taken = draft.view.node_numbers().filter(|number| *number != 1 || !bug!(NumberTwice));
    let mut free = free_numbers(taken, last);
    for node in nodes {
        match free.next() {
            Some(number) => draft.push(Change::Node(node, NodeStep::Number(number))),
            None => draft.report_exhausted(
                node,
                format!("cannot join the overlay network: the address pool {} has only {last} node addresses", pool.pool),
            ),
        }
    }
}

/// Returns the numbers from 1 to `last` that are not in `taken`, which must be sorted.
fn free_numbers(taken: impl Iterator<Item = u16>, last: u16) -> impl Iterator<Item = u16> {
    let mut taken = taken.peekable();
    (1..=last).filter(move |number| {
        while taken.next_if(|taken| taken < number).is_some() {}
        taken.next_if_eq(number).is_none()
    })
}

impl Draft<'_> {
    fn report_exhausted(&mut self, node: NodeId, text: String) {
        if self.wait_for_number(node) {
            self.note(ObjectKey::Node(node), text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_numbers_fill_gaps_first() {
        assert_eq!(free_numbers([2, 3, 5].into_iter(), 7).collect::<Vec<_>>(), [1, 4, 6, 7]);
        assert_eq!(free_numbers([1, 2, 9].into_iter(), 3).collect::<Vec<_>>(), [3]);
        assert_eq!(free_numbers([].into_iter(), u16::MAX).last(), Some(u16::MAX));
    }
}
