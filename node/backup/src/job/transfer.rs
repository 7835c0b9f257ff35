//! Moves a volume: sends its files while they are in use, and afterwards only the blocks that have
//! changed. The receiver keeps the files by number, and learns their paths at the end.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::SystemTime;

use bytes::Bytes;
use cluster_api::pb;
use cluster_api::pb::backup_frame::Item;
use cluster_api::pb::transfer_item::What;
use cluster_backup_store::sha256;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::Job;
use super::uploads::{self, UploadRecord};
use crate::limits::{check_space, in_background};
use crate::tree::{BLOCK_BYTES, Entry, Source, Stamp, TreeWriter, next_data, patch, read_block};

/// The largest record of uploads that moves with its volume. It must fit into a frame.
const MAX_RECORD_BYTES: usize = 32 << 20;

static ZERO_BLOCK: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];
static ZERO_HASH: LazyLock<[u8; 32]> = LazyLock::new(|| sha256(&ZERO_BLOCK));

/// What the receiver has of one file.
#[derive(Default)]
struct Sent {
    /// The stamp that vouches for the content, if there is one.
    stamp: Option<Stamp>,
    /// The hash of each full block.
    blocks: Vec<[u8; 32]>,
}

/// Sends the blocks that the receiver lacks.
pub(super) struct Sender<F> {
    files: HashMap<u64, Sent>,
    send: F,
}

/// Sends a volume. The last phase starts when the leader has stopped the volume's users.
pub(super) fn send(job: &Job, name: &str) -> io::Result<()> {
    let volumes = &job.host.setup.volumes;
    let data = volumes.data(name)?;
    let open = || Source::open(&data).map_err(crate::context(format!("this node has no data for volume `{name}`")));
    let mut sender = Sender::new(|what| job.leader.send(Item::Transfer(pb::TransferItem { what: Some(what) })));
    // The second round catches up with what was written during the first.
    in_background(|| (0..2).try_for_each(|_| sender.round(&open()?, true).map(drop)))?;
    job.leader.send(Item::PhaseEnd(pb::PhaseEnd {}))?;
    job.leader.receive()?;
    let before = volumes.stable_inode(name)?;
    let uploads = UploadRecord::read(&data).map(|record| record.bytes).filter(|bytes| bytes.len() <= MAX_RECORD_BYTES);
    sender.finish(&open()?, uploads)?;
    if volumes.stable_inode(name)? == before { Ok(()) } else { Err(io::Error::other("the volume's data was replaced during the move")) }
}

impl<F: FnMut(What) -> io::Result<()>> Sender<F> {
    pub(super) fn new(send: F) -> Self {
        Self { files: HashMap::new(), send }
    }

    /// Sends the changes since the last round, and returns the scan.
    pub(super) fn round(&mut self, source: &Source, is_in_use: bool) -> io::Result<Vec<Entry>> {
        let entries = source.scan(SystemTime::now())?;
        let is_sent = |entry: &Entry| self.files.get(&entry.stamp.inode).is_some_and(|sent| sent.stamp == Some(entry.stamp));
        let mut changed: Vec<&Entry> = entries.iter().filter(|entry| entry.is_file() && !is_sent(entry)).collect();
        changed.sort_by_key(|entry| entry.stamp.inode);
        changed.dedup_by_key(|entry| entry.stamp.inode);
        source.flush(&changed.iter().copied().filter(|entry| is_in_use && entry.is_settled).collect::<Vec<_>>())?;
        let mut block = vec![0; BLOCK_BYTES];
        for entry in changed {
            match source.open_file(entry)? {
                Some(file) => self.send_file(entry, &file, &mut block)?,
                None if is_in_use => {}
                None => return Err(io::Error::other(format!("{:?} was changed although the volume's tasks have stopped", entry.path))),
            }
        }
        Ok(entries)
    }

    /// Sends the last changes and the tree. Nothing may write to the volume any more.
    pub(super) fn finish(&mut self, source: &Source, mut uploads: Option<Bytes>) -> io::Result<()> {
        let message = |entry| pb::TransferEntry { uploads: uploads.take().unwrap_or_default().into(), ..to_message(entry) };
        self.round(source, false)?.into_iter().map(message).try_for_each(|message| (self.send)(What::Entry(message)))
    }

