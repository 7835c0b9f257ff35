//! The files that go with a build: all of a folder but what `.dockerignore` leaves out, as a tar in pieces.

use std::fs::{self, Metadata};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use cluster_api::pb;
use cluster_archive::{self as archive, Listing};
use cluster_client::Failure;
use cluster_dockerfile::Ignored;
use tar::Builder;
use tokio::sync::mpsc;

/// Bytes of one message.
const PIECE: usize = 512 << 10;

/// Adds to an order what stands in its files.
pub(super) fn complete(order: pb::BuildOrder, folder: &Path, dockerfile: &Path) -> Result<pb::BuildOrder, Failure> {
    let text = |path: &Path| fs::read_to_string(path).map_err(|error| super::unreadable(path, &error));
    let ignored = ignored(folder, dockerfile)?;
    let dockerfile = if order.dockerfile.is_empty() { text(dockerfile)? } else { order.dockerfile };
    let whole = fs::canonicalize(folder).map_err(|error| Failure::usage(format!("{} cannot be read: {error}", folder.display())))?;
    let mark = archive::mark(&whole).unwrap_or_default();
    // A name that is no text cannot be sent: the files are.
    let folder = whole.to_str().unwrap_or_default().to_owned();
    Ok(pb::BuildOrder { dockerfile, ignored, folder, mark, compares: true, ..order })
}

/// Sends the files. With a list of those that the daemon has kept, only those that are others now.
pub(super) fn send(folder: &Path, ignored: &str, kept: Option<&[u8]>, to: &mpsc::Sender<pb::BuildImageRequest>) -> Result<(), Failure> {
    let mut files = Vec::new();
    let sent = find(folder, Path::new(""), &Ignored::read(ignored), &mut files).and_then(|()| {
        if let Some(kept) = kept {
            spare(&mut files, &Listing::read(kept), to)?;
        }
        pack(folder, &files, to)
    });
    match sent {
        // The daemon has said why it takes no more.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        sent => sent.map_err(|error| Failure::usage(format!("{} cannot be sent: {error}", folder.display()))),
    }
}

/// One beside the Dockerfile, with its name, is for that alone.
fn ignored(folder: &Path, dockerfile: &Path) -> Result<String, Failure> {
    let mut own = dockerfile.as_os_str().to_owned();
    own.push(".dockerignore");
    for path in [PathBuf::from(own), folder.join(".dockerignore")] {
        match fs::read_to_string(&path) {
            Ok(text) => return Ok(text),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(Failure::usage(format!("{} cannot be read: {error}", path.display()))),
        }
    }
    Ok(String::new())
}

/// All that goes with the build, each folder before what is in it.
fn find(folder: &Path, path: &Path, ignored: &Ignored, files: &mut Vec<(PathBuf, Metadata)>) -> io::Result<()> {
    let mut names = fs::read_dir(folder.join(path))?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    names.sort_unstable();
    for name in names {
        let path = path.join(name);
        let text = path.to_string_lossy();
        let what = fs::symlink_metadata(folder.join(&path))?;
        let (is_left_out, is_folder) = (ignored.has(&text), what.is_dir());
        let is_searched = is_folder && (!is_left_out || ignored.may_hold(&text));
        if !is_left_out && (is_folder || what.is_file() || what.is_symlink()) {
            files.push((path.clone(), what));
        }
        if is_searched {
            find(folder, &path, ignored, files)?;
        }
    }
    Ok(())
}

/// Tells what there is, and leaves those files that the daemon has.
fn spare(files: &mut Vec<(PathBuf, Metadata)>, kept: &Listing, to: &mpsc::Sender<pb::BuildImageRequest>) -> io::Result<()> {
    let (mut listing, now) = (Listing::default(), SystemTime::now());
    files.iter().for_each(|(path, what)| listing.add(path, what, now));
    for part in listing.to_bytes().chunks(PIECE) {
        tell(to, pb::BuildImageRequest { listing: part.to_vec(), ..Default::default() })?;
    }
    files.retain(|(path, _)| !listing.spares(kept, path));
    Ok(())
}

fn pack(folder: &Path, files: &[(PathBuf, Metadata)], to: &mpsc::Sender<pb::BuildImageRequest>) -> io::Result<()> {
    let mut tar = Builder::new(Pieces { piece: Vec::with_capacity(PIECE), to });
    tar.follow_symlinks(false);
    tar.append_dir(".", folder)?;
    for (path, _) in files {
        let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
        tar.append_path_with_name(folder.join(path), path).map_err(named)?;
    }
    tar.into_inner()?.flush()
}

fn tell(to: &mpsc::Sender<pb::BuildImageRequest>, message: pb::BuildImageRequest) -> io::Result<()> {
    to.blocking_send(message).map_err(|_| io::ErrorKind::BrokenPipe.into())
}

struct Pieces<'a> {
    piece: Vec<u8>,
    to: &'a mpsc::Sender<pb::BuildImageRequest>,
}

impl Write for Pieces<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.piece.extend_from_slice(bytes);
        if self.piece.len() >= PIECE {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        tell(self.to, pb::BuildImageRequest { piece: std::mem::take(&mut self.piece), ..Default::default() })
    }
}
