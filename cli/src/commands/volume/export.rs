//! `cluster volume export`: streams the data of a volume from its node as a tar archive.

use std::fs::{self, File};
use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

use clap::Args;
use cluster_api::pb;
use cluster_api::pb::errand::What;
use cluster_client::{Client, Failure, RelayMessage, RelayStream, VolumeView};

use super::qualified_name;
use crate::print;

/// Arguments of `cluster volume export`.
#[derive(Debug, Args)]
#[command(after_help = "\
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
        if !view.users.is_empty() {
            let users = view.users.join(", ");
            print::status(&format!(
                "warning: the volume is in use by {users}, so the copy may be \
                 inconsistent; stop all writers first for a consistent copy"
            ));
        }
        let mut call = RelayStream::open(client, &reference, What::ExportVolume(pb::ExportVolume::default())).await?;
        call.sender().close_input().await;
        let Some(file) = self.output else { return forward_output(&mut call, print::bytes).await };
        let failed = |error: io::Error| Failure::new("E0902", format!("cannot write {}: {error}", file.display()));
        let partial = temporary_path(&file);
        let mut out = File::create(&partial).map_err(failed)?;
        let written = forward_output(&mut call, |bytes| out.write_all(bytes).map_err(failed)).await;
        let written = written.and_then(|()| out.sync_all().and_then(|()| fs::rename(&partial, &file)).map_err(failed));
        // The temporary name is no longer needed, whether or not the write succeeded.
        let _ = fs::remove_file(&partial);
        written
    }
}

/// Returns the temporary path that is written first and then renamed to `file`, so that `file` is
/// never incomplete.
fn temporary_path(file: &Path) -> PathBuf {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    file.with_file_name(format!(".{name}.{}", std::process::id()))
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
