//! `cluster image prune`: removes unused images and prints the result in Docker's format.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, call_without_timeout};
use cluster_types::bytes::format_bytes;

use crate::{print, terminal};

/// Arguments of `cluster image prune`.
#[derive(Debug, Args)]
pub(crate) struct Prune {
    /// Also remove unused images that have a tag. This includes imported images, which you would
    /// have to import again
    #[arg(short, long)]
    all: bool,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    force: bool,
}

impl Prune {
    /// Asks for confirmation on a terminal, then prunes the images and prints the ones removed.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        if !self.force && terminal::stdin_is_terminal() && !self.confirm(client)? {
            return Ok(());
        }
        let gone = call_without_timeout(client.local()?.prune_images(pb::PruneImagesRequest { all: self.all })).await?;
        let names = gone.names.iter().map(|name| format!("untagged: {name}\n"));
        let lines: String = names.chain(gone.digests.iter().map(|digest| format!("deleted: {digest}\n"))).collect();
        let deleted = if lines.is_empty() { lines } else { format!("Deleted Images:\n{lines}\n") };
        print::data(&format!("{deleted}Total reclaimed space: {}\n", format_bytes(gone.freed)))
    }

    fn confirm(&self, client: &Client) -> Result<bool, Failure> {
        let which = if self.all {
            "all images that no container on this host uses, and the build cache"
        } else {
            "all untagged images that no container uses, and the build cache"
        };
        terminal::confirm(client, &format!("This will remove {which}. Continue?"))
    }
}
