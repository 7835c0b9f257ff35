//! The invariants of data safety, judged from numbered records. The model knows what clients were
//! promised and what the operator asked for, and calls no code of the product.
//!
//! 1. Every record is in a listed volume or backup, unless the operator deleted its volume by name,
//!    or its disk was destroyed before a backup.
//! 2. A service starts with all of its records, unless the operator or a policy asked for other data.
//!    After a return to older data, `status` names the volume.
//! 3. `status` names a volume that has two writers. A listed backup is stored, and is complete.
//! 4. If `status` shows no problem, the old records of each protected volume are in a backup.
//! 5. After the faults, following the advice of `status` starts the services and ends all problems.

use std::collections::{BTreeMap, BTreeSet};

use crate::host::Records;

/// The age at which a record must be in a backup, which is four times the longest schedule.
const BACKUP_DEADLINE_MS: u64 = 60_000;

/// The name of the violated invariant, and the details.
pub(crate) type Verdict = Result<(), (&'static str, String)>;

/// What the next start on a volume must find.
#[derive(Default)]
struct History {
    /// The records, each with the time since which it has been in the volume.
    required: BTreeMap<u64, u64>,
    /// The records that each backup in progress must have.
    captures: BTreeMap<String, Records>,
}

/// The kinds of data on which a service may start.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Start {
    Complete,
    /// The service's policy allows an empty volume.
    Fresh,
}

/// The promises of one run. Volumes are known by name, and hosts by number.
#[derive(Default)]
pub(crate) struct Model {
    promised: Records,
    volumes: BTreeMap<String, History>,
    /// The directories that the operator or a policy has given up, although a container may still use them.
    abandoned: BTreeSet<(String, usize)>,
}

impl Model {
    fn history(&mut self, volume: &str) -> &mut History {
        self.volumes.entry(volume.to_owned()).or_default()
    }

    fn required(&self, volume: &str) -> Records {
        self.volumes.get(volume).into_iter().flat_map(|history| history.required.keys().copied()).collect()
    }

    /// Notes a write. Only one to the directory that the cluster lists binds the next start.
    pub(crate) fn acknowledge(&mut self, volume: &str, record: u64, is_current: bool, now: u64) {
        self.promised.insert(record);
        self.history(volume).required.extend(is_current.then_some((record, now)));
    }

    /// Allows the loss of the records that are `gone`, except for those that are still `listed`.
    pub(crate) fn release(&mut self, gone: &Records, listed: &Records) {
        self.promised.retain(|record| !gone.contains(record) || listed.contains(record));
    }

    /// Checks that the promised records among `suspects`, or all of them, are `kept`.
    pub(crate) fn check_kept(&self, suspects: Option<&Records>, kept: &Records, cause: &str) -> Verdict {
        let lost = &(suspects.unwrap_or(&self.promised) & &self.promised) - kept;
        require(lost.is_empty(), "no record is lost", || format!("{cause}, and no volume or backup has {}", describe(&lost)))
    }

    /// Allows a volume to start empty, and a container on `host` to go on writing to the old directory.
    pub(crate) fn give_up(&mut self, volume: &str, host: Option<usize>) {
        self.volumes.remove(volume);
        self.abandoned.extend(host.map(|host| (volume.to_owned(), host)));
    }

    /// Notes a restore that was asked for. Returns whether the volume has gone back to older data.
    pub(crate) fn replace(&mut self, volume: &str, records: &Records, now: u64) -> bool {
        let is_older = !self.required(volume).is_subset(records);
        let required = records.iter().map(|record| (*record, now)).collect();
        *self.history(volume) = History { required, captures: BTreeMap::new() };
        is_older
    }

    /// Checks the records that a container finds in the directory that the cluster lists.
    pub(crate) fn start(&mut self, volume: &str, records: &Records, may_be_fresh: bool, now: u64) -> Result<Start, (&'static str, String)> {
        let missing = &self.required(volume) - records;
        let history = self.history(volume);
        if missing.is_empty() {
            return Ok(Start::Complete);
        }
        require(may_be_fresh, "no start on older data", || {
            format!("a container started on volume {volume} without {}", describe(&missing))
        })?;
        *history = History { required: records.iter().map(|record| (*record, now)).collect(), ..History::default() };
        Ok(Start::Fresh)
    }

    /// Checks that a second writer of a volume, on `host`, is reported.
    pub(crate) fn check_second_writer(&self, volume: &str, host: usize, problems: &[String]) -> Verdict {
        let is_known = self.abandoned.contains(&(volume.to_owned(), host)) || names(problems, volume);
        require(is_known, "a second writer is reported", || format!("host {host} also writes to volume {volume}; status has {problems:?}"))
    }

    pub(crate) fn begin_backup(&mut self, volume: &str, backup: &str) {
        let (required, history) = (self.required(volume), self.history(volume));
        history.captures.insert(backup.to_owned(), required);
    }

    /// Checks a listed backup. `stored` is what the bucket has for it.
    pub(crate) fn check_backup(&mut self, volume: &str, backup: &str, stored: Option<&Records>) -> Verdict {
        let stored =
            stored.ok_or_else(|| ("a backup restores", format!("backup {backup} of volume {volume} is listed, but not stored")))?;
        let missing = &self.history(volume).captures.remove(backup).unwrap_or_default() - stored;
        require(missing.is_empty(), "a backup restores", || format!("backup {backup} of volume {volume} lacks {}", describe(&missing)))
    }

    /// Checks a volume that should have backups, while `status` shows no problem.
    pub(crate) fn check_protected(&self, volume: &str, live: &Records, backed_up: &Records, now: u64) -> Verdict {
        let since = |record: &u64| self.volumes.get(volume)?.required.get(record);
        let is_overdue = |record: &u64| since(record).is_some_and(|at| at + BACKUP_DEADLINE_MS < now);
        let overdue: Records = live.difference(backed_up).copied().filter(is_overdue).collect();
        require(overdue.is_empty(), "a missing backup is reported", || format!("no backup has {} of volume {volume}", describe(&overdue)))
    }
}

/// Checks that a volume's return to older data is reported.
pub(crate) fn check_rollback(volume: &str, problems: &[String]) -> Verdict {
    require(names(problems, volume), "a rollback is reported", || {
        format!("volume {volume} went back to older data; status has {problems:?}")
    })
}

/// Checks the outcome of following the advice. `stopped` are the services that lack a container.
pub(crate) fn check_recovered(stopped: &[String], problems: &[String]) -> Verdict {
    require(stopped.is_empty() && problems.is_empty(), "advice brings the cluster back", || {
        format!("the services {stopped:?} do not run; status has {problems:?}")
    })
}

/// Returns whether a problem is about the data of a volume. One about its backups does not count.
fn names(problems: &[String], volume: &str) -> bool {
    let mut about_data = problems.iter().filter(|problem| !problem.contains(" in target ") && !problem.contains(" no backup"));
    about_data.any(|problem| problem.split([' ', ',']).any(|word| word == volume))
}

fn require(holds: bool, invariant: &'static str, details: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err((invariant, details())) }
}

fn describe(records: &Records) -> String {
    let [first, last] = [records.first(), records.last()].map(|record| record.copied().unwrap_or_default());
    if records.len() == 1 { format!("record {first}") } else { format!("{} records from {first} to {last}", records.len()) }
}

#[cfg(test)]
mod tests;
