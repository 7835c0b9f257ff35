//! `cluster backup-target ls`: lists backup targets.

use clap::Args;
use cluster_client::{BackupTargetView, Client, Failure};

use crate::render::output::ListFlags;

/// Arguments of `cluster backup-target ls`.
#[derive(Debug, Args)]
pub(crate) struct Ls {
    #[command(flatten)]
    list: ListFlags,
}

impl Ls {
    /// Prints the targets, sorted by name.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let filters = self.list.filters(&["name"])?;
        let mut targets = client.allow_stale().all::<BackupTargetView>().await?;
        targets.retain(|view| filters.values().all(|values| values.iter().any(|value| view.name.contains(value))));
        self.list.show(&targets)
    }
}
