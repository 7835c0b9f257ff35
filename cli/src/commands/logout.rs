//! `cluster logout`: removes the cluster's credentials for an external registry.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout, request_id};
use cluster_types::DEFAULT_REGISTRY;

use super::login::registry_host;
use crate::print;

/// Arguments of `cluster logout`.
#[derive(Debug, Args)]
pub(crate) struct Logout {
    /// Registry to log out of [default: Docker Hub]
    #[arg(value_name = "REGISTRY", default_value = DEFAULT_REGISTRY, hide_default_value = true)]
    registry: String,
}

impl Logout {
    /// Removes the credentials. Images that were already pulled remain on the nodes.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let registry = registry_host(&self.registry);
        let request = pb::RemoveNamedRequest { reference: registry.clone(), request_id: request_id() };
        call_with_timeout(client.images().remove_login(request)).await?;
        print::status(&format!("ok  the cluster is logged out of {registry}"));
        Ok(())
    }
}
