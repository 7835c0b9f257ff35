//! Spreads tasks over label values, level by level, and assigns each task to the best node of the
//! chosen branch.
//!
//! At each level, the branch with the fewest tasks of the service is chosen, counting tasks on its
//! full nodes too. Nodes without the label form their own branch. Each level and each branch is a
//! heap, so a task costs one lookup per level. Without preferences there is a single heap of nodes.

use std::cmp::{Ordering, Reverse};
use std::collections::binary_heap::PeekMut;
use std::collections::{BTreeMap, BinaryHeap};

use super::filters::TaskRequirements;
use super::node_set::NodeSet;
use super::rank::Rank;
use super::service_stats::ServiceStats;

/// The tree of spread preferences, with each node's position and the service's task count in each
/// branch.
pub(super) struct Branches {
    /// Each node's branch at the last level, in node set order.
    leaves: Vec<usize>,
    /// The branches by number. The first is the root, and a child always follows its parent.
    known: Vec<BranchInfo>,
}

/// One branch.
#[derive(Default)]
struct BranchInfo {
    tasks: u32,
    /// The number of nodes directly in this branch.
    nodes: usize,
    /// The parent branch.
    above: usize,
    /// The child branches, by interned value.
    below: BTreeMap<u32, usize>,
}

impl Branches {
    pub(super) fn of(fleet: &mut NodeSet, demand: &TaskRequirements, stats: &ServiceStats) -> Self {
        let mut branches = Self { leaves: Vec::with_capacity(fleet.rooms.len()), known: vec![BranchInfo::default()] };
        let columns: Vec<_> = demand.levels.iter().map(|level| fleet.label_index(level)).collect();
        for place in 0..fleet.rooms.len() {
            let mut branch = 0;
            for column in &columns {
                branch = branches.within(branch, column.numbers[place]);
                branches.known[branch].tasks += stats.staying(place);
            }
            branches.known[branch].nodes += 1;
            branches.leaves.push(branch);
        }
        branches
    }

    /// Returns the child of `above` with the given value, creating it if necessary.
    fn within(&mut self, above: usize, value: u32) -> usize {
        let next = self.known.len();
        let number = *self.known[above].below.entry(value).or_insert(next);
        if number == next {
            self.known.push(BranchInfo { above, ..BranchInfo::default() });
        }
        number
    }

    /// Returns the task count of a node's branch at each level.
    pub(super) fn counts(&self, index: usize) -> Vec<u32> {
        let above = |branch: &usize| Some(self.known[*branch].above);
        let path = std::iter::successors(self.leaves.get(index).copied(), above).take_while(|branch| *branch > 0);
        let mut counts: Vec<u32> = path.map(|branch| self.known[branch].tasks).collect();
        counts.reverse();
        counts
    }
}

/// A node's sort key, including spread preferences. Smaller is better.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SortKey {
    malus: u32,
    /// The task count of the node's branch at each level.
    counts: Vec<u32>,
    rank: Rank,
}

impl SortKey {
    /// Builds a node's key from its rank and its branches.
    pub(super) fn of(rank: Rank, branches: &Branches) -> Self {
        Self { malus: rank.malus, counts: branches.counts(rank.index as usize), rank }
    }

    /// Returns the node's index in the node set.
    pub(super) fn index(&self) -> usize {
        self.rank.index as usize
    }
}

/// The result of offering a task to the best node.
pub(super) enum OfferOutcome {
    /// The node accepted the task. Holds its new rank if it could accept another.
    Took(Option<Rank>),
    /// The node declined the task.
    Declined,
}

/// The suitable nodes within one branch.
pub(super) enum Group {
    Nodes(BinaryHeap<Reverse<Rank>>),
    Branches(BinaryHeap<Reverse<Branch>>),
}

/// The suitable nodes that share one label value at one level, and the service's task count for
/// that value.
pub(super) struct Branch {
    tasks: u32,
    group: Group,
}

/// The contents of a branch while its group is being built.
#[derive(Default)]
struct GroupBuilder {
    nodes: Vec<Reverse<Rank>>,
    below: Vec<Reverse<Branch>>,
}

impl GroupBuilder {
    /// Creates a builder with capacity for all of the branch's nodes and children.
    fn within(known: &BranchInfo) -> Self {
        Self { nodes: Vec::with_capacity(known.nodes), below: Vec::with_capacity(known.below.len()) }
    }

    fn group(self) -> Group {
        if self.below.is_empty() { Group::Nodes(self.nodes.into()) } else { Group::Branches(self.below.into()) }
    }
}

impl Group {
    /// Builds the tree from the suitable nodes. Branches without any are left out.
    pub(super) fn of(ranks: impl Iterator<Item = Rank>, branches: &Branches) -> Self {
        let mut parts: Vec<GroupBuilder> = branches.known.iter().map(GroupBuilder::within).collect();
        ranks.for_each(|rank| parts[branches.leaves[rank.index as usize]].nodes.push(Reverse(rank)));
        for (number, known) in branches.known.iter().enumerate().skip(1).rev() {
            let group = std::mem::take(&mut parts[number]).group();
            if !group.is_empty() {
                parts[known.above].below.push(Reverse(Branch { tasks: known.tasks, group }));
            }
        }
        std::mem::take(&mut parts[0]).group()
    }

    /// Offers a task to the best node through `judge`. Returns whether the node accepted it, or
    /// `None` if no node is left.
    pub(super) fn step(&mut self, judge: &mut dyn FnMut(u32) -> OfferOutcome) -> Option<bool> {
        match self {
            Self::Nodes(heap) => {
                let mut best = heap.peek_mut()?;
                match judge(best.0.index) {
                    OfferOutcome::Took(Some(rank)) => best.0 = rank,
                    OfferOutcome::Took(None) => drop(PeekMut::pop(best)),
                    OfferOutcome::Declined => {
                        PeekMut::pop(best);
                        return Some(false);
                    }
                }
                Some(true)
            }
            Self::Branches(heap) => {
                let mut best = heap.peek_mut()?;
                let took = best.0.group.step(judge)?;
                best.0.tasks += u32::from(took);
                if best.0.group.is_empty() {
                    PeekMut::pop(best);
                }
                Some(took)
            }
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::Nodes(heap) => heap.is_empty(),
            Self::Branches(heap) => heap.is_empty(),
        }
    }

    /// Returns the penalty of the best node. Penalties sort first at every level, so this is the
    /// smallest penalty in the group.
    fn penalty(&self) -> u32 {
        match self {
            Self::Nodes(heap) => heap.peek().map_or(0, |Reverse(rank)| rank.malus),
            Self::Branches(heap) => heap.peek().map_or(0, |Reverse(branch)| branch.group.penalty()),
        }
    }

    /// Compares two groups of the same level by their best entries.
    fn compare(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Nodes(one), Self::Nodes(other)) => other.peek().cmp(&one.peek()),
            (Self::Branches(one), Self::Branches(other)) => other.peek().cmp(&one.peek()),
            (Self::Nodes(_), Self::Branches(_)) => Ordering::Less,
            (Self::Branches(_), Self::Nodes(_)) => Ordering::Greater,
        }
    }
}

impl PartialEq for Branch {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Branch {}

impl PartialOrd for Branch {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Orders branches by penalty, then by task count, then by their contents.
impl Ord for Branch {
    fn cmp(&self, other: &Self) -> Ordering {
        let key = |branch: &Self| (branch.group.penalty(), branch.tasks);
        key(self).cmp(&key(other)).then_with(|| self.group.compare(&other.group))
    }
}
