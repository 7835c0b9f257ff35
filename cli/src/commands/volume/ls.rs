//! `cluster volume ls`: lists volumes.

use clap::Args;
use cluster_client::{Client, Failure, VolumeView};

use crate::commands::service::ls::has_label;
use crate::print;
use crate::render::output::ListFlags;

/// Arguments of `cluster volume ls`.
#[derive(Debug, Args)]
pub(crate) struct Ls {
    #[command(flatten)]
    list: ListFlags,
}

/// The supported `--filter` keys.
const FILTERS: &[&str] = &["dangling", "driver", "id", "label", "name", "node"];

impl Ls {
    /// Prints the volumes, sorted by name. Their sizes are fetched from the nodes.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &client.allow_stale();
        let filters = self.list.filters(FILTERS)?;
        let mut volumes = VolumeView::all_with_standalone(client).await?;
        // Scripts pass the output of `--quiet` to `volume rm`, which needs a record of the volume.
        volumes.retain(|view| !self.list.quiet || view.is_recorded());
        volumes.retain(|view| filters.iter().all(|(key, values)| values.iter().any(|value| matches(view, key, value))));
        let warnings = VolumeView::fetch_sizes(client, &mut volumes).await?;
        self.list.show(&volumes)?;
        warnings.iter().for_each(|warning| print::status(&format!("warning: {warning}")));
        Ok(())
    }
}

fn matches(view: &VolumeView, key: &str, value: &str) -> bool {
    match key {
        // Only its node knows whether a standalone volume is in use.
        "dangling" => (view.users.is_empty() && view.is_recorded()) == matches!(value, "true" | "1"),
        "driver" => value == view.driver(),
        "id" => view.is_recorded() && view.named.id.to_string().starts_with(value),
        "label" => has_label(&view.named.labels, value),
        "name" => view.named.name.contains(value),
        "node" => view.node_hostname == value,
        _ => false,
    }
}
