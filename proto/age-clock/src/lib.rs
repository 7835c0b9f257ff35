//! The clock by which data is deleted for its age.
//!
//! A daemon cannot tell a long downtime from a clock that is ahead. An [`AgeClock`] therefore continues from its
//! last reading, which it keeps in a file, and advances with the time for which the daemon runs. It never reads
//! later than the time that it is given, so it can only postpone a deletion.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use cluster_types::{ClockOffset, ClockReading, MonotonicClock, Timestamp};

const SAVE_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// A time that has differed from this clock for so much running time is accepted.
const MAX_DOUBT: Duration = Duration::from_secs(30 * 86_400);

/// A clock that does not follow a jump, even across restarts.
#[derive(Debug)]
pub struct AgeClock {
    path: PathBuf,
    begun: Instant,
    steady: MonotonicClock,
    /// The running time of the last reading.
    read_at: Duration,
    /// The running time for which the given time has differed from this clock.
    doubt: Duration,
    /// The given time of the last reading that this process has saved.
    saved: Option<Timestamp>,
}

/// The content of the file.
struct Record {
    given: Timestamp,
    reading: Timestamp,
    doubt: Duration,
}

impl AgeClock {
    /// Continues the clock in a file. If there is none, the clock starts at `start`.
    #[must_use]
    pub fn open(path: PathBuf, start: Timestamp) -> Self {
        let (reading, doubt) = load(&path).map_or((start, Duration::ZERO), |record| (record.reading, record.doubt));
        Self { path, begun: Instant::now(), steady: starting_at(reading, Duration::ZERO), read_at: Duration::ZERO, doubt, saved: None }
    }

    /// Opens the clock of a directory, which is stored beside it. A new one starts at the last change of an entry.
    #[must_use]
    pub fn of_directory(directory: &Path) -> Self {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        let (changed, now) = (entries.filter_map(|entry| entry.metadata().ok()?.modified().ok()).max(), SystemTime::now());
        Self::open(directory.with_extension("clock"), timestamp(changed.map_or(now, |changed| changed.min(now))))
    }

    /// Returns the time that the clock in a file was given when it was last saved.
    #[must_use]
    pub fn last_given(path: &Path) -> Option<Timestamp> {
        load(path).map(|record| record.given)
    }

    /// Returns the time that has certainly been reached, if it seems to be `now`.
    pub fn read(&mut self, now: Timestamp) -> Timestamp {
        self.read_after(self.begun.elapsed(), now)
    }

    /// Like [`AgeClock::read`], for the host's wall clock.
    pub fn read_wall(&mut self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.read(timestamp(SystemTime::now())).0)
    }

    /// Sets the clock to a time on which several hosts agree.
    pub fn confirm(&mut self, now: Timestamp) {
        self.steady = starting_at(now, self.begun.elapsed());
    }

    fn read_after(&mut self, running: Duration, now: Timestamp) -> Timestamp {
        let passed = running.saturating_sub(std::mem::replace(&mut self.read_at, running));
        if self.doubt >= MAX_DOUBT {
            self.steady = starting_at(now, running);
        }
        let reading = self.steady.read(ClockReading { running, wall: Duration::from_millis(now.0) });
        self.doubt = if ClockOffset::between(now, reading).is_significant() { self.doubt + passed } else { Duration::ZERO };
        if self.saved.is_none_or(|saved| now.since(saved).max(saved.since(now)) >= SAVE_INTERVAL) {
            self.saved = Some(now);
            // An older reading in the file only postpones deletions.
            if let Err(error) = save(&self.path, &Record { given: now, reading, doubt: self.doubt }) {
                tracing::debug!(%error, path = %self.path.display(), "failed to save the time");
            }
        }
        reading.min(now)
    }
}

fn starting_at(time: Timestamp, running: Duration) -> MonotonicClock {
    MonotonicClock::new(ClockReading { running, wall: Duration::from_millis(time.0) })
}

fn timestamp(time: SystemTime) -> Timestamp {
    Timestamp::from_unix(time.duration_since(UNIX_EPOCH).unwrap_or_default())
}

fn load(path: &Path) -> Option<Record> {
    let text = fs::read_to_string(path).ok()?;
    let mut numbers = text.strip_suffix('\n')?.split(' ');
    let mut next = || numbers.next()?.parse::<u64>().ok();
    Some(Record { given: Timestamp(next()?), reading: Timestamp(next()?), doubt: Duration::from_secs(next()?).min(MAX_DOUBT) })
}

fn save(path: &Path, record: &Record) -> io::Result<()> {
    if let Some(parent) = path.parent().filter(|parent| !parent.exists()) {
        DirBuilder::new().mode(0o700).create(parent)?;
    }
    let partial = path.with_extension("clock-new");
    fs::write(&partial, format!("{} {} {}\n", record.given.0, record.reading.0, record.doubt.as_secs()))?;
    fs::rename(partial, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Timestamp = Timestamp(1_700_000_000_000);
    const DAY: Duration = Duration::from_secs(86_400);

    #[test]
    fn a_clock_that_is_ahead_ages_nothing_however_often_the_daemon_starts() {
        let directory = tempfile::tempdir().unwrap();
        let start = |now| AgeClock::open(directory.path().join("clock"), now).read_after(Duration::ZERO, now);
        let ahead = START.plus(400 * DAY);
        assert_eq!([start(START), start(ahead), start(ahead)], [START; 3]);
        assert_eq!(AgeClock::last_given(&directory.path().join("clock")), Some(ahead));
    }

    #[test]
    fn a_clock_that_was_behind_does_not_postpone_later_deletions() {
        let directory = tempfile::tempdir().unwrap();
        let start = |now| AgeClock::open(directory.path().join("clock"), now).read_after(Duration::ZERO, now);
        assert_eq!([start(START), start(Timestamp(5)), start(START)], [START, Timestamp(5), START]);
    }

    #[test]
    fn a_jump_is_accepted_after_a_month_or_when_it_is_confirmed() {
        let directory = tempfile::tempdir().unwrap();
        let later = START.plus(400 * DAY);
        let after_ten_days =
            |round: u32| AgeClock::open(directory.path().join("clock"), START).read_after(10 * DAY, later.plus(round * 10 * DAY));
        assert_eq!(
            [1, 2, 3, 4].map(after_ten_days),
            [START.plus(11 * DAY), START.plus(22 * DAY), START.plus(33 * DAY), later.plus(40 * DAY)]
        );
        let mut clock = AgeClock::open(directory.path().join("other"), START);
        clock.confirm(later);
        assert!(clock.read(later.plus(DAY)) >= later);
    }
}
