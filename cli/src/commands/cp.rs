//! `cluster cp`: copies files to and from a container on any node, following the rules of
//! `docker cp`.

pub(super) mod pipe;

use std::io::{BufWriter, Write as _};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Args;
use cluster_api::pb;
use cluster_api::pb::errand::What;
use cluster_archive::{Source, pack, unpack};
use cluster_client::{CHUNK, Call, Client, Failure, Heard};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use crate::{print, terminal};
use pipe::{Incoming, Outgoing};

/// The number of received chunks that can be queued for writing to disk.
const PIECES: usize = 8;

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
    /// SERVICE:PATH, a local path, or - to read a tar archive from standard input. End a directory
    /// with /. to copy only its contents
    #[arg(value_name = "SOURCE", value_parser = place)]
    from: Place,
    /// SERVICE:PATH, a local path, or - to write a tar archive to standard output
    #[arg(value_name = "DESTINATION", value_parser = place)]
    to: Place,
}

/// The source or destination of a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Place {
    Here(PathBuf),
    /// A tar archive on standard input or output.
    Stream,
    There {
        reference: String,
        path: String,
    },
}

/// Parses a source or destination. As in Docker, a local path that contains a colon must start with
/// `/` or `.`.
fn place(text: &str) -> Result<Place, String> {
    Ok(match text.split_once(':').filter(|_| !text.starts_with(['/', '.'])) {
        _ if text == "-" => Place::Stream,
        None => Place::Here(text.into()),
        Some((reference, path)) if reference.is_empty() || path.is_empty() => {
            return Err(format!("invalid container path `{text}`: expected SERVICE:PATH, such as web:/etc/hosts"));
        }
        Some((reference, path)) => Place::There { reference: reference.to_owned(), path: path.to_owned() },
    })
}

/// Returns true if the path selects only the contents of a directory, like a trailing `/.` in
/// Docker.
fn contents(path: &str) -> bool {
    path.ends_with("/.") || path == "."
}

fn name(path: &Path) -> PathBuf {
    path.file_name().map(Into::into).unwrap_or_default()
}

impl Cp {
    /// Copies the files and reports which container was used.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match (self.from, self.to) {
            (Place::There { reference, path }, to @ (Place::Here(_) | Place::Stream)) => {
                out(client, &reference, &path, self.follow_link, to).await
            }
            (from @ (Place::Here(_) | Place::Stream), Place::There { reference, path }) => {
                into(client, from, self.follow_link, &reference, path).await
            }
            (Place::There { .. }, Place::There { .. }) => Err(Failure::usage("copying between containers is not supported")
                .fix("copy the files to this host first, then to the other container")),
            _ => Err(Failure::usage("the source or the destination must be in a container")
                .fix("write it as SERVICE:PATH, such as web:/etc/hosts")),
        }
    }
}

async fn out(client: &Client, reference: &str, path: &str, follow: bool, to: Place) -> Result<(), Failure> {
    let source = Source { name: name(Path::new(path)), contents: contents(path) };
    let shown = if matches!(to, Place::Stream) && !source.contents { source.name.to_string_lossy().into_owned() } else { ".".to_owned() };
    let call = Call::open(client, reference, What::CopyOut(pb::CopyOut { path: path.to_owned(), name: shown, follow })).await?;
    call.speaker().end().await;
    let Place::Here(to) = to else { return finish(call, None).await.map(drop) };
    let (pieces, incoming) = mpsc::channel(PIECES);
    let written = spawn_blocking(move || unpack(Incoming::new(incoming), &to, &source));
    let sent = finish(call, Some(pieces)).await;
    let written = written.await.map_err(|error| Failure::new("E0900", error.to_string()))?;
    // Report the container's error first, because it is the cause of any local error.
    let reached = sent?;
    written.map_err(|error| Failure::new("E0902", format!("cannot write the local files: {error}")))?;
    done("from", &reached);
    Ok(())
}

async fn into(client: &Client, from: Place, follow: bool, reference: &str, path: String) -> Result<(), Failure> {
    let missing = |path: &Path, error: std::io::Error| Failure::new("E0902", format!("cannot read {}: {error}", path.display()));
    let look = |path: &Path| if follow { std::fs::metadata(path) } else { std::fs::symlink_metadata(path) };
    let local = match &from {
        Place::Here(local) => Some((local.clone(), look(local).map_err(|error| missing(local, error))?.is_dir())),
        Place::Stream | Place::There { .. } => None,
    };
    let source = local.as_ref().map(|(local, _)| {
        // For `.` and `..`, use the name of the directory that they refer to.
        let whole = if local.file_name().is_some() { local.clone() } else { local.canonicalize().unwrap_or_default() };
        pb::CopySource { name: name(&whole).to_string_lossy().into_owned(), contents: contents(&local.to_string_lossy()) }
    });
    let call = Call::open(client, reference, What::CopyIn(pb::CopyIn { path, source: source.clone() })).await?;
    let out = Outgoing::new(call.speaker());
    let read = match local {
        None => {
            terminal::send_input(call.speaker(), None);
            None
        }
        Some((local, is_folder)) => Some(spawn_blocking(move || {
            let shown = if is_folder { ".".into() } else { name(&local) };
            let mut out = BufWriter::with_capacity(CHUNK, out);
            pack(&local, &shown, follow, &mut out).and_then(|()| out.flush())?;
            out.get_mut().end();
            Ok::<_, std::io::Error>(())
        })),
    };
    let written = finish(call, None).await;
    let read = match read {
        Some(read) => read.await.map_err(|error| Failure::new("E0900", error.to_string()))?,
        None => Ok(()),
    };
    let reached = written?;
    read.map_err(|error| Failure::new("E0902", format!("cannot read the local files: {error}")))?;
    done("to", &reached);
    Ok(())
}

/// Reports which container was used, because a service can have several.
fn done(direction: &str, reached: &pb::Reached) {
    print::words(&format!("copied {direction} {} on {}", reached.task_name, reached.node_hostname));
}

/// Reads the stream to its end and returns the task that served it. Tar data goes to `pieces` or to
/// standard output. If the copy fails, its error output becomes the error message.
async fn finish(mut call: Call, pieces: Option<mpsc::Sender<Bytes>>) -> Result<pb::Reached, Failure> {
    let mut complaints = Vec::new();
    loop {
        match (call.next().await?, &pieces) {
            // If the receiver has stopped, it reports its own error.
            (Heard::Output(bytes), Some(pieces)) => drop(pieces.send(bytes).await),
            (Heard::Output(bytes), None) => print::bytes(&bytes)?,
            (Heard::Errors(bytes), _) => complaints.extend(bytes),
            (Heard::OutputEnds, _) => {}
            (Heard::Exited(0), _) => return Ok(call.reached.clone()),
            (Heard::Exited(_), _) => return Err(Failure::new("E0420", String::from_utf8_lossy(&complaints).trim().to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_colon_makes_a_container_unless_it_is_in_a_path() {
        let there = |reference: &str, path: &str| Ok(Place::There { reference: reference.to_owned(), path: path.to_owned() });
        assert_eq!(place("web:/etc/hosts"), there("web", "/etc/hosts"));
        assert_eq!(place("web.2:logs/."), there("web.2", "logs/."));
        assert_eq!(
            (place("./a:b"), place("/a:b"), place("file")),
            (Ok(Place::Here("./a:b".into())), Ok(Place::Here("/a:b".into())), Ok(Place::Here("file".into())))
        );
        assert_eq!(place("-"), Ok(Place::Stream));
        assert!(place("web:").is_err() && place(":/x").is_err());
    }
}
