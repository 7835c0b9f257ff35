//! `cluster volume backups`: lists the backups of volumes.

use clap::Args;
use cluster_client::{BackupView, Client, Failure};

use crate::render::output::ListFlags;

/// Arguments of `cluster volume backups`.
#[derive(Debug, Args)]
pub(crate) struct Backups {
    /// Volume name or ID [default: all volumes, including removed ones]
    volume: Option<String>,
    #[command(flatten)]
    list: ListFlags,
}

/// The supported `--filter` keys.
const FILTERS: &[&str] = &["id", "method", "target", "verified"];

impl Backups {
    /// Prints the backups of each volume, oldest first.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let filters = self.list.filters(FILTERS)?;
        let mut backups = BackupView::all(&client.allow_stale(), self.volume.as_deref().unwrap_or_default()).await?;
        backups.retain(|view| filters.iter().all(|(key, values)| values.iter().any(|value| matches(view, key, value))));
        self.list.show(&backups)
    }
}

fn matches(view: &BackupView, key: &str, value: &str) -> bool {
    match key {
        "id" => view.backup.id.starts_with(value),
        "method" => view.backup.method == value,
        "target" => view.target == value,
        "verified" => view.backup.verified_ms.is_some() == matches!(value, "true" | "1"),
        _ => false,
    }
}
