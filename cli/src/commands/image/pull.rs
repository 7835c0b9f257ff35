//! `cluster image pull`: pulls an image to this host.

use std::io::IsTerminal;

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Exit, Failure};
use cluster_types::bytes::format_bytes;
use futures::StreamExt;
use indicatif::{ProgressBar, ProgressDrawTarget};

use super::login::CredentialFlags;
use crate::print;

/// Arguments of `cluster image pull`.
#[derive(Debug, Args)]
pub(crate) struct Pull {
    /// Image to pull, such as nginx:1.27 or registry.example/shop/web:2
    #[arg(value_name = "IMAGE")]
    reference: String,
    #[command(flatten)]
    login: CredentialFlags,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
}

impl Pull {
    /// Pulls the image and prints its digest.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let request = pb::PullImageRequest { reference: self.reference.clone(), credentials: self.login.read()? };
        let mut messages = client.local()?.pull_image(request).await?.into_inner();
        let live = !self.quiet && std::io::stderr().is_terminal();
        let bar = ProgressBar::with_draw_target(None, if live { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() });
        while let Some(message) = messages.next().await {
            let message = message?;
            bar.set_length(message.total);
            bar.set_position(message.done);
            bar.set_message(format!("{} of {}", format_bytes(message.done), format_bytes(message.total)));
            if let Some(image) = message.image {
                bar.finish_and_clear();
                if !self.quiet {
                    print::status(&format!("ok  pulled {} ({})", self.reference, format_bytes(image.size)));
                }
                return print::data(&format!("{}\n", image.digest));
            }
        }
        Err(Failure::new("E0503", "the daemon closed the pull stream without a result").exit(Exit::Unavailable))
    }
}
