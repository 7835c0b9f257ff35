//! `cluster commit`: creates an image from the changes in a container on any node.

use clap::Args;
use cluster_api::pb;
use cluster_api::pb::answer::What as Answer;
use cluster_api::pb::relay_request::What;
use cluster_client::{Client, Failure, RelayStream};
use cluster_types::ImageRef;

use super::image::publish;
use crate::print;

/// Arguments of `cluster commit`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Save the state of a replica as an image for debugging
  cluster commit web.3 web:debug")]
pub(crate) struct Commit {
    /// Author of the image, such as "Ann <ann@example.com>"
    #[arg(short, long, value_name = "NAME", default_value = "", hide_default_value = true)]
    author: String,
    /// Commit message, recorded in the image history
    #[arg(short, long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    message: String,
    /// Apply a Dockerfile instruction to the image: CMD, ENTRYPOINT, ENV, EXPOSE, LABEL, ONBUILD,
    /// USER, VOLUME or WORKDIR
    #[arg(short, long, value_name = "INSTRUCTION")]
    change: Vec<String>,
    /// Do not pause the container during the commit; the files may be inconsistent
    #[arg(long)]
    no_pause: bool,
    /// Service or task, by name (web, web.3) or ID. For a service, one of its running tasks is
    /// chosen
    #[arg(value_name = "SERVICE")]
    reference: String,
    /// Name under which the image is published to all nodes. Without a name, it stays on the
    /// container's node
    #[arg(value_name = "NAME[:TAG]", value_parser = parse_image_name)]
    name: Option<ImageRef>,
}

fn parse_image_name(text: &str) -> Result<ImageRef, String> {
    let name: ImageRef = text.parse().map_err(|error: cluster_types::image::InvalidImageRef| error.to_string())?;
    if name.digest.is_some() { Err("the name of a new image cannot include a digest: use NAME or NAME:TAG".to_owned()) } else { Ok(name) }
}

impl Commit {
    /// Creates the image and prints its ID.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let Self { author, message, change: changes, no_pause: goes_on, reference, name } = self;
        let full = name.as_ref().map(ToString::to_string).unwrap_or_default();
        let wanted = What::Commit(pb::Commit { name: full, author, message, changes, goes_on });
        let (reached, answer) = RelayStream::query(client, &reference, wanted).await?;
        let Answer::Committed(made) = answer else { return Err(Failure::new("E0901", "unexpected response from the node")) };
        let pb::Reached { task_name, node_hostname, .. } = reached;
        match name {
            Some(name) => {
                publish(client, &name, &made.digest, "").await?;
                print::status(&format!("created {} from {task_name} on {node_hostname}", name.familiar()));
            }
            None => print::status(&format!("created an unnamed image from {task_name}; it exists only on {node_hostname}")),
        }
        print::data(&format!("{}\n", made.id))
    }
}
