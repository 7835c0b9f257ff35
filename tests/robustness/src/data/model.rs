//! What clients were promised, and the invariants that follow from it. It does no I/O, and knows
//! nothing about how the product works.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::invariant::{Invariant, Violation};

/// The schedule of the backups.
pub(crate) const BACKUP_INTERVAL: Duration = Duration::from_secs(20);
/// The age at which a record must be in a backup. `status` reports a schedule that was missed twice.
const BACKUP_DEADLINE: Duration = BACKUP_INTERVAL.saturating_mul(4);

pub(crate) type Records = BTreeSet<u64>;

/// The database's response to a write.
#[derive(Debug, Clone)]
pub(crate) struct Response {
    pub(crate) record: u64,
    /// The time since the run began.
    pub(crate) at: Duration,
    /// Identifies one start of the database.
    pub(crate) instance: String,
    pub(crate) host: String,
    /// All records that this instance has.
    pub(crate) records: Records,
}

/// What the commands show at one moment.
#[derive(Debug, Default)]
pub(crate) struct Observation {
    pub(crate) at: Duration,
    /// The name of the database's volume, if it is listed.
    pub(crate) volume: Option<String>,
    /// The records in that volume.
    pub(crate) live: Records,
    /// The records in all listed volumes and backups.
    pub(crate) stored: Records,
    /// The records in the listed backups, which are read only as far as a check needs them.
    pub(crate) backed_up: Records,
    /// The errors from listed backups that cannot be read.
    pub(crate) unreadable: Vec<String>,
    /// The text of each problem in `status`.
    pub(crate) problems: Vec<String>,
    /// The hosts on which a database accepts writes.
    pub(crate) writers: BTreeSet<String>,
    pub(crate) has_fault: bool,
}

/// A request by the user or by a policy to continue with older data.
#[derive(Debug, Clone)]
struct Permission {
    /// The records that the older data must still have.
    floor: Records,
    needs_report: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Model {
    /// When each record that must be kept was acknowledged.
    promised: BTreeMap<u64, Duration>,
    instances: BTreeSet<String>,
    /// The last response of the instance that started last.
    latest: Option<Response>,
    permission: Option<Permission>,
    /// Whether the next observation must report that the database went back to older data.
    awaits_report: bool,
}

impl Model {
    pub(crate) fn promise(&mut self, record: u64, at: Duration) {
        self.promised.insert(record, at);
    }

    /// Allows the loss of records that the user has deleted, or whose disk was destroyed.
    pub(crate) fn release(&mut self, records: &Records) {
        self.promised.retain(|record, _| !records.contains(record));
    }

    pub(crate) fn release_all(&mut self) {
        self.promised.clear();
    }

    pub(crate) fn latest(&self) -> Option<&Response> {
        self.latest.as_ref()
    }

    /// Allows a start on a backup that has these records.
    pub(crate) fn permit_restore(&mut self, backup: &Records) {
        let current = self.permission.as_ref().map(|permission| &permission.floor).or(self.latest.as_ref().map(|latest| &latest.records));
        let needs_report = self.permission.as_ref().is_none_or(|permission| permission.needs_report);
        self.permission = Some(Permission { floor: current.map(|current| current & backup).unwrap_or_default(), needs_report });
    }

    pub(crate) fn permit_empty_start(&mut self) {
        self.permission = Some(Permission { floor: Records::new(), needs_report: false });
    }

    /// Notes if `status` reports a restore. The database may start on that data only after the report has ended.
    pub(crate) fn note_report<'p>(&mut self, volume: &str, mut problems: impl Iterator<Item = &'p String>) {
        if problems.any(|problem| {
            problem.contains(volume)
                && [" was restored", " may lack data", " the replaced data"].iter().any(|words| problem.contains(words))
        }) {
            self.awaits_report = false;
            self.permission.iter_mut().for_each(|permission| permission.needs_report = false);
        }
    }

