//! Transfers files from a client directory with BuildKit's file sync protocol. The client first
//! lists all matching files. The server then requests files by their index in that list, several at
//! a time. The received files are converted to a tar stream, so that the regular tar extraction
//! code keeps them from escaping the destination directory.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use cluster_archive::Listing;
use cluster_build::RemoteContext;
use futures::stream::{self, StreamExt as _};
use prost::Message as _;
use tar::{EntryType, Header};
use tokio::sync::mpsc;
use tonic::Streaming;
use tonic::metadata::MetadataMap;

use super::messages::{Packet, Stat};
use super::session::{Session, session_error};
use crate::engine::Engine;
use crate::image::build::{normalize_path, stream_from_task};
use crate::image::upload::{self, ByteStream, UnpackedUpload};
use crate::wire::ApiError;

/// The packet types.
const STAT: i32 = 0;
const REQUEST: i32 = 1;
const DATA: i32 = 2;
const END: i32 = 3;
/// Go's file mode bits for a directory, symlink and named pipe, and the mask of all non-regular
/// types.
const MODE_DIR: u32 = 1 << 31;
const MODE_SYMLINK: u32 = 1 << 27;
const MODE_NAMED_PIPE: u32 = 1 << 25;
const MODE_TYPE: u32 = MODE_DIR | MODE_SYMLINK | MODE_NAMED_PIPE | 1 << 26 | 1 << 24 | 1 << 21 | 1 << 19;
/// The maximum number and total size of files that are prefetched and buffered in memory.
const MAX_PREFETCH_FILES: usize = 64;
const MAX_PREFETCH_BYTES: u64 = 4 << 20;
/// The memory limit of the file list, which allows about 500,000 files.
const MAX_LIST_BYTES: usize = 96 << 20;
/// The size of a tar block.
const TAR_BLOCK_BYTES: u64 = 512;

/// The files to request from a client.
pub(super) struct FileSelection {
    /// The client's name for the directory.
    pub(super) directory: &'static str,
    /// The paths and patterns to include, along with the targets of any symlinks among them. Empty
    /// means all files.
    pub(super) paths: Vec<String>,
    /// The exclusion patterns from `.dockerignore`.
    pub(super) left_out: Vec<String>,
}

impl FileSelection {
    pub(super) fn context(paths: &BTreeSet<String>, ignored: &str) -> Self {
        let lines = ignored.trim_start_matches('\u{feff}').split(['\n', '\r']).filter(|line| !line.starts_with('#')).map(str::trim);
        let pattern =
            |line: &str| line.strip_prefix('!').map_or_else(|| normalize_path(line), |rest| format!("!{}", normalize_path(rest.trim())));
        let left_out = lines.map(pattern).filter(|pattern| ![".", "!."].contains(&pattern.as_str())).collect();
        let is_all = paths.iter().any(|path| path == "." || path.contains("**"));
        Self { directory: "context", paths: paths.iter().filter(|_| !is_all).cloned().collect(), left_out }
    }

    /// Fetches all selected files for a single build.
    pub(super) async fn fetch(&self, engine: &Engine, session: &Session) -> Result<UnpackedUpload, ApiError> {
        UnpackedUpload::from_tar(engine, Transfer::start(self, session).await?.tar(|_| false)).await
    }

    /// Fetches the files that changed since the last build from this directory. Returns the synced
    /// directory and a guard that keeps it alive.
    pub(super) async fn fetch_incremental(&self, engine: &Engine, session: &Session) -> Result<(PathBuf, RemoteContext), ApiError> {
        let sent =
            engine.builder()?.remote_context(&format!("{} {}", session.key, self.paths.join(" "))).await.map_err(ApiError::internal)?;
        let transfer = Transfer::start(self, session).await?;
        let listing: Vec<u8> =
            transfer.files.iter().flat_map(|file| [fingerprint(file).as_bytes(), b" ", &file.path, b"\0"].concat()).collect();
        let (now, before) = (Listing::read(&listing), Listing::read(&sent.listing()));
        upload::read_blocking(transfer.tar(|path| now.can_skip(&before, path)), move |tar| Ok((sent.update(&listing, tar)?, sent))).await
    }

    fn metadata(&self) -> Result<MetadataMap, ApiError> {
        let mut metadata = MetadataMap::new();
        metadata.insert("dir-name", self.directory.parse().map_err(ApiError::bad_request)?);
        for (key, flag, texts) in
            [("followpaths", "followpaths-encoded", &self.paths), ("exclude-patterns", "exclude-patterns-encoded", &self.left_out)]
        {
            metadata.insert(flag, 1.into());
            for text in texts {
                metadata.append(
                    key,
                    form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>().parse().map_err(ApiError::bad_request)?,
                );
            }
        }
        Ok(metadata)
    }
}

