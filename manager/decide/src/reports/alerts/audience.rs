//! Decides which channels an alert or the result of a release is for.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::View;
use cluster_types::alert::{Channel, Problem};
use cluster_types::stack::matches_pattern;

use super::condition::Condition;
use crate::queries::ownership::stacks_of_problem;
use crate::queries::releases::preview;

/// The stacks that each current problem affects, by itself or through its consequences.
pub(super) struct Audience<'v> {
    view: &'v View,
    affected: BTreeMap<String, BTreeSet<&'v str>>,
}

impl<'v> Audience<'v> {
    pub(super) fn of(view: &'v View, conditions: &[Condition]) -> Self {
        let mut affected: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for condition in conditions {
            affected.entry(condition.group().to_owned()).or_default().extend(stacks_of_problem(view, &condition.problem));
        }
        Self { view, affected }
    }

    /// Returns whether a channel receives the alert about a problem.
    pub(super) fn includes(&self, channel: &Channel, problem: &Problem) -> bool {
        let own = stacks_of_problem(self.view, problem);
        let mut stacks = own.iter().chain(self.affected.get(&problem.key).into_iter().flatten());
        let is_general = own.is_empty() && channel.stacks.is_empty();
        channel.receives(problem.severity) && (is_general || stacks.any(|stack| follows(self.view, channel, stack)))
    }
}

/// Returns whether a channel is about a stack. Previews often fail, so a channel must ask for them.
pub(super) fn follows(view: &View, channel: &Channel, stack: &str) -> bool {
    if channel.stacks.is_empty() { preview(view, stack).is_none() } else { channel.stacks.iter().any(|it| matches_pattern(it, stack)) }
}
