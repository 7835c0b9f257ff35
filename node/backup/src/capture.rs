//! Captures volumes as they were at one instant, while their containers keep running.
//!
//! The files whose content is not stored yet are copied to a staging directory. The writers are then
//! paused, and only what has changed since is copied again. The result is what a power failure at
//! that instant would have left, which is what databases can recover from.

mod btrfs;
mod focus;
mod guard;
mod pause;
mod staging;

use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use cluster_types::backup::CaptureMethod;

pub(crate) use btrfs::{snapshot, snapshot_path};
use focus::Focus;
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
/// A volume is scanned during a pause only if the pause is this many times as long as the scan.
const PAUSE_PER_SCAN: u32 = 4;

/// The capture of one volume.
pub(crate) struct Capture {
    pub(crate) source: Arc<Source>,
    /// The result of the last scan.
    pub(crate) entries: Vec<Entry>,
    /// The files whose content is in the repository, and therefore needs no copy.
    pub(crate) stored: HashMap<PathBuf, Stamp>,
    pub(crate) staging: Staging,
    /// How long the last scan took.
    scan_time: Duration,
}

impl Capture {
    /// Scans a volume. `staging` is created when it is first needed.
    pub(crate) fn new(source: Source, staging: PathBuf, now: SystemTime) -> io::Result<Self> {
        let (began, entries) = (Instant::now(), source.scan(now)?);
        Ok(Self { entries, source: Arc::new(source), stored: HashMap::new(), staging: Staging::new(staging), scan_time: began.elapsed() })
    }

    /// Returns whether the repository has a file with this path and stamp.
    pub(crate) fn is_stored(&self, entry: &Entry) -> bool {
        self.stored.get(&entry.path) == Some(&entry.stamp)
    }

    /// Returns whether this is a file whose current content is neither stored nor staged.
    fn lacks(&self, entry: &Entry) -> bool {
        entry.is_file() && !(entry.is_settled && (self.is_stored(entry) || self.staging.is_current(entry)))
    }

    pub(crate) fn missing(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(|entry| self.lacks(entry))
    }

    /// Returns whether the file system has reflinks, with which a pause reads no large file.
    pub(crate) fn can_clone(&self) -> bool {
        let smallest = self.entries.iter().filter(|entry| entry.is_file() && entry.stamp.size > 0).min_by_key(|entry| entry.stamp.size);
        smallest.is_some_and(|entry| self.staging.can_clone(&self.source, entry))
    }

    /// Scans again. Returns whether nothing can have changed since the previous scan.
    pub(crate) fn rescan(&mut self) -> io::Result<bool> {
        let began = Instant::now();
        let before = std::mem::replace(&mut self.entries, self.source.scan(SystemTime::now())?);
        self.scan_time = began.elapsed();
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
        let paused = pause_once(captures, writers, limit)?;
        (longest, pauses) = (longest.max(paused.duration), pauses + 1);
        match paused.shortfall {
            None if paused.duration.is_zero() && longest.is_zero() => return Ok((CaptureMethod::Idle, longest)),
            None => return Ok((CaptureMethod::Pause, longest)),
            Some(reason) if pauses == MAX_PAUSES => return Err(gave_up(captures, &reason)),
            Some(_) => std::thread::park_timeout(RECOVERY_TIME),
        }
    }
}

/// Pauses the writers, and copies the last changes.
fn pause_once(captures: &mut [Capture], writers: &dyn Pause, limit: Duration) -> io::Result<pause::Paused> {
    let focus = |capture: &Capture| (capture.scan_time * PAUSE_PER_SCAN > limit).then(|| Focus::of(capture));
    let mut focuses: Vec<Option<Focus>> = captures.iter().map(focus).collect();
    let mut paused = writers.during(limit, &mut |deadline| {
        captures.iter_mut().zip(&mut focuses).try_for_each(|(capture, focus)| match focus {
            Some(focus) => focus.examine(capture, deadline),
            None => capture.rescan().and_then(|_| capture.stage(Some(deadline))),
        })
    })?;
    for (capture, focus) in captures.iter_mut().zip(focuses) {
        if let Some(focus) = focus.filter(|_| paused.shortfall.is_none()) {
            paused.shortfall = focus.confirm(capture)?;
        }
    }
    Ok(paused)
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
