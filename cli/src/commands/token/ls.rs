//! `cluster token ls`: lists access tokens.

use clap::Args;
use cluster_client::{Client, Failure, TokenView};

use crate::render::output::ListFlags;

/// Arguments of `cluster token ls`.
#[derive(Debug, Args)]
pub(crate) struct Ls {
    #[command(flatten)]
    list: ListFlags,
}

/// The supported `--filter` keys.
const FILTERS: &[&str] = &["id", "name", "role"];

impl Ls {
    /// Prints the tokens, including expired ones, sorted by name.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &client.allow_stale();
        let filters = self.list.filters(FILTERS)?;
        let mut tokens = client.all::<TokenView>().await?;
        tokens.retain(|view| filters.iter().all(|(key, values)| values.iter().any(|value| matches(view, key, value))));
        self.list.show(&tokens)
    }
}

fn matches(view: &TokenView, key: &str, value: &str) -> bool {
    match key {
        "id" => view.named.id.to_string().starts_with(value),
        "name" => view.name().contains(value),
        "role" => view.permit.access.as_str() == value,
        _ => false,
    }
}
