//! Backup events: the outcomes of backups, restores and restore tests.

use cluster_types::backup::{BackupRecord, BackupTarget, Repository};
use cluster_types::bytes::format_bytes;

use super::EventDetails;
use crate::base::age::age;

pub(super) fn describe_target(target: &BackupTarget, before: Option<&BackupTarget>, is_gone: bool) -> EventDetails {
    match before {
        _ if is_gone => EventDetails::new("remove", "removed"),
        None => EventDetails::new("create", format!("created at {}", target.location())),
        Some(before) if before.recovery.is_some() && target.recovery.is_none() => EventDetails::new("update", "the recovery was confirmed"),
        Some(before) if before.recovery != target.recovery => EventDetails::new("update", "the images were restored"),
        Some(_) => EventDetails::new("update", "updated"),
    }
}

pub(super) fn describe(now: &Repository, before: &Repository) -> Option<EventDetails> {
    let subject = &now.subject;
    let about = |action, words: String, backup: &BackupRecord| EventDetails::new(action, words).with("backup", &backup.id);
    if let Some(failure) = now.failures.iter().find(|failure| !before.failures.contains(failure)) {
        let words = format!("the {} of {subject} failed: {}", failure.operation.noun(), failure.reason);
        return Some(EventDetails::new("fail", words).with("operation", failure.operation.noun()));
    }
    if now.is_overdue && !before.is_overdue {
        return Some(EventDetails::new("overdue", format!("the backup of {subject} is overdue")));
    }
    if let Some((backup, at)) = now.restored.as_ref().filter(|_| now.restored != before.restored) {
        return Some(about(
            "restore",
            format!("restored {subject} from backup {}, whose data is {} old", backup.short_id(), age(backup.at, *at)),
            backup,
        ));
    }
    let changed = now.backups.iter().rfind(|backup| before.key.is_some() && !before.backups.contains(backup));
    // The failure of the test has an event of its own.
    let changed = changed.filter(|backup| !backup.has_failed_test)?;
    let id = changed.short_id();
    Some(match &changed.verified {
        Some(test) => about("verify", format!("backup {id} of {subject} passed its test: {}", test.summary), changed),
        None => about("create", format!("stored backup {id} of {subject} ({})", format_bytes(changed.size)), changed),
    })
}
