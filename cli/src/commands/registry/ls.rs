//! `cluster registry ls`: lists the cluster's logins to external registries.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure};
use cluster_types::Named;

use crate::render::output::ListFlags;
use crate::render::row::LoginRow;

/// Arguments of `cluster registry ls`.
#[derive(Debug, Args)]
pub(crate) struct Ls {
    #[command(flatten)]
    list: ListFlags,
}

impl Ls {
    /// Prints the logins, sorted by registry. The managers never return passwords.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let filters = self.list.filters(&["name"])?;
        let client = &client.allow_stale();
        let (mut rows, mut page_token) = (Vec::new(), String::new());
        loop {
            let page = client.read(client.images().list_logins(pb::ListNamedRequest { page_token, ..Default::default() })).await?;
            rows.extend(page.items.into_iter().map(|named| Named::try_from(named).map(LoginRow)).collect::<Result<Vec<_>, _>>()?);
            page_token = page.next_page_token;
            if page_token.is_empty() {
                break;
            }
        }
        rows.retain(|row| filters.values().all(|values| values.iter().any(|value| row.0.name.contains(value))));
        self.list.show(&rows)
    }
}
