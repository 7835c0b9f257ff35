//! The schedules of backups and restore tests.

use std::time::Duration;

use cluster_types::backup::{NEVER, parse_interval};
use cluster_types::{OverlapPolicy, Schedule, Timestamp};

use crate::base::cron::CronSchedule;

const SHORTEST_INTERVAL: Duration = Duration::from_secs(10);
const HOUR: Duration = Duration::from_secs(3_600);

/// When an operation repeats.
#[derive(Debug, Clone)]
pub(crate) enum Cadence {
    Never,
    Every(Duration),
    Cron(Box<CronSchedule>),
}

impl Cadence {
    /// Parses a schedule as a user writes it.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        if text == NEVER {
            return Ok(Self::Never);
        }
        let period = [("hourly", 1), ("daily", 24), ("weekly", 168)].into_iter().find(|(name, _)| *name == text);
        match period.map(|(_, hours)| HOUR * hours).ok_or(()).or_else(|()| parse_interval(text)) {
            Ok(interval) if interval < SHORTEST_INTERVAL => Err(format!("`{text}` is too short: the shortest interval is 10s")),
            Ok(interval) => Ok(Self::Every(interval)),
            Err(_) if text.contains([' ', '@']) => {
                let schedule = Schedule { cron: text.to_owned(), time_zone: "UTC".to_owned(), overlap: OverlapPolicy::Forbid };
                CronSchedule::new(&schedule).map(|cron| Self::Cron(Box::new(cron))).map_err(|error| format!("`{text}` {error}"))
            }
            Err(_) => Err(format!("`{text}` is not a schedule: use an interval such as 30m or 7d, a cron expression, or `{NEVER}`")),
        }
    }

    /// Returns the schedule of backups, which is hourly by default.
    pub(crate) fn of_backups(text: Option<&str>) -> Self {
        text.and_then(|text| Self::parse(text).ok()).unwrap_or(Self::Every(HOUR))
    }

    /// Returns the schedule of restore tests, which is weekly by default.
    pub(crate) fn of_tests(text: Option<&str>) -> Self {
        text.and_then(|text| Self::parse(text).ok()).unwrap_or(Self::Every(HOUR * 168))
    }

    /// Returns when the operation is due after a run at `last`.
    pub(crate) fn after(&self, last: Timestamp) -> Option<Timestamp> {
        match self {
            Self::Never => None,
            Self::Every(interval) => Some(last.plus(*interval)),
            Self::Cron(cron) => cron.after(last),
        }
    }
}
