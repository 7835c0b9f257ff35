//! `cluster image import`: streams an image archive to the daemon.

use std::io::IsTerminal;
use std::path::PathBuf;

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::print;
use crate::render::age;
use crate::render::row::ImageRow;

/// The size of one chunk.
const CHUNK_BYTES: usize = 512 << 10;

/// Arguments of `cluster image import`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Load an archive
  cluster image import web.tar

  # Copy an image from Docker
  docker save web:2 | cluster image import")]
pub(crate) struct Import {
    /// Archive to load, or - for standard input [default: standard input]
    #[arg(value_name = "FILE|-")]
    file: Option<PathBuf>,
    /// Archive to load, as in `docker load --input`
    #[arg(short, long, value_name = "FILE", hide = true, conflicts_with = "file")]
    input: Option<PathBuf>,
    /// Name for the image, instead of the name in the archive
    #[arg(long, value_name = "NAME[:TAG]")]
    name: Option<String>,
}

impl Import {
    /// Uploads the archive and prints the names of the imported images.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        for row in ImageRow::rows(upload(client, self.open().await?, self.name.unwrap_or_default()).await?.images, age::now()) {
            print::data(&format!("{}\n", row.name()))?;
        }
        Ok(())
    }

    async fn open(&self) -> Result<Box<dyn AsyncRead + Send + Unpin>, Failure> {
        let path = self.file.as_ref().or(self.input.as_ref());
        let Some(path) = path.filter(|path| path.as_os_str() != "-") else {
            if path.is_none() && std::io::stdin().is_terminal() {
                return Err(
                    Failure::usage("no archive was specified").fix("run `cluster image load FILE`, or pipe an archive to standard input")
                );
            }
            return Ok(Box::new(tokio::io::stdin()));
        };
        let file = tokio::fs::File::open(path).await;
        let file = file.map_err(|error| Failure::usage(format!("cannot read {}: {error}", path.display())))?;
        Ok(Box::new(file))
    }
}

/// Imports an archive on the daemon's host. An empty `name` keeps the name in the archive.
pub(crate) async fn upload(
    client: &Client,
    archive: Box<dyn AsyncRead + Send + Unpin>,
    name: String,
) -> Result<pb::ImportImageResponse, Failure> {
    let ((sender, pieces), mut local) = (mpsc::channel(2), client.local()?);
    // If the daemon rejects the archive early, report its error and not the failure to send the rest.
    let (read, response) = tokio::join!(send(archive, name, sender), local.import_image(ReceiverStream::new(pieces)));
    read.map_err(|error| Failure::new("E0601", format!("cannot read the archive: {error}")))?;
    Ok(response?.into_inner())
}

/// Sends the archive in chunks. Returns without an error if the daemon stops reading.
async fn send(
    mut archive: Box<dyn AsyncRead + Send + Unpin>,
    mut name: String,
    sender: mpsc::Sender<pb::ImportImageRequest>,
) -> std::io::Result<()> {
    loop {
        let mut piece = Vec::with_capacity(CHUNK_BYTES);
        while piece.len() < CHUNK_BYTES && (&mut archive).take((CHUNK_BYTES - piece.len()) as u64).read_buf(&mut piece).await? > 0 {}
        if piece.is_empty() {
            return Ok(());
        }
        if sender.send(pb::ImportImageRequest { piece, name: std::mem::take(&mut name) }).await.is_err() {
            return Ok(());
        }
    }
}
