//! Determines which backups a retention policy no longer keeps.

use std::collections::BTreeSet;

use cluster_state::View;
use cluster_types::backup::{BackupRecord, Repository, Retention, Subject};
use cluster_types::{Named, NamedKind, Timestamp, bug};
use jiff::tz::TimeZone;

use super::shrink::{later_shrinks, shrunk_from};
use crate::queries::backups::repositories;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Returns the number of the period that contains a time.
type Period = fn(Timestamp) -> u64;

/// Returns the IDs of the backups to drop. Periods are in UTC, and weeks start on Monday. The backups of
/// removed volumes with the same name as the repository's volume are all kept. So are those with a date in the future,
/// whose age is unknown, and they displace no other.
#[must_use]
pub fn expired_backups(view: &View, repository: &Repository, retention: Retention) -> BTreeSet<String> {
    let volume = volume_of(view, repository);
    let dated = || repository.backups.iter().filter(|backup| !backup.at.is_ahead_of(view.time()));
    let newest_first = || dated().rev().filter(|backup| volume.is_none_or(|volume| backup.is_of(volume)));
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
    // A database needs the backup of its log from the same instant.
    let others = repositories(view).map(|(_, other)| other).filter(|other| other.target == repository.target);
    let instants: BTreeSet<Timestamp> = others.chain([repository]).flat_map(|stored| fallbacks(view, stored)).map(|it| it.at).collect();
    kept.extend(newest_first().filter(|backup| volume.is_some() && instants.contains(&backup.at)).map(|backup| backup.id.as_str()));
    let ids = newest_first().map(|backup| &backup.id);
    ids.filter(|id| !kept.contains(id.as_str()) && !repository.is_protected(id)).cloned().collect()
}

fn volume_of<'v>(view: &'v View, stored: &Repository) -> Option<&'v Named> {
    if let Subject::Volume(key) = &stored.subject { view.named_by_name(NamedKind::Volume, key).map(|named| &**named) } else { None }
}

/// Returns the backups to which a user may have to go back: the last verified one, and those of lost data.
fn fallbacks<'r>(view: &View, stored: &'r Repository) -> Vec<&'r BackupRecord> {
    let Some((named, volume)) = volume_of(view, stored).and_then(|named| Some((named, named.content.volume()?))) else { return Vec::new() };
    let held = volume.held_backups.iter().filter_map(|id| stored.backups.iter().find(|backup| backup.id == *id));
    let verified = stored.last_verified().filter(|_| !bug!(VerifiedBackupExpires));
    held.chain(verified).chain(shrunk_from(stored, named)).chain(later_shrinks(stored, named).into_iter().flatten()).collect()
}

/// Returns the number of months since the year 0.
fn month(at: Timestamp) -> u64 {
    let instant = i64::try_from(at.0).ok().and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok());
    let date = TimeZone::UTC.to_datetime(instant.unwrap_or(jiff::Timestamp::MAX)).date();
    u64::from(date.year().unsigned_abs()) * 12 + u64::from(date.month().unsigned_abs()) - 1
}
