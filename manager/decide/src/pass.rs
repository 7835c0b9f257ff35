//! One reconciliation pass: runs all steps in order. Each step sees the decisions of earlier steps
//! through the draft.
//!
//! The leader loop calls it after each event or expired timer. A second pass on the resulting state
//! changes nothing but verdicts, and every leader produces the same plan for the same view, time,
//! seed and measurements.

use cluster_state::View;
use cluster_types::Timestamp;

use crate::base::draft::Draft;
use crate::base::plan::Plan;
use crate::networking::{allocate, overlay};
use crate::nodes::encryption;
use crate::nodes::liveness::{self, Presence};
use crate::queries::file_copies;
use crate::services::{enforce, host_ties, job, migration, orchestrate, prune, reap, rebalance, restart, rollout, sidecar};
use crate::{Dirty, judge, schedule};

/// Runs one pass. `seed` is used only for jitter; IDs are derived from the view's index.
#[must_use]
pub fn pass(view: &View, now: Timestamp, seed: u64, dirty: &Dirty, presence: &Presence) -> Plan {
    let mut draft = Draft::new(view, now, seed, dirty);
    draft.measurements = presence.measurements.clone();
    liveness::step(&mut draft, presence);
    file_copies::step(&mut draft);
    enforce::step(&mut draft);
    restart::step(&mut draft);
    rebalance::step(&mut draft);
    migration::step(&mut draft);
    sidecar::step(&mut draft);
    orchestrate::replicated(&mut draft);
    orchestrate::global(&mut draft);
    job::step(&mut draft);
    rollout::step(&mut draft);
    allocate::step(&mut draft);
    schedule::step(&mut draft);
    host_ties::step(&mut draft);
    judge::step(&mut draft);
    reap::step(&mut draft);
    prune::step(&mut draft);
    encryption::step(&mut draft);
    overlay::step(&mut draft, presence.leader_since);
    draft.finish()
}

#[cfg(test)]
mod chaos_tests;
#[cfg(test)]
mod tests;
