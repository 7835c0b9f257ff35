//! Captures volumes as they were at one instant, while their containers keep running.
//!
//! The files whose content is not stored yet are copied to a staging directory. The writers are then
//! paused, and only what has changed since is copied again. The result is what a power failure at
//! that instant would have left, which is what databases can recover from.

mod btrfs;
mod guard;
mod pause;
mod staging;

use std::collections::HashSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use cluster_types::backup::CaptureMethod;

pub(crate) use btrfs::{snapshot, snapshot_path};
pub(crate) use guard::guard_main;
pub(crate) use pause::{ContainerPause, Pause};
use staging::Staging;

use crate::limits::in_background;
use crate::tree::{Entry, Source, Stamp};

/// The number of pauses after which a capture gives up.
const MAX_PAUSES: u32 = 4;
/// The number of times that changes are copied before each pause.
const ROUNDS: u32 = 2;
/// The time between two pauses, in which the writers catch up on their work.
const RECOVERY_TIME: Duration = Duration::from_secs(1);

/// The capture of one volume.
pub(crate) struct Capture {
    pub(crate) source: Arc<Source>,
    /// The result of the last scan.
    pub(crate) entries: Vec<Entry>,
    /// The files whose content is in the repository, and therefore needs no copy.
    pub(crate) stored: HashSet<(PathBuf, Stamp)>,
    pub(crate) staging: Staging,
}

impl Capture {
    /// Scans a volume. `staging` is created when it is first needed.
    pub(crate) fn new(source: Source, staging: PathBuf, now: SystemTime) -> io::Result<Self> {
        Ok(Self { entries: source.scan(now)?, source: Arc::new(source), stored: HashSet::new(), staging: Staging::new(staging) })
    }

    /// Returns the files whose current content is neither stored nor staged.
    pub(crate) fn missing(&self) -> impl Iterator<Item = &Entry> {
        let has_content = |entry: &Entry| self.staging.is_current(entry) || self.stored.contains(&(entry.path.clone(), entry.stamp));
        self.entries.iter().filter(move |entry| entry.is_file() && !(entry.is_settled && has_content(entry)))
    }

    /// Scans again. Returns whether nothing can have changed since the previous scan.
    pub(crate) fn rescan(&mut self) -> io::Result<bool> {
        let before = std::mem::replace(&mut self.entries, self.source.scan(SystemTime::now())?);
        Ok(before == self.entries && before.iter().all(|entry| entry.is_settled))
    }

    /// Copies the missing files. `deadline` is the end of the pause, if the writers are paused.
    fn stage(&mut self, deadline: Option<Instant>) -> io::Result<()> {
        let missing: Vec<Entry> = self.missing().cloned().collect();
        self.staging.refresh(&self.source, &missing, deadline)
    }
}

/// Brings the captures to one common instant. Returns the method and the longest pause.
pub(crate) fn converge(captures: &mut [Capture], writers: &dyn Pause, limit: Duration) -> io::Result<(CaptureMethod, Duration)> {
    let (mut longest, mut pauses) = (Duration::ZERO, 0);
    loop {
        if in_background(|| prepare(captures))? {
            return Ok((CaptureMethod::Idle, longest));
        }
        let paused = writers.during(limit, &mut |deadline| {
            captures.iter_mut().try_for_each(|capture| capture.rescan().and_then(|_| capture.stage(Some(deadline))))
        })?;
        (longest, pauses) = (longest.max(paused.duration), pauses + 1);
        match paused.shortfall {
            None if paused.duration.is_zero() && longest.is_zero() => return Ok((CaptureMethod::Idle, longest)),
            None => return Ok((CaptureMethod::Pause, longest)),
            Some(reason) if pauses == MAX_PAUSES => return Err(gave_up(captures, &reason)),
            Some(_) => std::thread::park_timeout(RECOVERY_TIME),
        }
    }
}

/// Copies as much as possible while the writers run. Returns whether that was everything: two scans
/// in a row agree, so all volumes were in that state in between.
fn prepare(captures: &mut [Capture]) -> io::Result<bool> {
    for _ in 0..ROUNDS {
        captures.iter_mut().try_for_each(|capture| capture.stage(None))?;
        let mut is_complete = true;
        for capture in captures.iter_mut() {
            is_complete &= capture.rescan()? && capture.missing().next().is_none();
        }
        if is_complete {
            return Ok(true);
        }
    }
    Ok(false)
}

fn gave_up(captures: &[Capture], reason: &str) -> io::Error {
    let files = captures.iter().map(|capture| capture.entries.len()).sum::<usize>();
    let changing = cluster_types::bytes::format_bytes(captures.iter().flat_map(Capture::missing).map(|entry| entry.stamp.size).sum());
    io::Error::other(format!(
        "no consistent copy could be made in {MAX_PAUSES} attempts: {reason}. The data has {files} files, and those that keep \
         changing hold {changing}. Allow a longer pause with `cluster volume update --max-pause 5s NAME`, or name a dump command in `x-backup`"
    ))
}

#[cfg(test)]
mod tests;