/// Returns a fingerprint for detecting changes. As in BuildKit, a file with the same size, mode and
/// modification time is considered unchanged. Links are always transferred.
fn fingerprint(file: &Stat) -> String {
    match file.mode & MODE_DIR {
        0 if has_content(file) => format!("{}.{}.{}", file.mode, file.size, file.changed_nanoseconds),
        0 => String::new(),
        _ => "d".to_owned(),
    }
}

fn has_content(file: &Stat) -> bool {
    file.mode & MODE_TYPE == 0 && file.link.is_empty()
}

fn path(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}

/// A file sync RPC whose file list has been received.
struct Transfer {
    ask: mpsc::Sender<Packet>,
    packets: Streaming<Packet>,
    files: Vec<Stat>,
    /// The files that have been requested but not yet written to the tar, by index.
    coming: BTreeMap<u32, PendingFile>,
}

struct PendingFile {
    /// The number of bytes still to be received.
    left: u64,
    bytes: Vec<u8>,
    is_over: bool,
}

impl Transfer {
    async fn start(wanted: &FileSelection, session: &Session) -> Result<Self, ApiError> {
        let (ask, mut asked) = mpsc::channel(MAX_PREFETCH_FILES + 1);
        let asked = stream::poll_fn(move |context| asked.poll_recv(context));
        let mut packets = session.call("/moby.filesync.v1.FileSync/DiffCopy", wanted.metadata()?, asked).await.map_err(session_error)?;
        let (mut files, mut bytes) = (Vec::new(), 0);
        while let Some(file) = next(&mut packets, STAT).await.map_err(ApiError::internal)?.stat {
            bytes += size_of::<Stat>() + file.encoded_len();
            if bytes > MAX_LIST_BYTES {
                return Err(ApiError::bad_request("the build context has too many files; exclude some with a .dockerignore file"));
            }
            files.push(file);
        }
        Ok(Self { ask, packets, files, coming: BTreeMap::new() })
    }

    /// Streams a tar of the files, skipping those for which `is_spared` returns true.
    fn tar(mut self, is_spared: impl Fn(&Path) -> bool) -> ByteStream {
        let files = (0..).zip(std::mem::take(&mut self.files)).filter(|(_, file)| !is_spared(path(&file.path))).collect();
        stream_from_task(|to| async move {
            if let Err(error) = self.write_tar(files, &to).await {
                let _ = to.send(Err(error)).await;
            }
        })
        .boxed()
    }

