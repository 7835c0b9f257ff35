//! `cluster volume export`: streams the data of a volume from its node as a tar archive.

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use cluster_api::pb;
use cluster_api::pb::relay_request::What;
use cluster_client::{Client, Failure, RelayMessage, RelayStream, VolumeView};
use cluster_types::backup::parse_max_pause;

use super::output_file::OutputFile;
use super::qualified_name;
use crate::print;

/// Arguments of `cluster volume export`.
#[derive(Debug, Args)]
#[command(after_help = "\
A volume that is in use is copied on its node first, with a short pause of its writers. The archive \
then holds the files as they were at one instant.

Examples:
  # Export a volume to a file
  cluster volume export -o db.tar db

  # Export and compress it
  cluster volume export db | gzip > db.tar.gz")]
pub(crate) struct Export {
    /// Volume name or ID
    volume: String,
    /// Write to a file instead of standard output
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Node to export from, for a volume that exists on several nodes
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// How long the containers that write to the volume may be paused [default: as for its backups]
    #[arg(long, value_name = "DURATION", value_parser = parse_max_pause)]
    max_pause: Option<Duration>,
    /// Read the files without a pause while they are being written. Such a copy of a database can be
    /// corrupt
    #[arg(long, conflicts_with = "max_pause")]
    live: bool,
}

impl Export {
    /// Writes the archive. An output file is replaced only once the export is complete.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        if self.output.is_none() && io::stdout().is_terminal() {
            let fix = format!("write it to a file: cluster volume export -o {0}.tar {0}", self.volume);
            return Err(Failure::usage("refusing to write a tar archive to a terminal").fix(fix));
        }
        let reference = qualified_name(&self.volume, self.node.as_deref());
        let view = client.one::<VolumeView>(&reference).await?;
        if !view.users.is_empty() && self.live {
            let users = view.users.join(", ");
            print::status(&format!(
                "warning: the volume is in use by {users}, so the copy may be \
                 inconsistent; stop all writers first for a consistent copy"
            ));
        }
        let max_pause_ms = self.max_pause.map_or(0, |limit| limit.as_millis().try_into().unwrap_or(u64::MAX));
        let wanted = pb::ExportVolume { name: String::new(), live: self.live, max_pause_ms };
        let mut call = RelayStream::open(client, &reference, What::ExportVolume(wanted)).await?;
        call.sender().close_input().await;
        let Some(path) = self.output else { return forward_output(&mut call, print::bytes).await };
        let mut file = OutputFile::create(&path)?;
        forward_output(&mut call, |bytes| file.write(bytes)).await?;
        file.finish()
    }
}

async fn forward_output(call: &mut RelayStream, mut take: impl FnMut(&[u8]) -> Result<(), Failure>) -> Result<(), Failure> {
    loop {
        match call.next().await? {
            RelayMessage::Stdout(bytes) => take(&bytes)?,
            RelayMessage::Exited(0) => return Ok(()),
            RelayMessage::Exited(code) => {
                return Err(Failure::new("E0420", format!("the export failed on the node with exit code {code}")));
            }
            RelayMessage::Stderr(_) | RelayMessage::OutputClosed => {}
        }
    }
}
