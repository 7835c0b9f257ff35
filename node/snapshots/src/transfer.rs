//! Sends a snapshot to a standby, and receives it there.
//!
//! The sender is not trusted. Each command is checked before `btrfs receive` gets it, and that program is confined
//! to the snapshots of one set.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader, BufWriter};

use crate::error::failed;
use crate::program::Program;
use crate::stream::{self, COMMAND_HEADER_BYTES, Checker};
use crate::{SnapshotError, SnapshotName, StreamError, VolumeSet};

/// The longest wait for the next part of a stream. `btrfs send` is silent while it skips unchanged files.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(120);
const BUFFER_BYTES: usize = 256 << 10;
/// The receiver checks the free space whenever this much has arrived.
const SPACE_CHECK_BYTES: u64 = 64 << 20;
/// The space that a transfer leaves to the live volumes in the same pool.
const LIVE_RESERVE_BYTES: u64 = 512 << 20;

impl VolumeSet {
    /// Returns the newest snapshot that this host shares with one that has `theirs`.
    ///
    /// # Errors
    /// The snapshots cannot be listed.
    pub fn common_base(&self, theirs: &[SnapshotName]) -> Result<Option<SnapshotName>, SnapshotError> {
        Ok(self.snapshots()?.into_iter().rfind(|name| theirs.contains(name)))
    }

    /// Writes the snapshot in transit to `output`, as the changes since `base` or in full, and returns its length.
    ///
    /// # Errors
    /// The snapshot cannot be read, or `output` fails or stalls.
    pub async fn send(
        &mut self,
        name: SnapshotName,
        base: Option<SnapshotName>,
        mut output: impl AsyncWrite + Unpin,
    ) -> Result<u64, SnapshotError> {
        let path = self.snapshot_directory().join(name.in_transit());
        let mut sender = match base {
            Some(base) => {
                in_time(self.read_ahead(name, base)).await??;
                Program::start("btrfs", &["--quiet", "send", "-p"], &[&self.snapshot(base)?, &path])?
            }
            None => Program::start("btrfs", &["--quiet", "send"], &[&path])?,
        };
        let (mut stream, mut buffer, mut length) = (sender.child.stdout.take().ok_or(SnapshotError::Stalled)?, vec![0; BUFFER_BYTES], 0);
        while let count @ 1.. = in_time(stream.read(&mut buffer)).await?.map_err(failed("read the snapshot"))? {
            in_time(output.write_all(&buffer[..count])).await?.map_err(failed("send the snapshot"))?;
            length += count as u64;
        }
        in_time(output.flush()).await?.map_err(failed("send the snapshot"))?;
        in_time(sender.finish()).await?.map(|_| length)
    }

    /// Reads a snapshot from `input` up to its end, and returns its length once it is durable. The snapshot `base`
    /// is kept, because the sender needs it again if it misses the acknowledgment, and all others are deleted.
    ///
    /// If `btrfs` rejects the changes since a base, the sender must send the next snapshot in full. Some versions
    /// cannot clone data from a base that this host has taken itself.
    ///
    /// # Errors
    /// The stream is damaged or stalls, the pool is full, or this host has live data. The snapshot then does not count.
    pub async fn receive(
        &mut self,
        name: SnapshotName,
        base: Option<SnapshotName>,
        input: impl AsyncRead + Unpin,
    ) -> Result<u64, SnapshotError> {
        self.prepare_vacant().await?;
        base.map(|base| self.snapshot(base)).transpose()?;
        let known = self.snapshots()?;
        // The base of the last transfer may hold files that have been deleted to make room.
        self.prune(|other| Some(other) == base || Some(&other) == known.last()).await?;
        let received = self.apply(Checker::new(name.in_transit(), base.is_some()), input).await;
        let completed = async {
            let length = received?;
            self.sync().await?;
            self.complete(name)?;
            self.sync().await.map(|()| length)
        };
        match completed.await {
            Ok(length) => self.prune(|other| other == name || Some(other) == base).await.map(|()| length),
            Err(error) => self.prune(|other| known.contains(&other)).await.and(Err(error)),
        }
    }

    async fn apply(&self, checker: Checker, input: impl AsyncRead + Unpin) -> Result<u64, SnapshotError> {
        // `--chroot` confines the writes. Without `-m`, the stream could still copy from any subvolume whose UUID it names.
        let directory = self.snapshot_directory();
        let mut receiver = Program::start("btrfs", &["--quiet", "receive", "-e", "--chroot", "-m"], &[&directory, &directory])?;
        let pipe = receiver.child.stdin.take().ok_or(SnapshotError::Stalled)?;
        match self.forward(checker, BufReader::with_capacity(BUFFER_BYTES, input), BufWriter::with_capacity(BUFFER_BYTES, pipe)).await {
            Ok(Some(length)) => in_time(receiver.finish()).await?.map(|_| length),
            Ok(None) => in_time(receiver.finish()).await?.and(Err(StreamError::Truncated.into())),
            Err(error) => {
                // The incomplete snapshot can be deleted only when nothing writes to it.
                in_time(receiver.child.kill()).await?.map_err(failed("stop the transfer"))?;
                Err(error)
            }
        }
    }

    /// The first part of a stream may use most of the reserve, because a full standby needs a transfer to learn of deletions.
    async fn make_room(&self, is_first_part: bool) -> Result<(), SnapshotError> {
        match self.pool.reserve(LIVE_RESERVE_BYTES + SPACE_CHECK_BYTES).await {
            Err(SnapshotError::NoSpace { bytes, .. }) if is_first_part && bytes < LIVE_RESERVE_BYTES - SPACE_CHECK_BYTES => Ok(()),
            reserved => reserved,
        }
    }

    /// Copies the valid commands. Returns the length of the stream, or `None` if the receiver has exited.
    async fn forward(
        &self,
        mut checker: Checker,
        mut input: impl AsyncRead + Unpin,
        mut pipe: impl AsyncWrite + Unpin,
    ) -> Result<Option<u64>, SnapshotError> {
        let mut part = vec![0; stream::HEADER.len()];
        read(&mut input, &mut part).await?;
        stream::check_header(&part)?;
        let (mut length, mut next_check) = (0, 0);
        loop {
            if length >= next_check {
                self.make_room(length == 0).await?;
                next_check = length + SPACE_CHECK_BYTES;
            }
            length += part.len() as u64;
            if in_time(pipe.write_all(&part)).await?.is_err() {
                return Ok(None);
            }
            if checker.has_ended() {
                return Ok(in_time(pipe.flush()).await?.ok().map(|()| length));
            }
            part.resize(COMMAND_HEADER_BYTES, 0);
            read(&mut input, &mut part).await?;
            part.resize(stream::command_length(&part)?, 0);
            read(&mut input, &mut part[COMMAND_HEADER_BYTES..]).await?;
            checker.check(&part)?;
        }
    }
}

async fn read(input: &mut (impl AsyncRead + Unpin), part: &mut [u8]) -> Result<(), SnapshotError> {
    match in_time(input.read_exact(part)).await? {
        Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => Err(StreamError::Truncated.into()),
        read => read.map(drop).map_err(failed("receive the snapshot")),
    }
}

async fn in_time<T>(work: impl Future<Output = T>) -> Result<T, SnapshotError> {
    tokio::time::timeout(STALL_TIMEOUT, work).await.map_err(|_| SnapshotError::Stalled)
}
