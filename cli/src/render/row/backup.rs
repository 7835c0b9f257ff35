//! The rows of `cluster backup-target ls` and `cluster volume backups`.

use cluster_client::{BackupTargetView, BackupView, rfc3339};
use cluster_types::Timestamp;
use cluster_types::bytes::format_bytes;
use serde_json::{Value, json};

use super::Row;
use crate::render::age;

/// The length of an abbreviated backup ID, as restic shows it.
const SHORT_ID_CHARS: usize = 8;

impl Row for BackupTargetView {
    const HEADINGS: &'static [&'static str] = &["NAME", "LOCATION", "ENDPOINT", "SCHEDULE", "CREATED"];
    const OPTIONAL: &'static [&'static str] = &["ENDPOINT"];

    fn id(&self) -> String {
        self.id.clone()
    }

    fn cells(&self, _no_trunc: bool) -> Vec<String> {
        let schedule = self.defaults().schedule.unwrap_or_else(|| "hourly".to_owned());
        vec![self.name.clone(), self.target.location.clone(), self.target.endpoint.clone(), schedule, age::ago(self.created, age::now())]
    }

    fn json(&self) -> Value {
        self.json()
    }
}

impl Row for BackupView {
    const HEADINGS: &'static [&'static str] = &["ID", "VOLUME", "TARGET", "TIME", "SIZE", "ADDED", "METHOD", "VERIFIED"];

    fn id(&self) -> String {
        self.backup.id.clone()
    }

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        let backup = &self.backup;
        let id = if no_trunc { backup.id.clone() } else { backup.id.chars().take(SHORT_ID_CHARS).collect() };
        let method = match backup.pause_us {
            0 => backup.method.clone(),
            micros => format!("{} {}ms", backup.method, micros.div_ceil(1_000)),
        };
        // A time that is copied to `--at` must select this backup, so it is rounded up.
        let time = rfc3339(Timestamp(backup.at_ms.next_multiple_of(1_000))).replace(".000Z", "Z");
        let verified = backup.verified_ms.map(|at| age::ago(Timestamp(at), age::now())).unwrap_or_default();
        let verified = if backup.has_failed_test { "failed".to_owned() } else { verified };
        let volume = format!("{}{}", self.volume, if backup.is_of_removed_volume { " (removed)" } else { "" });
        vec![id, volume, self.target.clone(), time, format_bytes(backup.size), format_bytes(backup.added), method, verified]
    }

    fn json(&self) -> Value {
        let backup = &self.backup;
        json!({
            "ID": backup.id,
            "Volume": self.volume,
            "Target": self.target,
            "CreatedAt": rfc3339(Timestamp(backup.at_ms)),
            "Size": backup.size,
            "Added": backup.added,
            "Method": backup.method,
            "PauseMicroseconds": backup.pause_us,
            "VerifiedAt": backup.verified_ms.map(|at| rfc3339(Timestamp(at))),
            "Verification": backup.verification,
            "FailedTest": backup.has_failed_test,
            "VolumeID": backup.volume_id,
            "Generation": backup.generation,
            "VolumeRemoved": backup.is_of_removed_volume,
        })
    }
}