    async fn write_tar(&mut self, files: Vec<(u32, Stat)>, to: &mpsc::Sender<io::Result<Bytes>>) -> io::Result<()> {
        let write = async |bytes: Vec<u8>| to.send(Ok(bytes.into())).await.map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe));
        let mut unasked: VecDeque<(u32, u64)> =
            files.iter().filter(|(_, file)| has_content(file)).map(|(at, file)| (*at, file.size)).collect();
        write(header(&Stat { path: b".".to_vec(), mode: MODE_DIR | 0o755, ..Stat::default() })?).await?;
        for (place, file) in &files {
            write(header(file)?).await?;
            if has_content(file) {
                self.prefetch(&mut unasked).await?;
                while let Some(piece) =
                    self.next_chunk(*place).await.map_err(|error| io::Error::other(format!("{}: {error}", path(&file.path).display())))?
                {
                    write(piece).await?;
                }
                write(vec![0; usize::try_from(file.size.wrapping_neg() % TAR_BLOCK_BYTES).unwrap_or_default()]).await?;
            }
        }
        self.ask.send(Packet { kind: END, ..Packet::default() }).await.map_err(io::Error::other)?;
        next(&mut self.packets, END).await?;
        write(vec![0; 1024]).await
    }

    /// Requests upcoming files within the prefetch limits. A large file is requested only when it
    /// is the next to be written, so that it does not have to be buffered in memory.
    async fn prefetch(&mut self, unasked: &mut VecDeque<(u32, u64)>) -> io::Result<()> {
        let mut bytes = self.coming.values().fold(0_u64, |sum, file| sum.saturating_add(file.left + file.bytes.len() as u64));
        while let Some((place, size)) = unasked.pop_front_if(|(_, size)| {
            self.coming.is_empty() || (self.coming.len() < MAX_PREFETCH_FILES && bytes.saturating_add(*size) <= MAX_PREFETCH_BYTES)
        }) {
            bytes = bytes.saturating_add(size);
            self.coming.insert(place, PendingFile { left: size, bytes: Vec::new(), is_over: false });
            self.ask.send(Packet { kind: REQUEST, file: place, ..Packet::default() }).await.map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Returns the next chunk of a file, or `None` at its end.
    async fn next_chunk(&mut self, place: u32) -> io::Result<Option<Vec<u8>>> {
        // A client sends no data for a file that it cannot open, so an unreadable file looks the
        // same as a file that shrank.
        let changed = || io::Error::other("the client cannot read the file, or it changed during the transfer");
        loop {
            let file = self.coming.get_mut(&place).ok_or_else(changed)?;
            if !file.bytes.is_empty() {
                return Ok(Some(std::mem::take(&mut file.bytes)));
            }
            if file.is_over {
                return self.coming.remove(&place).filter(|file| file.left == 0).map(|_| None).ok_or_else(changed);
            }
            let packet = next(&mut self.packets, DATA).await?;
            let file = self.coming.get_mut(&packet.file).ok_or_else(changed)?;
            file.left =
                file.left.checked_sub(packet.data.len() as u64).ok_or_else(|| io::Error::other("a file grew during the transfer"))?;
            file.is_over = packet.data.is_empty();
            file.bytes.extend(packet.data);
        }
    }
}

/// Returns the next packet, which must have this type. Any other type means that the client has
/// failed.
async fn next(packets: &mut Streaming<Packet>, kind: i32) -> io::Result<Packet> {
    match packets.message().await.map_err(|status| io::Error::other(session_error(status).message))? {
        Some(packet) if packet.kind == kind => Ok(packet),
        Some(packet) => {
            Err(io::Error::other(format!("the client failed to send the build context: {}", String::from_utf8_lossy(&packet.data))))
        }
        None => Err(io::Error::other("the client stopped sending the build context")),
    }
}

/// Returns the tar headers for a file. Returns nothing for sockets and devices, which builds always
/// skip.
fn header(file: &Stat) -> io::Result<Vec<u8>> {
    let kind = match file.mode & MODE_TYPE {
        0 if file.link.is_empty() => EntryType::Regular,
        0 => EntryType::Link,
        MODE_DIR => EntryType::Directory,
        MODE_SYMLINK => EntryType::Symlink,
        MODE_NAMED_PIPE => EntryType::Fifo,
        _ => return Ok(Vec::new()),
    };
    let special = [(23, 0o4000), (22, 0o2000), (20, 0o1000)].iter().filter(|(bit, _)| file.mode >> bit & 1 == 1).map(|(_, mode)| mode);
    let (mut header, mut tar) = (Header::new_gnu(), tar::Builder::new(Vec::new()));
    header.set_entry_type(kind);
    header.set_mode(file.mode & 0o777 | special.sum::<u32>());
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(if has_content(file) { file.size } else { 0 });
    header.set_mtime(u64::try_from(file.changed_nanoseconds / 1_000_000_000).unwrap_or_default());
    // `security.capability` is the only extended attribute that `COPY` preserves, so the others are
    // dropped.
    if let Some(rights) = file.attributes.get("security.capability") {
        tar.append_pax_extensions([("SCHILY.xattr.security.capability", rights.as_slice())])?;
    }
    match kind {
        EntryType::Link | EntryType::Symlink => tar.append_link(&mut header, path(&file.path), path(&file.link))?,
        _ => tar.append_data(&mut header, path(&file.path), io::empty())?,
    }
    Ok(std::mem::take(tar.get_mut()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn go_file_modes_are_converted_to_tar_headers() {
        let file =
            Stat { path: "long/".repeat(40).into_bytes().into_iter().chain(*b"f").collect(), mode: 1 << 23 | 0o750, ..Stat::default() };
        let bytes = header(&file).unwrap();
        let mut tar = tar::Archive::new(bytes.as_slice());
        let entry = tar.entries().unwrap().next().unwrap().unwrap();
        assert_eq!((entry.path_bytes().to_vec(), entry.header().mode().unwrap()), (file.path, 0o4750));
        assert!(header(&Stat { path: b"../out".to_vec(), ..Stat::default() }).is_err());
    }

    #[test]
    fn the_client_gets_the_patterns_of_a_dockerignore() {
        let wanted = FileSelection::context(&[".".to_owned(), "a".to_owned()].into(), "# no\n\n/a/./b/\n! c \n");
        assert_eq!((wanted.paths, wanted.left_out), (vec![], vec!["a/b".to_owned(), "!c".to_owned()]));
    }
}
