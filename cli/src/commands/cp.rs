//! `cluster cp`: copies files to and from a container on any node, following the rules of
//! `docker cp`.

pub(super) mod pipe;

use std::io::{BufWriter, Write as _};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Args;
use cluster_api::pb;
use cluster_api::pb::relay_request::What;
use cluster_archive::{CopySource, pack, unpack};
use cluster_async::spawn_blocking;
use cluster_client::{Client, Failure, MAX_CHUNK_BYTES, RelayMessage, RelayStream};
use tokio::sync::mpsc;

use crate::project::Project;
use crate::{print, terminal};
use pipe::{ChunkReader, ChunkWriter};

/// The number of received chunks that can be queued for writing to disk.
const MAX_QUEUED_CHUNKS: usize = 8;

/// Arguments of `cluster cp`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Copy a file out of a container
  cluster cp web.1:/etc/nginx/nginx.conf .

  # Copy the contents of a directory into a container
  cluster cp ./site/. web.1:/usr/share/nginx/html")]
pub(crate) struct Cp {
    /// Follow a symlink in the source path instead of copying the link
    #[arg(short = 'L', long)]
    follow_link: bool,
    #[command(flatten)]
    project: Project,
    /// SERVICE:PATH, a local path, or - to read a tar archive from standard input. End a directory
    /// with /. to copy only its contents
    #[arg(value_name = "SOURCE", value_parser = parse_location)]
    from: CopyLocation,
    /// SERVICE:PATH, a local path, or - to write a tar archive to standard output
    #[arg(value_name = "DESTINATION", value_parser = parse_location)]
    to: CopyLocation,
}

/// The source or destination of a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
enum CopyLocation {
    Local(PathBuf),
    /// A tar archive on standard input or output.
    Stream,
    Container {
        reference: String,
        path: String,
    },
}

/// Parses a source or destination. As in Docker, a local path that contains a colon must start with
/// `/` or `.`.
fn parse_location(text: &str) -> Result<CopyLocation, String> {
    Ok(match text.split_once(':').filter(|_| !text.starts_with(['/', '.'])) {
        _ if text == "-" => CopyLocation::Stream,
        None => CopyLocation::Local(text.into()),
        Some((reference, path)) if reference.is_empty() || path.is_empty() => {
            return Err(format!("invalid container path `{text}`: expected SERVICE:PATH, such as web:/etc/hosts"));
        }
        Some((reference, path)) => CopyLocation::Container { reference: reference.to_owned(), path: path.to_owned() },
    })
}

/// Returns true if the path selects only the contents of a directory, like a trailing `/.` in
/// Docker.
fn copies_contents_only(path: &str) -> bool {
    path.ends_with("/.") || path == "."
}

fn base_name(path: &Path) -> PathBuf {
    path.file_name().map(Into::into).unwrap_or_default()
}

impl Cp {
    /// Copies the files and reports which container was used.
    pub(crate) async fn run(mut self, client: &Client) -> Result<(), Failure> {
        for location in [&mut self.from, &mut self.to] {
            if let CopyLocation::Container { reference, .. } = location {
                *reference = self.project.expand(client, reference).await;
            }
        }
        match (self.from, self.to) {
            (CopyLocation::Container { reference, path }, to @ (CopyLocation::Local(_) | CopyLocation::Stream)) => {
                copy_from_container(client, &reference, &path, self.follow_link, to).await
            }
            (from @ (CopyLocation::Local(_) | CopyLocation::Stream), CopyLocation::Container { reference, path }) => {
                copy_to_container(client, from, self.follow_link, &reference, path).await
            }
            (CopyLocation::Container { .. }, CopyLocation::Container { .. }) => {
                Err(Failure::usage("copying between containers is not supported")
                    .fix("copy the files to this host first, then to the other container"))
            }
            _ => Err(Failure::usage("the source or the destination must be in a container")
                .fix("write it as SERVICE:PATH, such as web:/etc/hosts")),
        }
    }
}

async fn copy_from_container(client: &Client, reference: &str, path: &str, follow: bool, to: CopyLocation) -> Result<(), Failure> {
    let source = CopySource { name: base_name(Path::new(path)), contents: copies_contents_only(path) };
    let shown =
        if matches!(to, CopyLocation::Stream) && !source.contents { source.name.to_string_lossy().into_owned() } else { ".".to_owned() };
    let call = RelayStream::open(client, reference, What::CopyOut(pb::CopyOut { path: path.to_owned(), name: shown, follow })).await?;
    call.sender().close_input().await;
    let CopyLocation::Local(to) = to else { return receive_output(call, None).await.map(drop) };
    let (pieces, incoming) = mpsc::channel(MAX_QUEUED_CHUNKS);
    let written = spawn_blocking(move || unpack(ChunkReader::new(incoming), &to, &source));
    let sent = receive_output(call, Some(pieces)).await;
    let written = written.await.map_err(|error| Failure::new("E0900", error.to_string()))?;
    // Report the container's error first, because it is the cause of any local error.
    let reached = sent?;
    written.map_err(|error| Failure::new("E0902", format!("cannot write the local files: {error}")))?;
    print_copied("from", &reached);
    Ok(())
}

