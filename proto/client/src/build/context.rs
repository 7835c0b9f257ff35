//! Uploads the build context as a chunked tar archive, leaving out the files that `.dockerignore`
//! excludes.

use std::fs::{self, File, Metadata};
use std::io::{self, Read as _, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use cluster_api::pb;
use cluster_archive::{self as archive, Listing};
use cluster_dockerfile::IgnorePatterns;
use cluster_dockerfile::limits::{MAX_FILE_BYTES, check_depth};
use tar::Builder;
use tokio::sync::mpsc;

use crate::Failure;

/// The size of one chunk.
const CHUNK_BYTES: usize = 512 << 10;

/// Adds the Dockerfile, the ignore patterns and the location of the context to a build request.
pub(super) fn complete_request(order: pb::BuildOrder, directory: &Path, dockerfile: &Path) -> Result<pb::BuildOrder, Failure> {
    let ignored = read_dockerignore(directory, dockerfile)?;
    let dockerfile = match order.dockerfile.as_str() {
        "" => decode(dockerfile, &read_limited(dockerfile).map_err(|error| super::unreadable_dockerfile(dockerfile, &error))?)?,
        inline => decode(Path::new("dockerfile_inline"), inline.as_bytes())?,
    };
    let whole = fs::canonicalize(directory).map_err(|error| Failure::usage(format!("cannot read {}: {error}", directory.display())))?;
    let mark = archive::directory_fingerprint(&whole).unwrap_or_default();
    // A path that is not valid UTF-8 cannot be sent, so the files are uploaded instead.
    let directory = whole.to_str().unwrap_or_default().to_owned();
    Ok(pb::BuildOrder { dockerfile, ignored, folder: directory, mark, compares: true, ..order })
}

/// Reads just enough of a file to tell whether it is too large.
fn read_limited(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn decode(path: &Path, bytes: &[u8]) -> Result<String, Failure> {
    cluster_dockerfile::decode(bytes).map_err(|reason| Failure::usage(format!("{} {reason}", path.display())))
}

/// Uploads the context. If `kept` lists the files that the daemon has cached, only changed files
/// are sent.
pub(super) fn send(directory: &Path, ignored: &str, kept: Option<&[u8]>, to: &mpsc::Sender<pb::BuildImageRequest>) -> Result<(), Failure> {
    let mut files = Vec::new();
    let sent = collect_files(directory, Path::new(""), &IgnorePatterns::parse(ignored), &mut files).and_then(|()| {
        if let Some(kept) = kept {
            skip_unchanged(&mut files, &Listing::read(kept), to)?;
        }
        pack(directory, &files, to)
    });
    match sent {
        // A broken pipe means that the daemon stopped reading. Its response contains the reason, so
        // we report no error here.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        sent => sent.map_err(|error| Failure::usage(format!("cannot upload the build context {}: {error}", directory.display()))),
    }
}

/// Reads the ignore patterns. `<Dockerfile>.dockerignore` takes precedence over the context's
/// `.dockerignore`.
fn read_dockerignore(directory: &Path, dockerfile: &Path) -> Result<String, Failure> {
    let mut own = dockerfile.as_os_str().to_owned();
    own.push(".dockerignore");
    for path in [PathBuf::from(own), directory.join(".dockerignore")] {
        match read_limited(&path) {
            Ok(bytes) => return decode(&path, &bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(Failure::usage(format!("cannot read {}: {error}", path.display()))),
        }
    }
    Ok(String::new())
}

/// Collects the files of the context recursively, listing each directory before its contents.
fn collect_files(directory: &Path, path: &Path, ignored: &IgnorePatterns, files: &mut Vec<(PathBuf, Metadata)>) -> io::Result<()> {
    check_depth(path.components().count()).map_err(io::Error::other)?;
    let mut names = fs::read_dir(directory.join(path))?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    names.sort_unstable();
    for name in names {
        let path = path.join(name);
        let text = path.to_string_lossy();
        let what = fs::symlink_metadata(directory.join(&path))?;
        let (is_left_out, is_directory) = (ignored.is_ignored(&text), what.is_dir());
        let is_searched = is_directory && (!is_left_out || ignored.may_include_below(&text));
        if !is_left_out && (is_directory || what.is_file() || what.is_symlink()) {
            files.push((path.clone(), what));
        }
        if is_searched {
            collect_files(directory, &path, ignored, files)?;
        }
    }
    Ok(())
}

/// Sends the listing of all files. Then removes from `files` every file that the daemon already
/// has.
fn skip_unchanged(files: &mut Vec<(PathBuf, Metadata)>, kept: &Listing, to: &mpsc::Sender<pb::BuildImageRequest>) -> io::Result<()> {
    let (mut listing, now) = (Listing::default(), SystemTime::now());
    files.iter().for_each(|(path, what)| listing.add(path, what, now));
    for part in listing.to_bytes().chunks(CHUNK_BYTES) {
        send_message(to, pb::BuildImageRequest { listing: part.to_vec(), ..Default::default() })?;
    }
    files.retain(|(path, _)| !listing.can_skip(kept, path));
    Ok(())
}

fn pack(directory: &Path, files: &[(PathBuf, Metadata)], to: &mpsc::Sender<pb::BuildImageRequest>) -> io::Result<()> {
    let mut tar = Builder::new(ChunkWriter::new(to));
    tar.follow_symlinks(false);
    tar.append_dir(".", directory)?;
    for (path, _) in files {
        let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
        tar.append_path_with_name(directory.join(path), path).map_err(named)?;
    }
    tar.into_inner()?.flush()
}

fn send_message(to: &mpsc::Sender<pb::BuildImageRequest>, message: pb::BuildImageRequest) -> io::Result<()> {
    to.blocking_send(message).map_err(|_| io::ErrorKind::BrokenPipe.into())
}

/// Sends what is written in chunks. It blocks while the daemon is busy.
pub(super) struct ChunkWriter<'a> {
    piece: Vec<u8>,
    to: &'a mpsc::Sender<pb::BuildImageRequest>,
}

impl<'a> ChunkWriter<'a> {
    pub(super) fn new(to: &'a mpsc::Sender<pb::BuildImageRequest>) -> Self {
        Self { piece: Vec::with_capacity(CHUNK_BYTES), to }
    }
}

impl Write for ChunkWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.piece.extend_from_slice(bytes);
        if self.piece.len() >= CHUNK_BYTES {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        send_message(self.to, pb::BuildImageRequest { piece: std::mem::take(&mut self.piece), ..Default::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dockerfile_and_ignore_file_are_decoded_and_limited() {
        let directory = tempfile::tempdir().unwrap();
        let (directory, dockerfile) = (directory.path(), directory.path().join("Dockerfile"));
        fs::write(&dockerfile, "FROM a\rUSER b\r").unwrap();
        fs::write(directory.join(".dockerignore"), b"\xff\xfea\0\n\0").unwrap();
        let order = complete_request(pb::BuildOrder::default(), directory, &dockerfile).unwrap();
        assert_eq!((order.dockerfile.as_str(), order.ignored.as_str()), ("FROM a\nUSER b\n", "a\n"));
        let endless = complete_request(pb::BuildOrder::default(), directory, Path::new("/dev/zero")).unwrap_err();
        assert!(format!("{endless:?}").contains("larger than the limit of 1 MiB"), "{endless:?}");
    }
}
