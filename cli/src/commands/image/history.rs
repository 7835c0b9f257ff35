//! `cluster image history`: lists the steps that built an image, newest first.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout};
use cluster_types::Timestamp;
use serde_json::Value;

use crate::render::age;
use crate::render::output::ListFlags;
use crate::render::row::ImageHistoryRow;

/// Arguments of `cluster image history`.
#[derive(Debug, Args)]
pub(crate) struct History {
    /// Image name or ID
    #[arg(value_name = "IMAGE")]
    reference: String,
    #[command(flatten)]
    list: ListFlags,
}

impl History {
    /// Prints the history.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let found = call_with_timeout(client.local()?.inspect_image(pb::InspectImageRequest { reference: self.reference })).await?;
        self.list.show(&steps(&found, age::now()))
    }
}

/// Returns one row per history entry. Only the newest row has the image ID, and entries without a
/// layer have size 0.
fn steps(found: &pb::InspectImageResponse, now: Timestamp) -> Vec<ImageHistoryRow> {
    let config: Value = serde_json::from_slice(&found.config).unwrap_or_default();
    let mut sizes = found.layers.iter().rev();
    let mut steps = Vec::new();
    // Match entries to layers from the end, because the history may omit the base layers.
    for step in config["history"].as_array().into_iter().flatten().rev() {
        let size = if step["empty_layer"] == true { 0 } else { sizes.next().copied().unwrap_or_default() };
        steps.push(ImageHistoryRow::new(step, size, now));
    }
    if let Some(newest) = steps.first_mut() {
        newest.image = found.image.as_ref().map(|image| image.id.clone()).unwrap_or_default();
    }
    steps
}
