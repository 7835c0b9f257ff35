//! `cluster image push`: pushes an image to the registry that the image name specifies.

use std::io::IsTerminal;

use clap::Args;
use cluster_api::pb;
use cluster_api::pb::push_image_progress::Stage;
use cluster_client::{Client, Exit, Failure};
use cluster_types::bytes::format_bytes;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use tonic::Streaming;

use super::login::CredentialFlags;
use crate::print;

/// Arguments of `cluster image push`.
#[derive(Debug, Args)]
pub(crate) struct Push {
    /// Image to push, such as registry.example/shop/web:2. A name without a registry is pushed to
    /// the built-in registry
    #[arg(value_name = "IMAGE")]
    reference: String,
    #[command(flatten)]
    login: CredentialFlags,
    /// Print only the digest
    #[arg(short, long)]
    quiet: bool,
}

impl Push {
    /// Pushes the image and prints its digest.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let request = pb::PushImageRequest { reference: self.reference.clone(), credentials: self.login.read()? };
        let digest = self.follow(client.local()?.stream_push_image(request).await?.into_inner()).await?;
        if !self.quiet {
            print::status(&format!("ok  pushed {}", self.reference));
        }
        print::data(&format!("{digest}\n"))
    }

    /// Shows the progress on a terminal, and returns the image's digest in the registry.
    async fn follow(&self, mut messages: Streaming<pb::PushImageProgress>) -> Result<String, Failure> {
        let live = !self.quiet && std::io::stderr().is_terminal();
        let bar = ProgressBar::with_draw_target(None, if live { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() });
        bar.set_style(ProgressStyle::default_spinner());
        while let Some(message) = messages.message().await? {
            let verb = match message.stage() {
                Stage::Done => {
                    bar.finish_and_clear();
                    return Ok(message.digest);
                }
                Stage::Compressing => "compressing",
                Stage::Uploading => "uploading",
                Stage::Uploaded | Stage::Present => continue,
            };
            let id: String = message.digest.trim_start_matches("sha256:").chars().take(12).collect();
            bar.set_message(format!("{verb} {id}: {} of {}", format_bytes(message.done), format_bytes(message.total)));
        }
        Err(Failure::new("E0503", "the daemon closed the push stream without a result").exit(Exit::Unavailable))
    }
}