    /// Sends the full blocks that differ, and always the shorter last one, which sets the length.
    fn send_file(&mut self, entry: &Entry, file: &File, block: &mut [u8]) -> io::Result<()> {
        let sent = self.files.entry(entry.stamp.inode).or_default();
        let (known, mut hole_end) = (sent.blocks.len(), 0);
        for number in 0.. {
            let offset = (number * BLOCK_BYTES) as u64;
            // A file that keeps growing is cut off at its scanned size, so that the round ends.
            let wanted = usize::try_from(entry.stamp.size.saturating_sub(offset)).unwrap_or(usize::MAX).min(BLOCK_BYTES);
            if hole_end <= offset && wanted == BLOCK_BYTES {
                hole_end = next_data(file, offset);
            }
            let (data, hash) = if wanted == BLOCK_BYTES && hole_end >= offset + BLOCK_BYTES as u64 {
                (&ZERO_BLOCK[..], *ZERO_HASH)
            } else {
                let length =
                    read_block(file, offset, &mut block[..wanted]).map_err(crate::context(format!("cannot read {:?}", entry.path)))?;
                (&block[..length], sha256(&block[..length]))
            };
            // The receiver has at most the old last block beyond the known ones, and holes after it.
            let (length, is_hole) = (data.len(), number > known && hash == *ZERO_HASH);
            if length < BLOCK_BYTES || !(is_hole || sent.blocks.get(number) == Some(&hash)) {
                (self.send)(What::Block(pb::TransferBlock { file: entry.stamp.inode, offset, data: Bytes::copy_from_slice(data) }))?;
            }
            if length < BLOCK_BYTES {
                sent.blocks.truncate(number);
                break;
            }
            sent.blocks.resize(sent.blocks.len().max(number + 1), hash);
            sent.blocks[number] = hash;
        }
        sent.stamp = entry.is_settled.then_some(entry.stamp);
        Ok(())
    }
}

/// Receives a volume, up to the leader's `phase_end`.
pub(super) fn receive(job: &Job, name: &str) -> io::Result<()> {
    let files = job.host.work_directory()?;
    job.create_volume(name, |data| {
        let mut receiver = Receiver::new(files, data);
        while let Item::Transfer(item) = job.leader.receive()? {
            receiver.take(item.what.ok_or(io::ErrorKind::InvalidData)?)?;
        }
        receiver.finish()
    })
}

/// Assembles a tree from the items of a [`Sender`].
pub(super) struct Receiver {
    files: PathBuf,
    destination: PathBuf,
    writer: TreeWriter,
    buffer: Vec<u8>,
}

impl Receiver {
    /// `files` is a directory for the content, on the same file system as `destination`.
    pub(super) fn new(files: PathBuf, destination: &Path) -> Self {
        Self { files, destination: destination.to_owned(), writer: TreeWriter::new(destination.to_owned()), buffer: vec![0; BLOCK_BYTES] }
    }

    pub(super) fn take(&mut self, what: What) -> io::Result<()> {
        match what {
            What::Block(block) if block.data.len() > BLOCK_BYTES || block.offset > i64::MAX as u64 => {
                Err(io::ErrorKind::InvalidData.into())
            }
            What::Block(pb::TransferBlock { file, offset, data }) => {
                check_space(&self.files, data.len() as u64)?;
                let file = File::options().read(true).write(true).create(true).truncate(false).open(self.files.join(file.to_string()))?;
                patch(&file, offset, &data, &mut self.buffer)?;
                if data.len() < BLOCK_BYTES { file.set_len(offset + data.len() as u64) } else { Ok(()) }
            }
            What::Entry(message) => {
                if !message.uploads.is_empty() {
                    uploads::write(&self.destination, &message.uploads)?;
                }
                let (content, size) = (self.files.join(message.file.to_string()), message.size);
                self.writer.add(from_message(message), |path| match fs::metadata(&content)?.len() == size {
                    true => Ok(renameat_with(CWD, &content, CWD, path, RenameFlags::NOREPLACE)?),
                    false => Err(io::Error::other("it was not received completely")),
                })
            }
        }
    }

    pub(super) fn finish(self) -> io::Result<()> {
        self.writer.finish()
    }
}

fn to_message(entry: Entry) -> pb::TransferEntry {
    let Entry { path, stamp, mode, user, group, link_target, attributes, .. } = entry;
    pb::TransferEntry {
        path: path.into_os_string().into_vec(),
        file: stamp.inode,
        mode,
        user,
        group,
        size: stamp.size,
        modified_seconds: stamp.modified.0,
        modified_nanoseconds: stamp.modified.1,
        link_target: link_target.into_os_string().into_vec(),
        attributes: attributes.into_iter().map(|(name, value)| pb::TransferAttribute { name: name.into_vec(), value }).collect(),
        ..Default::default()
    }
}

fn from_message(message: pb::TransferEntry) -> Entry {
    let modified = (message.modified_seconds, message.modified_nanoseconds);
    Entry {
        path: OsString::from_vec(message.path).into(),
        stamp: Stamp { inode: message.file, size: message.size, modified, changed: modified },
        is_settled: true,
        mode: message.mode,
        user: message.user,
        group: message.group,
        // Any file may turn out to have further links.
        links: 2,
        link_target: OsString::from_vec(message.link_target).into(),
        attributes: message.attributes.into_iter().map(|attribute| (OsString::from_vec(attribute.name), attribute.value)).collect(),
    }
}

#[cfg(test)]
mod tests;
