//! `cluster config cat`: prints the content of a config. `config diff` uses the same lookup.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Config, Failure, VersionedFileView};

use crate::print;

/// Arguments of `cluster config cat`.
#[derive(Debug, Args)]
pub(crate) struct Cat {
    /// Config name or ID. Append @N to select version N
    config: String,
}

impl Cat {
    /// Prints the content unchanged.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (reference, number) = split_version(&self.config);
        print::bytes(&read(&client.allow_stale(), reference, number).await?.data)
    }
}

/// Splits `nginx@3` into the name and the version. Without a suffix, returns version 0, which
/// selects the latest.
pub(super) fn split_version(text: &str) -> (&str, u64) {
    text.rsplit_once('@').and_then(|(name, number)| Some((name, number.parse().ok()?))).unwrap_or((text, 0))
}

/// Fetches the content of one version of a config.
pub(super) async fn read(client: &Client, reference: &str, number: u64) -> Result<pb::ReadConfigResponse, Failure> {
    let request = pb::ReadConfigRequest { reference: reference.to_owned(), number };
    match client.read(client.control().read_config(request)).await {
        Err(failure) => Err(client.suggest::<VersionedFileView<Config>>(reference, failure).await),
        read => read,
    }
}
