//! Blocking `Read` and `Write` adapters for a relay stream, used to pack and unpack archives.

use std::io::{self, Read, Write};

use bytes::{Buf as _, Bytes};
use cluster_client::{MAX_CHUNK_BYTES, RelaySender};
use tokio::runtime::Handle;
use tokio::sync::mpsc::Receiver;

/// A blocking reader of the chunks received from a channel.
pub(in crate::commands) struct ChunkReader {
    pieces: Receiver<Bytes>,
    piece: Bytes,
}

impl ChunkReader {
    pub(in crate::commands) fn new(pieces: Receiver<Bytes>) -> Self {
        Self { pieces, piece: Bytes::new() }
    }
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            let Some(next) = self.pieces.blocking_recv() else { return Ok(0) };
            self.piece = next;
        }
        let count = self.piece.len().min(buffer.len());
        self.piece.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}

/// A blocking writer that sends chunks to a relay stream. Use it only on a thread that may block.
pub(in crate::commands) struct ChunkWriter {
    speaker: RelaySender,
    runtime: Handle,
}

impl ChunkWriter {
    pub(in crate::commands) fn new(speaker: RelaySender) -> Self {
        Self { speaker, runtime: Handle::current() }
    }

    /// Signals the end of the input.
    pub(in crate::commands) fn close(&mut self) {
        self.runtime.block_on(self.speaker.close_input());
    }
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let piece = Bytes::copy_from_slice(&bytes[..bytes.len().min(MAX_CHUNK_BYTES)]);
        let count = piece.len();
        if self.runtime.block_on(self.speaker.send_input(piece)) { Ok(count) } else { Err(io::ErrorKind::BrokenPipe.into()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
