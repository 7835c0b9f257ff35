//! One reconciliation pass: runs all steps in order. Each step sees the decisions of earlier steps
//! through the draft.
//!
//! The leader loop calls it after each event or expired timer. A second pass on the resulting state
//! produces an empty plan, and every leader produces the same plan for the same view, time and
//! seed.

use cluster_state::View;
use cluster_types::{Change, ObjectKey, Timestamp};

use crate::draft::Draft;
use crate::liveness::Presence;
use crate::volume::file_copies;
use crate::{
    Dirty, allocate, encryption, enforce, job, liveness, migration, orchestrate, overlay, prune, reap, rebalance, restart, rollout,
    schedule, sidecar,
};

/// The result of a pass.
#[derive(Debug, Clone, Default)]
pub struct Plan {
    /// The changes to propose, in order, with `EntryMode::Each`: a stale change is rejected when it
    /// is applied, and the others still take effect.
    pub changes: Vec<Change>,
    /// When to run the next pass if no event arrives.
    pub wake_at: Option<Timestamp>,
    /// Log messages about the decisions.
    pub notes: Vec<Note>,
    /// The objects that the next pass must reconcile even without an event: those with pending
    /// timers or unschedulable tasks. The leader loop adds new events to this set. If it could not
    /// propose all changes, it uses [`Dirty::all`] instead.
    pub carry: Dirty,
}

/// A log message about a decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Note {
    /// The object that the message is about.
    pub about: ObjectKey,
    /// The message.
    pub text: String,
}

/// Runs one pass. `seed` is used only for jitter; IDs are derived from the view's index.
#[must_use]
pub fn pass(view: &View, now: Timestamp, seed: u64, dirty: &Dirty, presence: &Presence) -> Plan {
    let mut draft = Draft::new(view, now, seed, dirty);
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
    reap::step(&mut draft);
    prune::step(&mut draft);
    encryption::step(&mut draft);
    overlay::step(&mut draft, presence.leader_since);
    draft.finish()
}

#[cfg(test)]
mod chaos;
#[cfg(test)]
mod tests;
