//! `cluster image prune`: removes unused images and prints the result in Docker's format.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, call_without_timeout};
use cluster_types::bytes::format_bytes;

use crate::consent::{self, Action};
use crate::print;

/// Arguments of `cluster image prune`.
#[derive(Debug, Args)]
pub(crate) struct Prune {
    /// Also remove unused images that have a tag. This includes imported images, which you would
    /// have to import again
    #[arg(short, long)]
    all: bool,
    /// Do not prompt for confirmation
    #[arg(short, long, visible_alias = "force", visible_short_alias = 'f')]
    yes: bool,
}

impl Prune {
    /// Asks for confirmation, then prunes the images and prints the ones removed.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        if self.all {
            let loss = "remove all images that no container on this host uses, including imported ones, and the build cache";
            consent::require(client, Action::Destructive(loss), self.yes)?;
        } else {
            consent::require(client, Action::Reversible, self.yes)?;
        }
        let gone = call_without_timeout(client.local()?.prune_images(pb::PruneImagesRequest { all: self.all })).await?;
        let names = gone.names.iter().map(|name| format!("untagged: {name}\n"));
        let lines: String = names.chain(gone.digests.iter().map(|digest| format!("deleted: {digest}\n"))).collect();
        let deleted = if lines.is_empty() { lines } else { format!("Deleted Images:\n{lines}\n") };
        print::data(&format!("{deleted}Total reclaimed space: {}\n", format_bytes(gone.freed)))
    }
}
