//! Determines which backups a retention policy no longer keeps.

use std::collections::BTreeSet;

use cluster_types::backup::{Repository, Retention};
use cluster_types::{Named, Timestamp};
use jiff::tz::TimeZone;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Returns the number of the period that contains a time.
type Period = fn(Timestamp) -> u64;

/// Returns the IDs of the backups to drop. Periods are in UTC, and weeks start on Monday. If the
/// subject is `volume`, the backups of removed volumes with the same name are all kept.
#[must_use]
pub fn expired_backups(repository: &Repository, volume: Option<&Named>, retention: Retention) -> BTreeSet<String> {
    let newest_first = || repository.backups.iter().rev().filter(|backup| volume.is_none_or(|volume| backup.is_of(volume)));
    let mut kept: BTreeSet<&str> = newest_first().take(retention.last as usize).map(|backup| backup.id.as_str()).collect();
    let periods: [(u32, Period); 5] = [
        (retention.hourly, |at| at.0 / HOUR_MS),
        (retention.daily, |at| at.0 / DAY_MS),
        // The epoch was on a Thursday.
        (retention.weekly, |at| (at.0 / DAY_MS + 3) / 7),
        (retention.monthly, month),
        (retention.yearly, |at| month(at) / 12),
    ];
    for (count, period) in periods {
        let mut seen = BTreeSet::new();
        let newest_of_each = newest_first().filter(|backup| seen.insert(period(backup.at)));
        kept.extend(newest_of_each.take(count as usize).map(|backup| backup.id.as_str()));
    }
    kept.extend(volume.and_then(|named| named.content.volume()).into_iter().flat_map(|it| &it.held_backups).map(String::as_str));
    let ids = newest_first().map(|backup| &backup.id);
    ids.filter(|id| !kept.contains(id.as_str()) && !repository.is_protected(id)).cloned().collect()
}

/// Returns the number of months since the year 0.
fn month(at: Timestamp) -> u64 {
    let instant = i64::try_from(at.0).ok().and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok());
    let date = TimeZone::UTC.to_datetime(instant.unwrap_or(jiff::Timestamp::MAX)).date();
    u64::from(date.year().unsigned_abs()) * 12 + u64::from(date.month().unsigned_abs()) - 1
}
