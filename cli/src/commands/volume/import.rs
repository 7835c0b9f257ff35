//! `cluster volume import`: atomically replaces the data of a volume with the contents of a tar
//! archive.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read, Write as _};
use std::path::{Path, PathBuf};

use clap::Args;
use cluster_api::pb;
use cluster_api::pb::relay_request::What;
use cluster_async::spawn_blocking;
use cluster_client::{Client, Exit, Failure, MAX_CHUNK_BYTES, RelayMessage, RelayStream, VolumeView, call_with_timeout, request_id};
use flate2::read::MultiGzDecoder;

use super::qualified_name;
use super::rm::remove;
use crate::commands::cp::pipe::ChunkWriter;
use crate::consent::{self, Action};
use crate::{print, terminal};

/// The magic bytes at the start of a gzip file.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// Arguments of `cluster volume import`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Restore an archive into a new volume on a specific node
  cluster volume import --node worker2 db db.tar.gz

  # Replace the data of a volume with a local directory
  tar -C ./uploads -c . | cluster volume import --replace --yes uploads")]
pub(crate) struct Import {
    /// Volume name or ID; the volume is created if it does not exist
    volume: String,
    /// Tar archive, optionally gzip-compressed, or - for standard input
    #[arg(value_name = "FILE", default_value = "-")]
    file: PathBuf,
    /// Node to create the volume on, or to import to if the volume exists on several nodes
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Replace the volume's existing data
    #[arg(long)]
    replace: bool,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl Import {
    /// Imports the archive, creating the volume if needed, and reports which node has the data.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let tar = open(&self.file)?;
        let reference = qualified_name(&self.volume, self.node.as_deref());
        let made = match client.one::<VolumeView>(&reference).await {
            Ok(view) => {
                self.check_overwrite(client, view).await?;
                None
            }
            Err(failure) if failure.exit == Exit::NotFound => Some(self.create(client).await?),
            Err(failure) => return Err(failure),
        };
        let taken = self.send(client, made.as_ref().unwrap_or(&reference), tar).await;
        if let (Err(_), Some(made)) = (&taken, made) {
            // The import's error matters more than a volume that remains.
            let _ = forget_if_unused(client, made).await;
        }
        let host = taken?;
        print::status(&format!("ok  imported the data into {} on {host}", self.volume));
        Ok(())
    }

    /// Fails before anything is uploaded if the volume has data that the user has not agreed to replace.
    async fn check_overwrite(&self, client: &Client, view: VolumeView) -> Result<(), Failure> {
        let mut views = [view];
        VolumeView::fetch_sizes(client, &mut views).await?;
        let size = views[0].size.as_ref().map(|usage| usage.size);
        if size == Some(0) || views[0].volume.node.is_none() {
            return Ok(());
        }
        if self.replace {
            return consent::require(client, Action::Destructive(&consent::deletion_of(&[views[0].reference()])), self.yes);
        }
        // Without `--replace`, the node refuses a volume that turns out to have data.
        if size.is_none() {
            return Ok(());
        }
        let failure = Failure::new("E0403", format!("volume {} is not empty", self.volume));
        Err(failure.fix(format!("to replace its data: cluster volume import --replace {} {}", self.volume, self.file.display())))
    }

    /// Creates the volume and returns its ID.
    async fn create(&self, client: &Client) -> Result<String, Failure> {
        let (name, node) = (self.volume.clone(), self.node.clone().unwrap_or_default());
        let request = pb::CreateVolumeRequest { name, node, request_id: request_id(), ..Default::default() };
        let made = call_with_timeout(client.control().create_volume(request)).await?;
        Ok(made.volume.unwrap_or_default().id)
    }

    /// Uploads the archive and returns the hostname of the node that received it.
    async fn send(&self, client: &Client, reference: &str, mut tar: Box<dyn Read + Send>) -> Result<String, Failure> {
        let what = What::ImportVolume(pb::ImportVolume { replace: self.replace, ..Default::default() });
        let mut call = RelayStream::open(client, reference, what).await?;
        let (out, host) = (ChunkWriter::new(call.sender()), call.reached.node_hostname.clone());
        let mut sent = spawn_blocking(move || {
            let mut out = BufWriter::with_capacity(MAX_CHUNK_BYTES, out);
            io::copy(&mut tar, &mut out).and_then(|_| out.flush())?;
            out.get_mut().close();
            Ok::<_, io::Error>(())
        });
        let ended = async {
            loop {
                if let RelayMessage::Exited(_) = call.next().await? {
                    return Ok::<_, Failure>(());
                }
            }
        };
        tokio::pin!(ended);
        tokio::select! {
            taken = &mut ended => taken?,
            read = &mut sent => {
                // After a read error, the end of the input is never signaled, so the node discards
                // the upload.
                let read = read.map_err(|error| Failure::new("E0900", error.to_string()))?;
                match read {
                    Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                        return Err(unreadable(&self.file)(error));
                    }
                    Ok(()) | Err(_) => ended.await?,
                }
            }
        }
        Ok(host)
    }
}

/// Removes the record of a volume that was created for a failed import, unless it has received other data.
/// Nothing is deleted on the node, so data that arrives after the check is listed as found.
async fn forget_if_unused(client: &Client, id: String) -> Result<(), Failure> {
    let mut views = [client.one::<VolumeView>(&id).await?];
    VolumeView::fetch_sizes(client, &mut views).await?;
    if views[0].volume.generation.is_none() && views[0].size.as_ref().is_none_or(|usage| usage.size == 0) {
        remove(client, id, true).await?;
    }
    Ok(())
}

fn unreadable(file: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::new("E0902", format!("cannot read {}: {error}", file.display()))
}

fn open(file: &Path) -> Result<Box<dyn Read + Send>, Failure> {
    let from: Box<dyn Read + Send> = if file == Path::new("-") {
        if terminal::stdin_is_terminal() {
            return Err(Failure::usage("expected a tar archive on standard input")
                .fix("specify a file, or pipe an archive: tar c . | cluster volume import NAME"));
        }
        Box::new(io::stdin())
    } else {
        Box::new(File::open(file).map_err(unreadable(file))?)
    };
    let mut from = BufReader::with_capacity(MAX_CHUNK_BYTES, from);
    let begins = from.fill_buf().map_err(unreadable(file))?;
    Ok(if begins.starts_with(&GZIP_MAGIC) { Box::new(MultiGzDecoder::new(from)) } else { Box::new(from) })
}
