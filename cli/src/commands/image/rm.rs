//! `cluster image rm`: removes images.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, call_without_timeout};

use crate::commands::batch::BatchResults;
use crate::print;

/// Arguments of `cluster image rm`.
#[derive(Debug, Args)]
pub(crate) struct Rm {
    /// Image names or IDs
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
}

impl Rm {
    /// Removes each image in turn and prints the removed names.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut each = BatchResults::default();
        for reference in self.images {
            let gone = call_without_timeout(client.local()?.remove_image(pb::RemoveImageRequest { reference })).await;
            let names = each.record(gone).into_iter().flat_map(|gone| gone.removed);
            print::data(&names.map(|name| format!("{name}\n")).collect::<String>())?;
        }
        each.finish()
    }
}