async fn copy_to_container(client: &Client, from: CopyLocation, follow: bool, reference: &str, path: String) -> Result<(), Failure> {
    let missing = |path: &Path, error: std::io::Error| Failure::new("E0902", format!("cannot read {}: {error}", path.display()));
    let look = |path: &Path| if follow { std::fs::metadata(path) } else { std::fs::symlink_metadata(path) };
    let local = match &from {
        CopyLocation::Local(local) => Some((local.clone(), look(local).map_err(|error| missing(local, error))?.is_dir())),
        CopyLocation::Stream | CopyLocation::Container { .. } => None,
    };
    let source = local.as_ref().map(|(local, _)| {
        // For `.` and `..`, use the name of the directory that they refer to.
        let whole = if local.file_name().is_some() { local.clone() } else { local.canonicalize().unwrap_or_default() };
        pb::CopySource { name: base_name(&whole).to_string_lossy().into_owned(), contents: copies_contents_only(&local.to_string_lossy()) }
    });
    let call = RelayStream::open(client, reference, What::CopyIn(pb::CopyIn { path, source: source.clone() })).await?;
    let out = ChunkWriter::new(call.sender());
    let read = match local {
        None => {
            terminal::send_input(call.sender(), None);
            None
        }
        Some((local, is_directory)) => Some(spawn_blocking(move || {
            let shown = if is_directory { ".".into() } else { base_name(&local) };
            let mut out = BufWriter::with_capacity(MAX_CHUNK_BYTES, out);
            pack(&local, &shown, follow, &mut out).and_then(|()| out.flush())?;
            out.get_mut().close();
            Ok::<_, std::io::Error>(())
        })),
    };
    let written = receive_output(call, None).await;
    let read = match read {
        Some(read) => read.await.map_err(|error| Failure::new("E0900", error.to_string()))?,
        None => Ok(()),
    };
    let reached = written?;
    read.map_err(|error| Failure::new("E0902", format!("cannot read the local files: {error}")))?;
    print_copied("to", &reached);
    Ok(())
}

/// Reports which container was used, because a service can have several.
fn print_copied(direction: &str, reached: &pb::Reached) {
    print::status(&format!("copied {direction} {} on {}", reached.task_name, reached.node_hostname));
}

/// Reads the stream to its end and returns the task that served the copy. Tar data goes to `pieces`
/// or to standard output. If the copy fails, the stream's stderr output becomes the error message.
async fn receive_output(mut call: RelayStream, pieces: Option<mpsc::Sender<Bytes>>) -> Result<pb::Reached, Failure> {
    let mut complaints = Vec::new();
    loop {
        match (call.next().await?, &pieces) {
            // Ignore a closed channel. It means that unpacking has stopped, and the caller reports
            // that error.
            (RelayMessage::Stdout(bytes), Some(pieces)) => drop(pieces.send(bytes).await),
            (RelayMessage::Stdout(bytes), None) => print::bytes(&bytes)?,
            (RelayMessage::Stderr(bytes), _) => complaints.extend(bytes),
            (RelayMessage::OutputClosed, _) => {}
            (RelayMessage::Exited(0), _) => return Ok(call.reached.clone()),
            (RelayMessage::Exited(_), _) => return Err(Failure::new("E0420", String::from_utf8_lossy(&complaints).trim().to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_colon_marks_a_container_reference_except_in_an_explicit_local_path() {
        let there = |reference: &str, path: &str| Ok(CopyLocation::Container { reference: reference.to_owned(), path: path.to_owned() });
        assert_eq!(parse_location("web:/etc/hosts"), there("web", "/etc/hosts"));
        assert_eq!(parse_location("web.2:logs/."), there("web.2", "logs/."));
        assert_eq!(
            (parse_location("./a:b"), parse_location("/a:b"), parse_location("file")),
            (Ok(CopyLocation::Local("./a:b".into())), Ok(CopyLocation::Local("/a:b".into())), Ok(CopyLocation::Local("file".into())))
        );
        assert_eq!(parse_location("-"), Ok(CopyLocation::Stream));
        assert!(parse_location("web:").is_err() && parse_location(":/x").is_err());
    }
}
