//! Code shared by both build APIs: `classic`, which uses a single request, and `super::buildkit`,
//! which buildx uses. The daemon builds from a directory on this host and reports each step. Before
//! that, `dependencies` pulls the required images with the client's credentials.

mod classic;
mod dependencies;
mod transcript;

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};

use cluster_api::pb::{self, BuildEvent};
use cluster_client::build::oversized_request;
use cluster_dockerfile::limits::MAX_FILE_BYTES;
use cluster_paths::Policy;
use futures::stream::{self, BoxStream, StreamExt as _};
use rustix::fs::OFlags;
use rustix::io::Errno;
use tokio::sync::mpsc;

use super::{emit_event, parse_reference};
use crate::engine::Engine;
use crate::wire::ApiError;
pub(super) use classic::classic;
pub(super) use dependencies::{BuildDependencies, normalize_path};

/// The number of messages that are buffered for a slow client.
const CHANNEL_CAPACITY: usize = 64;
/// The default CPU quota period in microseconds.
const DEFAULT_CPU_PERIOD: u64 = 100_000;

/// A progress event of a build step.
pub(super) type Event = pb::BuildImageResponse;

/// Reports the progress of the builder's steps, and of the internal steps that run before and after
/// them, such as loading the build context.
pub(super) struct Progress {
    to: mpsc::Sender<Event>,
    /// The number of the next internal step. Internal steps count down from `u32::MAX`, so that
    /// they do not collide with the builder's steps, which count up from 1.
    last: AtomicU32,
}

impl Progress {
    pub(super) fn new() -> (Self, mpsc::Receiver<Event>) {
        let (to, events) = mpsc::channel(CHANNEL_CAPACITY);
        (Self { to, last: AtomicU32::new(u32::MAX) }, events)
    }

    async fn send(&self, event: Event) {
        // Ignore a send error. If the receiver is gone, the build is about to be dropped too.
        let _ = self.to.send(event).await;
    }

    /// Runs `work` and reports it as an internal build step.
    pub(super) async fn step<T>(&self, title: &str, work: impl Future<Output = Result<T, ApiError>>) -> Result<T, ApiError> {
        let step = self.last.fetch_sub(1, Ordering::Relaxed);
        let event = |event: BuildEvent, line| Event { step, event: event.into(), line, ..Event::default() };
        self.send(event(BuildEvent::Began, format!("[internal] {title}"))).await;
        let done = work.await;
        self.send(event(if done.is_ok() { BuildEvent::Done } else { BuildEvent::Failed }, String::new())).await;
        done
    }
}

/// Runs a build in the daemon, with `directory` as the context. Dropping the future cancels the build.
pub(super) async fn run(engine: &Engine, order: pb::BuildOrder, directory: &Path, progress: &Progress) -> Result<pb::Image, ApiError> {
    let names = order.names.iter().map(|name| parse_reference(name)).collect::<Result<Vec<_>, _>>()?;
    let mark = cluster_archive::directory_fingerprint(directory).map_err(ApiError::internal)?;
    // Clear `pull`, because `BuildDependencies::resolve` has already pulled the images.
    let order = pb::BuildOrder { folder: directory.to_string_lossy().into_owned(), mark, pull: false, ..order };
    let asked = stream::iter([pb::BuildImageRequest { order: Some(order), ..Default::default() }]);
    let rejected = |status: tonic::Status| oversized_request(&status).map_or_else(|| status.into(), ApiError::bad_request);
    let mut said = engine.local()?.build_image(asked).await.map_err(rejected)?.into_inner();
    while let Some(event) = said.message().await? {
        if event.event() == BuildEvent::Files {
            return Err(ApiError::internal("cannot mount the build context as an overlay; `dmesg` on the host shows the reason"));
        }
        if let Some(image) = event.image {
            names.iter().for_each(|name| emit_event(engine, "tag", &image.id, &name.familiar()));
            return Ok(image);
        }
        if event.event() != BuildEvent::Accepted {
            progress.send(event).await;
        }
    }
    Err(ApiError::internal("the daemon ended the build without a result"))
}

/// Reads a text file, such as a Dockerfile, from the build context. Returns `None` if it does not
/// exist. Symlinks that point outside the context are rejected.
pub(super) fn read_context_file(directory: &Path, name: &str) -> Result<Option<String>, ApiError> {
    let decode = |bytes: Vec<u8>| cluster_dockerfile::decode(&bytes).map_err(|reason| ApiError::bad_request(format!("{name} {reason}")));
    read_context_bytes(directory, name)?.map(decode).transpose()
}

/// Reads just enough of a file in the build context to tell whether it is too large.
fn read_context_bytes(directory: &Path, name: &str) -> Result<Option<Vec<u8>>, ApiError> {
    let unread = |error: io::Error| ApiError::bad_request(format!("cannot read {name}: {error}"));
    let irregular = || ApiError::bad_request(format!("{name} is not a regular file within the build context"));
    // Opening only the path does not block on a pipe, and has no effect on a device.
    let file = match cluster_paths::open(File::open(directory).map_err(unread)?, name, OFlags::PATH, Policy::Beneath) {
        Err(Errno::NOENT) => return Ok(None),
        Err(Errno::XDEV) => return Err(irregular()),
        file => File::from(file.map_err(|errno| unread(errno.into()))?),
    };
    if !file.metadata().map_err(unread)?.is_file() {
        return Err(irregular());
    }
    let (path, mut bytes) = (cluster_paths::descriptor_path(&file), Vec::new());
    File::open(path).and_then(|file| file.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes)).map_err(unread)?;
    Ok(Some(bytes))
}

/// Converts a CPU quota and period to billionths of a CPU.
pub(super) fn nano_cpus(quota: Option<u64>, period: Option<u64>) -> u64 {
    quota.unwrap_or_default().saturating_mul(1_000_000_000) / period.filter(|period| *period > 0).unwrap_or(DEFAULT_CPU_PERIOD)
}

/// Returns the error for a Docker build feature that this builder does not support.
pub(super) fn unsupported(what: &str, instead: &str) -> ApiError {
    ApiError::not_implemented(format!("the cluster's builder does not support {what}: {instead}"))
}

/// Returns a stream of the items that `work` sends. `work` runs while the stream is polled and is
/// canceled when the stream is dropped.
pub(super) fn stream_from_task<T, F>(work: impl FnOnce(mpsc::Sender<T>) -> F) -> BoxStream<'static, T>
where
    T: Send + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    let (say, mut said) = mpsc::channel(CHANNEL_CAPACITY);
    let working = stream::once(work(say)).filter_map(|()| std::future::ready(None));
    stream::select(stream::poll_fn(move |context| said.poll_recv(context)), working).boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dockerfile_outside_the_build_context_is_rejected() {
        let (directory, outside) = (tempfile::tempdir().unwrap(), tempfile::NamedTempFile::new().unwrap());
        std::fs::write(directory.path().join("real"), "FROM a").unwrap();
        std::os::unix::fs::symlink("real", directory.path().join("near")).unwrap();
        std::os::unix::fs::symlink(outside.path(), directory.path().join("far")).unwrap();
        assert_eq!(["near", "none"].map(|name| read_context_file(directory.path(), name)), [Ok(Some("FROM a".to_owned())), Ok(None)]);
        assert!(["far", "..", "."].iter().all(|name| read_context_file(directory.path(), name).is_err()));
    }
}
