//! Flow control for a client's input to a process. Input is received as it arrives and buffered
//! until the process reads it. The agent therefore keeps reading the client's stream, and notices a
//! disconnect even if the process is not reading. The client receives a window update when buffer
//! space is free again.

use cluster_api::pb;
use cluster_api::pb::to_node::Item as Hear;
use cluster_runtime::{Control, TerminalSize};
use tokio::io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream, duplex};
use tokio_util::task::AbortOnDropHandle;
use tonic::Streaming;

use super::{CHUNK_BYTES, RelaySender};

/// The maximum number of buffered input bytes per client.
pub(super) const INPUT_WINDOW_BYTES: u32 = 1 << 20;
/// The number of consumed bytes after which a window update is sent.
pub(super) const WINDOW_UPDATE_BYTES: u32 = INPUT_WINDOW_BYTES / 4;

/// Creates the input buffer of a process and spawns a task that writes it to the process. The task
/// ends at the end of the input or when the process stops accepting it.
pub(super) fn spawn_input_writer(
    process: impl AsyncWrite + Send + Unpin + 'static,
    caller: &RelaySender,
) -> (DuplexStream, AbortOnDropHandle<()>) {
    let (ours, theirs) = duplex(INPUT_WINDOW_BYTES as usize);
    (ours, AbortOnDropHandle::new(cluster_async::spawn(write_to_process(theirs, process, caller.clone()))))
}

async fn write_to_process(mut waiting: DuplexStream, mut process: impl AsyncWrite + Unpin, caller: RelaySender) {
    let (mut chunk, mut taken) = (vec![0; CHUNK_BYTES], 0);
    while let Ok(count @ 1..) = waiting.read(&mut chunk).await {
        if process.write_all(&chunk[..count]).await.is_err() {
            return;
        }
        taken += u32::try_from(count).unwrap_or(u32::MAX);
        if taken >= WINDOW_UPDATE_BYTES {
            caller.grant_window(std::mem::take(&mut taken)).await;
        }
    }
}

/// The way in which a client disconnected.
pub(super) enum Disconnect {
    /// The connection was lost, so the client's process must be stopped.
    Lost,
    /// The client detached, so its process keeps running.
    Detached,
}

/// Handles a client's messages until it disconnects. Input is discarded once the process has closed
/// its standard input.
pub(super) async fn receive_input(heard: &mut Streaming<pb::ToNode>, input: DuplexStream, control: impl Fn(Control)) -> Disconnect {
    let mut input = Some(input);
    while let Ok(Some(message)) = heard.message().await {
        match message.item {
            Some(Hear::Input(bytes)) => {
                // A client that exceeds its window blocks here until there
                // is space in the buffer.
                let taken = async { input.as_mut()?.write_all(&bytes).await.ok() }.await;
                input = input.filter(|_| taken.is_some());
            }
            Some(Hear::InputEnds(pb::InputEnds {})) => input = None,
            Some(Hear::Size(wanted)) => control(Control::Size(terminal_size(wanted))),
            Some(Hear::Signal(name)) => control(Control::Signal(name)),
            Some(Hear::Detach(pb::Detach {})) => return Disconnect::Detached,
            Some(Hear::Request(_)) | None => {}
        }
    }
    Disconnect::Lost
}

/// Converts a terminal size from its protobuf form.
pub(super) fn terminal_size(size: pb::TerminalSize) -> TerminalSize {
    let within = |length: u32| u16::try_from(length).unwrap_or(u16::MAX);
    TerminalSize { rows: within(size.rows), columns: within(size.columns) }
}
