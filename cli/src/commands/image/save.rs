//! `cluster image save`: writes images to an archive that Docker and other tools can load.

use std::io::{self, IsTerminal as _, Write};
use std::path::PathBuf;

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure};
use futures::StreamExt as _;

/// Arguments of `cluster image save`.
#[derive(Debug, Args)]
pub(crate) struct Save {
    /// Image names or IDs
    #[arg(required = true, value_name = "IMAGE")]
    references: Vec<String>,
    /// Write to a file instead of standard output
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

impl Save {
    /// Writes the archive. An output file appears only once it is complete.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        if self.output.is_none() && io::stdout().is_terminal() {
            return Err(
                Failure::usage("refusing to write a tar archive to a terminal").fix("write it to a file: cluster image save -o FILE IMAGE")
            );
        }
        let pieces = client.local()?.save_images(pb::SaveImagesRequest { references: self.references }).await?.into_inner();
        let Some(file) = self.output else { return copy(pieces, io::stdout().lock()).await };
        let directory = file.parent().filter(|directory| !directory.as_os_str().is_empty()).unwrap_or_else(|| ".".as_ref());
        let unwritable = |error: io::Error| Failure::usage(format!("cannot write {}: {error}", file.display()));
        let mut written = tempfile::NamedTempFile::new_in(directory).map_err(unwritable)?;
        copy(pieces, written.as_file_mut()).await?;
        written.persist(&file).map(drop).map_err(|error| unwritable(error.error))
    }
}

async fn copy(mut pieces: tonic::Streaming<pb::SaveImagesResponse>, mut into: impl Write) -> Result<(), Failure> {
    while let Some(piece) = pieces.next().await {
        into.write_all(&piece?.piece)?;
    }
    Ok(into.flush()?)
}