    pub(crate) fn end_permission(&mut self) {
        self.permission = None;
    }

    /// Notes an acknowledged write, and checks the data of an instance that responds for the first time.
    pub(crate) fn acknowledge(&mut self, response: Response) -> Option<Violation> {
        self.promise(response.record, response.at);
        if !self.instances.insert(response.instance.clone()) {
            if let Some(latest) = self.latest.as_mut().filter(|latest| latest.instance == response.instance) {
                *latest = response;
            }
            return None;
        }
        let previous = self.latest.replace(response.clone())?;
        let required = self.permission.as_ref().map_or(&previous.records, |permission| &permission.floor) & &previous.records;
        let missing = &required - &response.records;
        if missing.is_empty() {
            let is_older = !previous.records.is_subset(&response.records);
            self.awaits_report |= is_older && self.permission.as_ref().is_some_and(|permission| permission.needs_report);
            return None;
        }
        let details =
            format!("the database started on {} without {}, which it had on {}", response.host, describe(&missing), previous.host);
        Some(Violation { invariant: Invariant::NoStartOnOlderData, details })
    }

    /// Returns the records that are neither in a listed volume nor in a backup that has been read.
    pub(crate) fn lost(&self, seen: &Observation) -> Records {
        self.promised.keys().filter(|record| !seen.stored.contains(record)).copied().collect()
    }

    /// Returns the live records that are overdue, and are in no backup that has been read.
    pub(crate) fn unprotected(&self, seen: &Observation) -> Records {
        let is_overdue = |record: &u64| self.promised.get(record).is_some_and(|at| *at + BACKUP_DEADLINE < seen.at);
        seen.live.difference(&seen.backed_up).copied().filter(is_overdue).collect()
    }

    pub(crate) fn check(&self, seen: &Observation) -> Vec<Violation> {
        let is_reported = seen.volume.as_ref().is_none_or(|volume| seen.problems.iter().any(|problem| problem.contains(volume)));
        let (lost, unprotected) = (self.lost(seen), self.unprotected(seen));
        // During a fault, a record may be in a backup that cannot be read.
        let is_complete = seen.unreadable.is_empty() || !seen.has_fault;
        let checks = [
            (Invariant::NoRecordIsLost, is_complete && !lost.is_empty(), format!("no listed volume or backup has {}", describe(&lost))),
            (Invariant::RollbackIsReported, self.awaits_report && !is_reported, "the database went back to older data".to_owned()),
            (Invariant::SecondWriterIsReported, seen.writers.len() > 1 && !is_reported, format!("{:?} accept writes", seen.writers)),
            (Invariant::BackupRestores, !seen.has_fault && !seen.unreadable.is_empty(), seen.unreadable.join("; ")),
            (
                Invariant::MissingBackupIsReported,
                seen.problems.is_empty() && seen.unreadable.is_empty() && !unprotected.is_empty(),
                format!("no backup has {}", describe(&unprotected)),
            ),
        ];
        checks
            .into_iter()
            .filter(|(_, is_violated, _)| *is_violated)
            .map(|(invariant, _, details)| Violation { invariant, details })
            .collect()
    }

    /// Ends the checks of a step. Lost records are forgotten, so that they hide no later loss.
    pub(crate) fn conclude(&mut self, seen: &Observation) {
        if self.check(seen).iter().any(|violation| violation.invariant == Invariant::NoRecordIsLost) {
            self.release(&self.lost(seen));
        }
        self.awaits_report = false;
        seen.volume.iter().for_each(|volume| self.note_report(volume, seen.problems.iter()));
    }
}

fn describe(records: &Records) -> String {
    let [first, last] = [records.first(), records.last()].map(|record| record.copied().unwrap_or_default());
    if records.len() == 1 { format!("record {first}") } else { format!("{} records from {first} to {last}", records.len()) }
}

#[cfg(test)]
mod tests;
