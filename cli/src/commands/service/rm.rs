//! `cluster service rm`: removes services.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, ServiceView, call_with_timeout, request_id};

use crate::commands::batch::remove_each;

/// Arguments of `cluster service rm`.
#[derive(Debug, Args)]
pub(crate) struct Rm {
    /// Service names or IDs
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
}

impl Rm {
    /// Removes each object in turn, continuing after failures.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let remove = async |reference: String| {
            call_with_timeout(client.control().remove_service(pb::RemoveServiceRequest { reference, request_id: request_id() }))
                .await
                .map(drop)
        };
        remove_each::<ServiceView>(client, self.services, remove).await
    }
}
