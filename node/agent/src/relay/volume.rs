//! Exports and imports volumes as tar archives. A client must mark the end of an archive explicitly.
//! If it disconnects before that, nothing is imported.

use std::io::{self, Read};

use bytes::{Buf as _, Bytes};
use cluster_api::pb;
use cluster_api::pb::to_node::Item as Hear;
use cluster_runtime::Runtime;
use cluster_types::backup::DEFAULT_MAX_PAUSE;
use cluster_types::volume::Deletion;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tonic::Streaming;

use super::input::WINDOW_UPDATE_BYTES;
use super::{RelaySender, exec, wait_for_disconnect};
use crate::store::HostStore;

/// The number of chunks that can be queued for the disk. The client sends no more than its flow
/// control window allows.
const MAX_QUEUED_CHUNKS: usize = 64;

/// Deletes a volume's data.
pub(super) async fn remove(runtime: &dyn Runtime, name: &str, deletion: Deletion) -> Result<i32, String> {
    runtime.remove_volume(name, deletion).await.map(|()| 0).map_err(|error| error.to_string())
}

/// Sends a volume to the client.
pub(super) async fn export(
    runtime: &dyn Runtime,
    store: &dyn HostStore,
    pb::ExportVolume { name, live, max_pause_ms }: pb::ExportVolume,
    heard: &mut Streaming<pb::ToNode>,
    caller: &RelaySender,
) -> Result<i32, String> {
    let default = || u64::try_from(DEFAULT_MAX_PAUSE.as_millis()).unwrap_or(u64::MAX);
    let copy = tokio::select! {
        copy = store.export_busy_volume(&name, if max_pause_ms == 0 { default() } else { max_pause_ms }), if !live => copy?,
        () = wait_for_disconnect(heard), if !live => return Err("the client disconnected".to_owned()),
        else => None,
    };
    let archive = if let Some(copy) = copy { Ok(copy) } else { runtime.export_volume(&name).await };
    exec::relay_streams(archive, heard, caller).await
}

/// Extracts the archive that a client sends into a volume.
pub(super) async fn import(
    runtime: &dyn Runtime,
    pb::ImportVolume { name, replace }: pb::ImportVolume,
    heard: &mut Streaming<pb::ToNode>,
    caller: &RelaySender,
) -> Result<i32, String> {
    let (pieces, incoming) = mpsc::channel(MAX_QUEUED_CHUNKS);
    let tar = ChunkReader {
        pieces: incoming,
        piece: Bytes::new(),
        has_ended: false,
        taken: 0,
        caller: caller.clone(),
        runtime: Handle::current(),
    };
    tokio::select! {
        taken = runtime.import_volume(&name, Box::new(tar), replace) => taken.map(|()| 0).map_err(|error| error.to_string()),
        () = receive_chunks(heard, pieces) => Err("the client disconnected".to_owned()),
    }
}

/// Forwards the client's chunks until it disconnects. An empty chunk marks the end of the archive.
async fn receive_chunks(heard: &mut Streaming<pb::ToNode>, pieces: mpsc::Sender<Bytes>) {
    while let Ok(Some(message)) = heard.message().await {
        let piece = match message.item {
            Some(Hear::Input(bytes)) if !bytes.is_empty() => bytes,
            Some(Hear::InputEnds(pb::InputEnds {})) => Bytes::new(),
            _ => continue,
        };
        // If the import has stopped reading, it reports its own error.
        let _ = pieces.send(piece).await;
    }
}

/// A blocking reader for the client's chunks.
struct ChunkReader {
    pieces: mpsc::Receiver<Bytes>,
    piece: Bytes,
    has_ended: bool,
    /// The number of bytes consumed since the last window update.
    taken: u32,
    caller: RelaySender,
    runtime: Handle,
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.piece.is_empty() && !self.has_ended {
            let gone = || io::Error::new(io::ErrorKind::UnexpectedEof, "the client disconnected");
            self.piece = self.pieces.blocking_recv().ok_or_else(gone)?;
            self.has_ended = self.piece.is_empty();
        }
        let count = self.piece.len().min(buffer.len());
        self.piece.copy_to_slice(&mut buffer[..count]);
        self.taken += u32::try_from(count).unwrap_or(u32::MAX);
        if self.taken >= WINDOW_UPDATE_BYTES {
            self.runtime.block_on(self.caller.grant_window(std::mem::take(&mut self.taken)));
        }
        Ok(count)
    }
}
