//! `cluster secret ls` and `cluster config ls`: list secrets or configs.

use clap::Args;
use cluster_client::{Client, Failure, Resource as _, VersionedFileResource, VersionedFileView};

use crate::render::output::ListFlags;

/// Arguments of `cluster secret ls` and `cluster config ls`.
#[derive(Debug, Args)]
pub(crate) struct Ls {
    #[command(flatten)]
    list: ListFlags,
}

/// The supported `--filter` keys.
const FILTERS: &[&str] = &["id", "name", "label"];

impl Ls {
    /// Prints the secrets or configs, sorted by name.
    pub(crate) async fn run<K: VersionedFileResource>(self, client: &Client) -> Result<(), Failure> {
        let client = &client.allow_stale();
        let filters = self.list.filters(FILTERS)?;
        let mut views = client.all::<VersionedFileView<K>>().await?;
        views.retain(|view| filters.iter().all(|(key, values)| values.iter().any(|value| matches(view, key, value))));
        self.list.show(&views)
    }
}

fn matches<K: VersionedFileResource>(view: &VersionedFileView<K>, key: &str, value: &str) -> bool {
    match key {
        "id" => view.named.id.to_string().starts_with(value),
        "name" => view.name().contains(value),
        "label" => {
            let (key, wanted) = value.split_once('=').map_or((value, None), |(key, value)| (key, Some(value)));
            view.named.labels.get(key).is_some_and(|has| wanted.is_none_or(|wanted| has == wanted))
        }
        _ => false,
    }
}
