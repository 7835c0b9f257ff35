//! Streams local files to a daemon, which stores them as the only layer of an image.

use std::fs::File;
use std::io::{self, BufWriter};
use std::path::Path;

use cluster_api::pb;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::builder::BuildService;
use super::context::ChunkWriter;
use super::{BuildInput, MAX_QUEUED_MESSAGES, run};
use crate::Failure;

/// Creates an image that has the file or directory `path` under the name `inside`.
pub(super) async fn store(service: BuildService, order: pb::BuildOrder, path: &Path, inside: &Path) -> Result<pb::Image, Failure> {
    let (sender, requests) = mpsc::channel(MAX_QUEUED_MESSAGES);
    let first = pb::BuildImageRequest { order: Some(pb::BuildOrder { is_layer: true, ..order.clone() }), ..Default::default() };
    let _ = sender.send(first).await;
    let mut responses = service.clone().start(ReceiverStream::new(requests)).await?;
    if responses.message().await?.is_none_or(|first| first.event() != pb::BuildEvent::Accepted) {
        drop((sender, responses));
        return build_on_old_daemon(service, order, path, inside).await;
    }
    // An archive that ends early looks complete, so the image counts only if all of it was sent.
    let (source, name) = (path.to_owned(), inside.to_owned());
    let sent = blocking(move || cluster_archive::pack(&source, &name, true, ChunkWriter::new(&sender)));
    match tokio::join!(sent, responses.message()) {
        (Err(error), _) if error.kind() != io::ErrorKind::BrokenPipe => Err(unreadable(path, &error)),
        (_, Err(status)) => Err(status.into()),
        (Ok(()), Ok(Some(pb::BuildImageResponse { image: Some(image), .. }))) => Ok(image),
        _ => Err(Failure::new("E0503", "the daemon ended the upload without a result")),
    }
}

/// Wraps the archive in a build context. Unlike `COPY`, `ADD` keeps the owners of its files.
async fn build_on_old_daemon(service: BuildService, order: pb::BuildOrder, path: &Path, inside: &Path) -> Result<pb::Image, Failure> {
    let (source, name) = (path.to_owned(), inside.to_owned());
    let pack = move || {
        let context = tempfile::tempdir()?;
        cluster_archive::pack(&source, &name, true, BufWriter::new(File::create(context.path().join("files.tar"))?)).map(|()| context)
    };
    let advice = "if the temporary directory is full, select another with TMPDIR";
    let context = blocking(pack).await.map_err(|error| unreadable(path, &error).fix(advice))?;
    let order = pb::BuildOrder { dockerfile: "FROM scratch\nADD files.tar /\n".to_owned(), ..order };
    run(service, BuildInput { file: context.path().join("Dockerfile"), directory: context.path().to_owned(), order }, |_| Ok(())).await
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    cluster_async::spawn_blocking(work).await.unwrap_or_else(|error| Err(error.into()))
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::usage(format!("cannot archive {}: {error}", path.display()))
}
