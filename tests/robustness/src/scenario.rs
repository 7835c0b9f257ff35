//! What a scenario provides, so that its seeds can be run, reported and shortened.

use std::fmt::Debug;

use cluster_lab::SeededRng;

use crate::invariant::{Invariant, Violation};
use crate::tally::Tally;

#[derive(Debug, Clone)]
pub(crate) struct Plan<Setup, Step> {
    pub(crate) setup: Setup,
    /// The steps, with their numbers in the plan that the seed gives.
    pub(crate) steps: Vec<(usize, Step)>,
}

pub(crate) struct Outcome {
    /// Each violation, with the number of its step. The checks at the end belong to the last one.
    pub(crate) violations: Vec<(usize, Violation)>,
    pub(crate) transcript: Vec<String>,
    pub(crate) tally: Tally,
}

/// One run of a scenario, on hosts of its own.
pub(crate) trait Scenario {
    /// The choices that hold for a whole run.
    type Setup: Debug + Copy;
    type Step: Debug + Copy;

    /// The default number of steps.
    const STEPS: usize;

    /// Generates a plan. A shorter one from the same seed is a prefix of it.
    fn plan(seed: u64, length: usize) -> Plan<Self::Setup, Self::Step>;

    fn new(setup: Self::Setup) -> Self;

    /// Performs the plan. If `sought` is given, the run ends at the first violation of that invariant.
    fn perform_all(&mut self, plan: &Plan<Self::Setup, Self::Step>, sought: Option<Invariant>);

    /// Removes the hosts, and returns what has happened, also after a panic.
    fn finish(self) -> Outcome;
}

pub(crate) fn pick<T: Copy>(rng: &mut SeededRng, choices: &[T]) -> T {
    choices[rng.below(choices.len())]
}

pub(crate) fn pick_weighted<T: Copy>(rng: &mut SeededRng, choices: &[(usize, T)]) -> T {
    pick(rng, &Vec::from_iter(choices.iter().flat_map(|(weight, choice)| std::iter::repeat_n(*choice, *weight))))
}
