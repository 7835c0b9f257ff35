//! `cluster image tag`: adds a name to an image.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout};

/// Arguments of `cluster image tag`.
#[derive(Debug, Args)]
pub(crate) struct Tag {
    /// Image name or ID
    #[arg(value_name = "IMAGE")]
    reference: String,
    /// New name and optional tag
    #[arg(value_name = "NAME[:TAG]")]
    name: String,
}

impl Tag {
    /// Tags the image on this host and in the cluster.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        call_with_timeout(client.local()?.tag_image(pb::TagImageRequest { reference: self.reference, name: self.name })).await.map(drop)
    }
}
