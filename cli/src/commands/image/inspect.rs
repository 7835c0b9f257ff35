//! `cluster image inspect`: prints image details in Docker's format.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout};
use cluster_types::ImageRef;
use serde_json::{Value, json};

use crate::print;
use crate::render::template::{OutputFormat, parse_format};

/// Arguments of `cluster image inspect`.
#[derive(Debug, Args)]
pub(crate) struct Inspect {
    /// Image names or IDs
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
    /// Output format: json (one object per line) or a template such as '{{.Config.Cmd}}' [default:
    /// indented JSON array]
    #[arg(short, long, value_parser = parse_format, default_value = "table", hide_default_value = true)]
    format: OutputFormat,
}

impl Inspect {
    /// Prints the details of all objects. Prints nothing if any lookup fails.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut images = Vec::with_capacity(self.images.len());
        for reference in self.images {
            images.push(image_json(&call_with_timeout(client.local()?.inspect_image(pb::InspectImageRequest { reference })).await?));
        }
        print::data(&self.format.print(&images))
    }
}

/// Returns the fields of `docker image inspect` that apply to the image.
fn image_json(found: &pb::InspectImageResponse) -> Value {
    let config: Value = serde_json::from_slice(&found.config).unwrap_or_default();
    let image = found.image.clone().unwrap_or_default();
    let names = image.names.iter().filter_map(|name| name.parse::<ImageRef>().ok());
    let tags: Vec<String> = names.clone().filter(|name| name.digest.is_none()).map(|name| name.familiar()).collect();
    let digests = names.map(|name| ImageRef { tag: None, digest: Some(image.digest.clone()), ..name }.familiar());
    json!({
        "Id": image.id,
        "RepoTags": tags,
        "RepoDigests": digests.collect::<std::collections::BTreeSet<_>>(),
        "Created": config["created"],
        "Author": config["author"].as_str().unwrap_or_default(),
        "Architecture": config["architecture"],
        "Os": config["os"],
        "Size": found.layers.iter().sum::<u64>(),
        "Config": config["config"],
        "RootFS": { "Type": config["rootfs"]["type"], "Layers": config["rootfs"]["diff_ids"] },
    })
}
