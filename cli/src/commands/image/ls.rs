//! `cluster image ls`: lists images.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout};

use crate::print;
use crate::render::age;
use crate::render::output::ListFlags;
use crate::render::row::ImageRow;

/// Arguments of `cluster image ls`.
#[derive(Debug, Args)]
pub(crate) struct Ls {
    #[command(flatten)]
    list: ListFlags,
}

impl Ls {
    /// Prints the images of this host and of the cluster, sorted by name.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let filters = self.list.filters(&["reference"])?;
        let (images, kept) = match client.local() {
            Ok(mut local) => {
                let found = call_with_timeout(local.list_images(pb::ListImagesRequest {})).await?;
                if !found.last_error.is_empty() {
                    print::status(&format!("warning: only this host's images are shown: {}", found.last_error));
                }
                (found.images, found.kept)
            }
            // A client that is connected to a manager port has no local daemon, so list only the
            // cluster images.
            Err(_) => (Vec::new(), client.allow_stale().read(client.images().show_images(pb::ShowImagesRequest {})).await?.images),
        };
        let mut rows = ImageRow::merged(images, kept, age::now());
        rows.retain(|row| filters.values().all(|values| values.iter().any(|value| row.name().starts_with(value))));
        self.list.show(&rows)
    }
}
