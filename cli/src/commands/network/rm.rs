//! `cluster network rm`: removes networks.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, NetworkView, call_with_timeout, request_id};

use crate::commands::batch::remove_each;

/// Arguments of `cluster network rm`.
#[derive(Debug, Args)]
pub(crate) struct Rm {
    /// Network names or IDs
    #[arg(required = true, value_name = "NETWORK")]
    networks: Vec<String>,
}

impl Rm {
    /// Removes each network in turn. If one is in use, the manager's error lists the services that
    /// use it.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let remove = async |reference: String| {
            call_with_timeout(client.control().remove_network(pb::RemoveNetworkRequest { reference, request_id: request_id() }))
                .await
                .map(drop)
        };
        remove_each::<NetworkView>(client, self.networks, remove).await
    }
}
