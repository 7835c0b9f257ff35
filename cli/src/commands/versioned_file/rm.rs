//! `cluster secret rm` and `cluster config rm`: remove secrets or configs.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, VersionedFileResource, VersionedFileView, call_with_timeout, request_id};

use crate::commands::batch::remove_each;

/// Arguments of `cluster secret rm` and `cluster config rm`.
#[derive(Debug, Args)]
pub(crate) struct Rm {
    /// Names or IDs
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
}

impl Rm {
    /// Removes each object in turn, continuing after failures.
    pub(crate) async fn run<K: VersionedFileResource>(self, client: &Client) -> Result<(), Failure> {
        let kind = pb::ValueKind::from(K::KIND).into();
        let remove = async |reference: String| {
            call_with_timeout(client.control().remove_value(pb::RemoveValueRequest { kind, reference, request_id: request_id() }))
                .await
                .map(drop)
        };
        remove_each::<VersionedFileView<K>>(client, self.names, remove).await
    }
}
