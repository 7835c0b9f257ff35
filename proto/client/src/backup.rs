//! Views of backup targets and of the backups in them.

use cluster_api::{FieldError, pb};
use cluster_types::Timestamp;
use cluster_types::backup::BackupPolicy;
use serde_json::{Value, json};

use crate::client::Client;
use crate::failure::Failure;
use crate::inspect::rfc3339;
use crate::resource::Resource;

/// A backup target, without its credentials and its passphrase.
#[derive(Debug, Clone, PartialEq)]
pub struct BackupTargetView {
    /// The ID.
    pub id: String,
    /// The name.
    pub name: String,
    /// When the target was created.
    pub created: Timestamp,
    /// The location and the settings.
    pub target: pb::BackupTarget,
}

impl TryFrom<pb::Named> for BackupTargetView {
    type Error = FieldError;

    fn try_from(named: pb::Named) -> Result<Self, FieldError> {
        let Some(pb::named::Content::BackupTarget(target)) = named.content else {
            return Err(FieldError::new("content", "is not a backup target"));
        };
        Ok(Self { id: named.id, name: named.name, created: Timestamp(named.meta.unwrap_or_default().created_ms), target })
    }
}

impl Resource for BackupTargetView {
    type Message = pb::Named;
    const NOUN: &'static str = "backup target";
    const FIX: &'static str = "list backup targets: cluster backup-target ls";

    async fn page(client: &Client, reference: String, page_token: String) -> Result<(Vec<pb::Named>, String), Failure> {
        let page = client.read(client.control().list_backup_targets(pb::ListNamedRequest { reference, page_token })).await?;
        Ok((page.items, page.next_page_token))
    }

    fn name(&self) -> &str {
        &self.name
    }
}

impl BackupTargetView {
    /// Returns the settings for volumes that have none of their own.
    #[must_use]
    pub fn defaults(&self) -> BackupPolicy {
        serde_json::from_str(&self.target.defaults).unwrap_or_default()
    }

    /// Renders the target as JSON.
    #[must_use]
    pub fn json(&self) -> Value {
        let pb::BackupTarget { location, endpoint, region, is_recovering, .. } = &self.target;
        json!({
            "ID": self.id,
            "Name": self.name,
            "CreatedAt": rfc3339(self.created),
            "Location": location,
            "Endpoint": endpoint,
            "Region": region,
            "Defaults": self.defaults(),
            "IsRecovering": is_recovering,
        })
    }

    /// Renders the target as JSON, with those of `repositories` that it holds.
    #[must_use]
    pub fn inspect(&self, repositories: &[pb::BackupRepository]) -> Value {
        let describe = |stored: &pb::BackupRepository| {
            let last = stored.backups.last().map(|backup| rfc3339(Timestamp(backup.at_ms)));
            json!({ "Path": stored.path, "Backups": stored.backups.len(), "LastBackup": last, "Hosts": stored.holders })
        };
        let mut object = self.json();
        object["Repositories"] = repositories.iter().filter(|stored| stored.target == self.name).map(describe).collect();
        object
    }
}

/// One backup of a volume.
#[derive(Debug, Clone, PartialEq)]
pub struct BackupView {
    /// The volume's name.
    pub volume: String,
    /// The target's name.
    pub target: String,
    /// The backup.
    pub backup: pb::BackupRecord,
}

impl BackupView {
    /// Lists the repositories of a volume, or all repositories if `volume` is empty.
    pub async fn repositories(client: &Client, volume: &str) -> Result<Vec<pb::BackupRepository>, Failure> {
        let (mut all, mut page_token) = (Vec::new(), String::new());
        loop {
            let page = client.read(client.control().list_backups(pb::ListBackupsRequest { volume: volume.to_owned(), page_token })).await?;
            all.extend(page.repositories);
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(all);
            }
        }
    }

    /// Lists the backups of a volume, or of all volumes if `volume` is empty, by name and then by time.
    pub async fn all(client: &Client, volume: &str) -> Result<Vec<Self>, Failure> {
        let mut all = Vec::new();
        for pb::BackupRepository { target, path, backups, .. } in Self::repositories(client, volume).await? {
            let Some(volume) = path.strip_prefix("volumes/") else { continue };
            all.extend(backups.into_iter().map(|backup| Self { volume: volume.to_owned(), target: target.clone(), backup }));
        }
        all.sort_by(|one, other| (&one.volume, one.backup.at_ms).cmp(&(&other.volume, other.backup.at_ms)));
        Ok(all)
    }
}
