//! `cluster token rm`: revokes access tokens.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, TokenView, call_with_timeout, request_id};

use crate::commands::batch::remove_each;

/// Arguments of `cluster token rm`.
#[derive(Debug, Args)]
pub(crate) struct Rm {
    /// Token names or IDs
    #[arg(required = true, value_name = "TOKEN")]
    tokens: Vec<String>,
}

impl Rm {
    /// Removes each object in turn, continuing after failures.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let remove = async |reference: String| {
            call_with_timeout(client.control().remove_token(pb::RemoveNamedRequest { reference, request_id: request_id() })).await.map(drop)
        };
        remove_each::<TokenView>(client, self.tokens, remove).await
    }
}
