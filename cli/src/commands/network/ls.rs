//! `cluster network ls`: lists networks.

use clap::Args;
use cluster_client::{Client, Failure, NETWORK_DRIVER, NETWORK_SCOPE, NetworkView};

use crate::commands::service::ls::has_label;
use crate::render::output::ListFlags;

/// Arguments of `cluster network ls`.
#[derive(Debug, Args)]
pub(crate) struct Ls {
    #[command(flatten)]
    list: ListFlags,
}

/// The supported `--filter` keys.
const FILTERS: &[&str] = &["driver", "id", "label", "name", "scope"];

impl Ls {
    /// Prints the networks, sorted by name.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &client.allow_stale();
        let filters = self.list.filters(FILTERS)?;
        let mut networks = client.all::<NetworkView>().await?;
        networks.retain(|view| filters.iter().all(|(key, values)| values.iter().any(|value| matches(view, key, value))));
        networks.sort_by(|a, b| a.name().cmp(b.name()));
        self.list.show(&networks)
    }
}

/// Returns true if a network matches a filter. As in Docker, `name` matches any substring.
fn matches(view: &NetworkView, key: &str, value: &str) -> bool {
    match key {
        "driver" => value == NETWORK_DRIVER,
        "id" => view.network.id.to_string().starts_with(value),
        "label" => has_label(&view.network.spec.labels, value),
        "name" => view.name().contains(value),
        "scope" => value == NETWORK_SCOPE,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::matches;
    use crate::render::tests::network;

    #[test]
    fn each_filter_matches_its_field() {
        let view = network("back");
        let id = view.network.id.to_string();
        for (key, yes, no) in [
            ("driver", "overlay", "bridge"),
            ("id", &id[..5], "zzzzz"),
            ("label", "team=shop", "team=bakery"),
            ("label", "team", "tea"),
            ("name", "ack", "front"),
            ("scope", "swarm", "local"),
        ] {
            assert!(matches(&view, key, yes) && !matches(&view, key, no), "{key}");
        }
    }
}
