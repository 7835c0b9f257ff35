//! Jobs: services whose tasks run to completion, either once or on a schedule.

use serde::{Deserialize, Serialize};

use crate::{TemplateId, Timestamp};

/// What is expected of a service's containers, which decides when a release has succeeded and what may stop them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lifecycle {
    /// They keep running.
    Server,
    /// They keep running, or exit with 0 when their work is done.
    MayComplete,
    /// They run to completion once for each version, as a migration does.
    Once,
    /// They are not restarted, nothing waits for them, and they may never exit.
    Background,
    /// They run to completion on a schedule.
    Scheduled,
}

/// The schedule of a recurring job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Schedule {
    /// A cron expression with five fields, or six with seconds first.
    pub cron: String,
    /// Time zone by its IANA name, such as `Europe/Zurich`.
    pub time_zone: String,
    /// The action to take if a run is due while the previous run is still active.
    pub overlap: OverlapPolicy,
}

/// The action to take if a scheduled run is due while the previous run is still active. This
/// corresponds to `concurrencyPolicy` in Kubernetes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OverlapPolicy {
    /// Skips the new run.
    #[default]
    Forbid,
    /// Stops the previous run.
    Replace,
}

/// The status of a job. Written by the orchestrator.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JobStatus {
    /// The number of the current run. Each task belongs to one run. It is 0 until a scheduled job
    /// first runs.
    pub iteration: u64,
    /// The start time of the current run.
    pub started: Timestamp,
    /// The end time of the current run.
    pub ended: Option<Timestamp>,
    /// The spec version of the service that the orchestrator last evaluated. If the service has a
    /// different spec version, a new run may start.
    pub cause: u64,
    /// The time of the next scheduled run.
    pub next: Option<Timestamp>,
    /// Previous runs, oldest first, up to `limits::JOB_RUN_HISTORY`.
    pub runs: Vec<JobRun>,
    /// The number of tasks that must complete in the current run. For a global job, this number
    /// follows changes to the set of nodes until the run ends.
    #[serde(default)]
    pub wanted: u64,
    /// The number of completed tasks that have been counted so far. While the run is active, a
    /// completed task is not counted until its slot has been added to `settled`.
    #[serde(default)]
    pub completed: u64,
    /// For a replicated job, the slots that have completed or permanently failed in this run.
    /// Because these slots are recorded here, their tasks can be removed.
    #[serde(default)]
    pub settled: SlotRanges,
    /// Whether a rollback has restored the job's spec without running it. The job then counts as
    /// complete, whatever became of its last run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_restored: bool,
    /// What the current run executes. Runs from before format 28 do not have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<TemplateId>,
    /// Whether a container of the current run has executed its command.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_started: bool,
}

impl JobStatus {
    /// Returns whether a run is in progress.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.iteration > 0 && self.ended.is_none()
    }

    /// Returns whether the last finished run failed.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        match self.ended {
            _ if self.is_restored => false,
            Some(_) => self.iteration > 0 && self.completed < self.wanted,
            None => self.runs.iter().rfind(|run| run.iteration > 0).is_some_and(|run| run.outcome == "failed"),
        }
    }
}

/// A finished run of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JobRun {
    /// The run number, or 0 for a skipped run.
    pub iteration: u64,
    /// The actual or scheduled start time.
    pub started: Timestamp,
    /// The time at which the run finished or was abandoned.
    pub ended: Timestamp,
    /// The number of tasks that completed.
    pub completed: u64,
    /// The number of tasks that had to complete.
    pub wanted: u64,
    /// The result: `completed`, `failed`, `replaced` or `left out` (skipped).
    pub outcome: String,
    /// What the run executed. Skipped runs and those from before format 28 do not have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<TemplateId>,
    /// Whether a container of the run has executed its command.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_started: bool,
}

impl JobRun {
    /// The outcome of a run of which all tasks have completed.
    pub const COMPLETED: &str = "completed";
    /// The outcome of a run that the next one has stopped.
    pub const REPLACED: &str = "replaced";
}

/// A set of slot numbers, stored as ranges. Slots are used in order, so a few ranges suffice even
/// for a large job.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SlotRanges(Vec<(u64, u64)>);

impl SlotRanges {
    /// Adds a slot. Does nothing if it is already present.
    pub fn insert(&mut self, slot: u64) {
        let place = self.0.partition_point(|(_, last)| *last < slot);
        let meets = |range: Option<&(u64, u64)>| range.is_some_and(|(first, _)| *first <= slot.saturating_add(1));
        let follows = place > 0 && self.0[place - 1].1.checked_add(1) == Some(slot);
        match (follows, meets(self.0.get(place))) {
            (true, true) => {
                let (_, last) = self.0.remove(place);
                self.0[place - 1].1 = last;
            }
            (true, false) => self.0[place - 1].1 = slot,
            (false, true) => self.0[place].0 = self.0[place].0.min(slot),
            (false, false) => self.0.insert(place, (slot, slot)),
        }
    }

    /// Returns whether the set contains `slot`.
    #[must_use]
    pub fn contains(&self, slot: u64) -> bool {
        self.range_at(slot).is_some()
    }

    /// Returns the first slot at or after `slot` that is not in the set.
    #[must_use]
    pub fn first_gap(&self, slot: u64) -> u64 {
        self.range_at(slot).map_or(slot, |(_, last)| last.saturating_add(1))
    }

    /// Returns the number of slots in the set up to and including `most`.
    #[must_use]
    pub fn count_to(&self, most: u64) -> u64 {
        self.0.iter().take_while(|(first, _)| *first <= most).map(|(first, last)| last.min(&most) - first + 1).sum()
    }

    fn range_at(&self, slot: u64) -> Option<(u64, u64)> {
        let place = self.0.partition_point(|(_, last)| *last < slot);
        self.0.get(place).copied().filter(|(first, _)| *first <= slot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    #[test]
    fn consecutive_slots_merge_into_one_range() {
        let mut slots = SlotRanges::default();
        for slot in [1, 2, 5, 4, 3, 9, 3] {
            slots.insert(slot);
        }
        assert_eq!(slots.0, [(1, 5), (9, 9)]);
    }

    proptest! {
        #[test]
        fn slot_ranges_behave_like_a_set(list in prop::collection::vec(0_u64..40, 0..60), asked in 0_u64..45) {
            let set: BTreeSet<u64> = list.iter().copied().collect();
            let mut slots = SlotRanges::default();
            list.iter().for_each(|slot| slots.insert(*slot));
            prop_assert_eq!(slots.contains(asked), set.contains(&asked));
            prop_assert_eq!(slots.count_to(asked), set.range(..=asked).count() as u64);
            prop_assert_eq!(slots.first_gap(asked), (asked..).find(|slot| !set.contains(slot)).unwrap());
            prop_assert!(slots.0.windows(2).all(|pair| pair[0].1 + 1 < pair[1].0), "{:?}", slots);
        }
    }
}
