//! `cluster image prune`: removes unused images and prints the result in Docker's format.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, outcome};
use cluster_types::bytes::print_bytes;

use crate::{print, terminal};

/// Arguments of `cluster image prune`.
#[derive(Debug, Args)]
pub(crate) struct Prune {
    /// Also remove unused images that have a tag. Imported images are not restored automatically
    #[arg(short, long)]
    all: bool,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    force: bool,
}

impl Prune {
    /// Asks for confirmation on a terminal, then prunes the images and prints the ones removed.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        if !self.force && terminal::is_input() && !self.confirmed(client)? {
            return Ok(());
        }
        let gone = outcome(client.local()?.prune_images(pb::PruneImagesRequest { all: self.all })).await?;
        let names = gone.names.iter().map(|name| format!("untagged: {name}\n"));
        let lines: String = names.chain(gone.digests.iter().map(|digest| format!("deleted: {digest}\n"))).collect();
        let deleted = if lines.is_empty() { lines } else { format!("Deleted Images:\n{lines}\n") };
        print::data(&format!("{deleted}Total reclaimed space: {}\n", print_bytes(gone.freed)))
    }

    fn confirmed(&self, client: &Client) -> Result<bool, Failure> {
        let which = if self.all {
            "all images that no container on this host uses, and the build cache"
        } else {
            "all untagged images that no container uses, and the build cache"
        };
        terminal::agrees(client, &format!("This will remove {which}. Continue?"))
    }
}
